internal import Platform

/// The session state that the proxy learns from the protocol messages that it relays, and that no query to
/// Postgres would show (docs/internals/sessions.md: Following a session). The proxy needs this state to move
/// the session to another primary.
///
/// A *batch* is what one ReadyForQuery answers: a Query, or the messages up to a Sync. A batch is *open*
/// until the client has sent its Sync.
struct SessionProtocolState {
    /// What the proxy knows about the session's unnamed prepared statement.
    enum UnnamedStatementState: Equatable, Sendable {
        case none
        /// The statement is known. The value is the body of the Parse message that created it.
        case known([UInt8])
        case unknown
        /// The session has moved, and its former server may have had an unnamed statement that was not
        /// restored. The proxy terminates the session if the client refers to that statement.
        case lost
    }

    var flow = ProtocolMessageTracker()
    /// The number of messages in the open batch that the server has not answered yet.
    private(set) var openRequests = 0
    /// Whether the server has reported an error in the open batch, and is therefore skipping the batch's
    /// remaining messages.
    var isBatchFailed = false
    var unnamed = UnnamedStatementState.none
    var prepared = PreparedStatements()
    var settings = SettingNames()
    var scanner = StatementScanner()
    /// The calls of `set_config` or `current_setting` that depend on Bind parameters, keyed by the name of
    /// their prepared statement. The parameters supply the setting's name, or say whether the change is local
    /// to the transaction.
    var namingStatements: [[UInt8]: Set<SettingCall>] = [:]
    var login = FirstLogin()
    /// The body of the latest ParameterStatus message for each parameter, keyed by the parameter's name.
    var parameters: [[UInt8]: [UInt8]] = [:]
    private(set) var needsLostStatement = false

    private var fromClient = FrameCollector()
    private var fromServer = FrameCollector()
    private var names = FrameCollector()

    /// Whether the proxy has read only part of a message that it needs to parse, or is waiting for answers in
    /// an open batch.
    var isCollecting: Bool {
        flow.client.unfinished.map { "QBD".unicodeScalars.contains($0) || collects($0) } == true
            || flow.server.unfinished == "S" || openRequests > 0 && !isBatchFailed
    }

    // MARK: The client

    /// Records the client's messages in `bytes`, up to the first message that must wait. A message always
    /// waits if it uses a prepared statement that has not been restored since the session moved.
    ///
    /// - Parameters:
    ///   - holding: Whether to stop also before a message that may begin a new transaction.
    ///   - passingOne: Whether to let the first message through despite `holding`.
    /// - Returns: The number of leading bytes that may be forwarded to the server.
    mutating func handleClientBytes(_ bytes: Bytes, holding: Bool = false, passingOne: Bool = false) -> Int {
        var offset = 0
        while offset < bytes.count {
            if holding, !passingOne || offset > 0, mayBeginTransaction(bytes[offset]) { break }
            if use(by: Bytes(rebasing: bytes[offset...])) != .nothing { break }
            if let piece = flow.client.next(in: bytes, at: &offset) { handle(client: piece) }
        }
        return offset
    }

    func mayBeginTransaction(_ type: UInt8) -> Bool {
        guard flow.client.isBetweenMessages, !flow.isBatchOpen, !flow.isCountUnreliable else { return false }
        if "dcfpSHX".utf8.contains(type) { return false }
        return flow.unanswered > 0 || flow.status == UInt8(ascii: "I")
    }

    private func collects(_ type: Unicode.Scalar) -> Bool {
        switch type {
        case "P", "C", "F": true
        case "p": !flow.isLoggedIn
        case "B", "D": unnamed == .lost || !namingStatements.isEmpty
        default: false
        }
    }

    private mutating func handle(client piece: FrameReader.MessageFragment) {
        if piece.isFirst { count(piece.type) }
        if !isBatchFailed { noteNames(in: piece) }
        if piece.type == "Q" || piece.type == "P" { scan(piece) }
        guard collects(piece.type), var frame = fromClient.handle(piece, limit: ProxyLimits.statementBytes)
        else {
            return
        }
        switch frame.type {
        case "P": parsed(frame)
        case "B": bound(frame)
        case "F": called(UInt32(bigEndianBytes: frame.body.prefix(4)))
        case "D": if unnamed == .lost, frame.body == [UInt8(ascii: "S"), 0] { needsLostStatement = true }
        case "C" where frame.body.first == UInt8(ascii: "S"):
            let name = Array(frame.body.dropFirst().dropLast())
            namingStatements[name] = nil
            if name.isEmpty { unnamed = .none }
        case "p":
            login.handle(fromClient: frame)
            frame.body.wipe()
        default: break
        }
    }

    private mutating func noteNames(in piece: FrameReader.MessageFragment) {
        let type = piece.type
        guard type == "B" || type == "D" || type == "P" || type == "C" else { return }
        if piece.isFirst, piece.isLast {
            return prepared.handle(client: type, piece.body, ahead: flow.unanswered)
        }
        names.handle(piece, limit: ProxyLimits.nameBytes)?.body.withUnsafeBytes {
            prepared.handle(client: type, $0, ahead: flow.unanswered)
        }
    }

    private mutating func scan(_ piece: FrameReader.MessageFragment) {
        scanner.handle(piece, into: &settings)
        if piece.isLast, !scanner.changes.isEmpty, !isBatchFailed {
            let isQuery = piece.type == "Q"
            let isAborted = flow.status == UInt8(ascii: "E") && scanner.statementCount == 1
            prepared.handle(
                scanner, isQuery: isQuery, ahead: flow.unanswered - (isQuery ? 1 : 0), isAborted: isAborted)
        }
        guard piece.isLast, !scanner.executed.isEmpty else { return }
        for (name, calls) in namingStatements where scanner.executed.contains(SQLWord(name)) {
            for call in calls { settings.add(call) }
        }
    }

    /// Records the state that a FunctionCall message may leave in the session. The message names its function
    /// by OID: 2078 is `set_config`, 1599 is `setseed`, and OIDs from 16384 on are user-defined functions.
    private mutating func called(_ function: UInt32) {
        switch function {
        case 2078: settings.hazards.insert(.computedName)
        case 1599: settings.hazards.insert(.hiddenState)
        case 16384...: settings.hazards.insert(.anyFunction)
        default: break
        }
    }

    private mutating func count(_ type: Unicode.Scalar) {
        if flow.count(type) { (openRequests, isBatchFailed) = (0, false) }
        switch type {
        case "Q":
            unnamed = .none
            prepared.forgetUnnamed()
        case "E":
            openRequests += 1
            if case .known(let body) = unnamed, body.count > ProxyLimits.executedStatementBytes {
                unnamed = .unknown
            }
        case "P", "B", "D", "C": openRequests += 1
        default: break
        }
    }

    private mutating func parsed(_ frame: ProtocolMessage) {
        let naming = scanner.openCalls
        if frame.body.first == 0 { unnamed = fromClient.isCut ? .unknown : .known(frame.body) }
        guard !naming.isEmpty || !namingStatements.isEmpty else { return }
        let name = Array(frame.body.prefix { $0 != 0 }.prefix(63))
        // Keep the calls of an earlier statement with this name, because Postgres refuses a second Parse of
        // the name and keeps the first statement.
        let calls = name.isEmpty ? naming : naming.union(namingStatements[name] ?? [])
        if calls.isEmpty {
            namingStatements[name] = nil
        } else if calls.count <= ProxyLimits.settingNames,
            namingStatements.count < ProxyLimits.settingNames || namingStatements[name] != nil
        {
            namingStatements[name] = calls
        } else {
            for call in naming { settings.add(call) }
        }
    }

    private mutating func bound(_ frame: ProtocolMessage) {
        let names = frame.texts(2)
        guard names.count == 2 else { return }
        if unnamed == .lost, names[1].isEmpty { needsLostStatement = true }
        guard let naming = namingStatements[Array(names[1].prefix(63))] else { return }
        let formats = names[0].count + names[1].count + 2
        let values = frame.values(
            from: formats + 2 + 2 * Int(bigEndianBytes: frame.body[formats...].prefix(2)))
        for call in naming { settings.add(call, with: values) }
    }

    // MARK: The server

    /// Records the server's messages in `bytes`.
    ///
    /// - Returns: The highest `CommitAcknowledgementRisk` among the messages, which says whether one of them
    ///   may acknowledge a commit.
    @discardableResult
    mutating func handleServerBytes(_ bytes: Bytes) -> CommitAcknowledgementRisk {
        var (offset, risk) = (0, CommitAcknowledgementRisk.none)
        while let piece = flow.server.next(in: bytes, at: &offset) {
            let answered = flow.answered
            risk = max(risk, flow.handle(server: piece))
            switch piece.type {
            case "Z": if flow.answered > answered { prepared.batchAnswered() }
            case "S", "R":
                if let frame = fromServer.handle(piece, limit: StartupPacket.limit) { handle(server: frame) }
            case "E":
                // After an error, the unnamed statement is uncertain, because its Parse may have failed or
                // been skipped.
                if case .known = unnamed { unnamed = .unknown }
                if flow.unanswered == 0, flow.isBatchOpen, piece.isLast { isBatchFailed = true }
            case "t", "T", "n":
                if prepared.awaitsDescription { describe(by: piece) }
                answer(isComplete: piece.isLast && piece.type != "t")
            case "C":
                if piece.isFirst, piece.body.first == UInt8(ascii: "D") { prepared.handle(tag: piece.body) }
                answer(isComplete: piece.isLast)
            case "1", "2", "3", "I", "s": answer(isComplete: piece.isLast)
            default: break
            }
        }
        return flow.server.isLost ? max(risk, .acknowledgement) : risk
    }

    private mutating func answer(isComplete: Bool) {
        if isComplete, flow.unanswered == 0, flow.isBatchOpen { openRequests -= 1 }
    }

    private mutating func describe(by piece: FrameReader.MessageFragment) {
        if piece.isFirst, piece.isLast { return prepared.handle(description: piece.type, piece.body) }
        fromServer.handle(piece, limit: ProxyLimits.statementBytes)?.body.withUnsafeBytes {
            prepared.handle(description: piece.type, $0)
        }
    }

    private mutating func handle(server frame: ProtocolMessage) {
        if frame.type == "S" { _ = note(parameter: frame) } else { login.handle(fromServer: frame) }
    }

    /// Records a ParameterStatus message.
    ///
    /// - Returns: Whether the client has not received this value yet, so that the message must be forwarded.
    mutating func note(parameter frame: ProtocolMessage) -> Bool {
        guard let name = frame.texts(1).first, parameters.count < ProxyLimits.settingNames else {
            return true
        }
        guard let former = parameters.updateValue(frame.body, forKey: name) else {
            follow(name, isChange: false)
            return true
        }
        if former != frame.body { follow(name, isChange: true) }
        return former != frame.body
    }

    func parameter(_ name: String) -> String {
        let value = parameters[[UInt8](name)]?.dropFirst(name.utf8.count + 1).dropLast()
        return String(decoding: value ?? [], as: UTF8.self)
    }

    var dialect: ParseSettings {
        ParseSettings(values: [UInt8](ParseSettings.names.map(parameter).joined(separator: "\0")))
    }

    /// Handles a reported parameter that may affect how the server parses SQL, and adjusts the proxy's own
    /// parsing to match. `isChange` is false for the parameter's first report.
    private mutating func follow(_ changed: [UInt8], isChange: Bool) {
        let name = String(decoding: changed, as: UTF8.self)
        if ParseSettings.names.contains(name) { prepared.follow(dialect, isChange: isChange) }
        if name == "standard_conforming_strings" {
            scanner.lexer.escapesEverywhere = parameter(name) == "off"
            // The proxy has already scanned any pipelined statements with the old quoting rule, so it may
            // have misread them.
            if isChange, flow.unanswered > 1 { settings.hazards.insert(.unreadSQL) }
        } else if name == "client_encoding" {
            scanner.lexer.hasAmbiguousBytes = Self.ambiguousEncodings.contains(parameter(name))
            if isChange, settings.hasNonASCIIName { settings.hazards.insert(.computedName) }
        }
    }

    /// The client encodings in which the second byte of a character can look like an ASCII character.
    private static let ambiguousEncodings = [
        "SJIS", "SHIFT_JIS_2004", "BIG5", "GBK", "UHC", "GB18030", "JOHAB",
    ]

    /// The session's hazards. In an ambiguous encoding a name with other than ASCII characters is one,
    /// because the conversion to lower case may have changed those characters.
    var hazards: SessionStateHazards {
        let isNameUncertain = scanner.lexer.hasAmbiguousBytes && settings.hasNonASCIIName
        return settings.hazards.union(isNameUncertain ? .computedName : [])
    }
}
