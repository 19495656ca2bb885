internal import Platform

/// What the proxy knows of a session from the messages that it relays, beyond their flow: the state
/// that Postgres does not show (docs/internals/sessions.md: Following a session).
struct Transcript {
    /// The unnamed statement.
    enum Unnamed: Equatable, Sendable {
        case none
        /// The body of its Parse.
        case known([UInt8])
        case unknown
        /// The former server may have had one. The session ends if the client refers to it.
        case lost
    }

    var flow = MessageFlow()
    /// How many messages of the open batch the server has yet to answer.
    private(set) var openRequests = 0
    /// The server has failed a message of the open batch, and skips the others.
    var isBatchFailed = false
    var unnamed = Unnamed.none
    var prepared = PreparedStatements()
    var settings = SettingNames()
    var scanner = StatementScanner()
    /// The prepared statements whose parameters say which setting they change, or for how long.
    var namingStatements: [[UInt8]: Set<SettingCall>] = [:]
    /// A proxy of release 0.4 has followed the session, and may have missed a setting.
    var hasUnreadPast = false
    var login = FirstLogin()
    /// The bodies of the newest ParameterStatus messages, by name.
    var parameters: [[UInt8]: [UInt8]] = [:]
    private(set) var needsLostStatement = false

    private var fromClient = FrameCollector()
    private var fromServer = FrameCollector()
    private var names = FrameCollector()

    /// Whether a message has been collected in part, or an open batch answered in part.
    var isCollecting: Bool {
        flow.client.unfinished.map { "QBD".unicodeScalars.contains($0) || collects($0) } == true
            || flow.server.unfinished == "S" || openRequests > 0 && !isBatchFailed
    }

    // MARK: The client

    /// - Parameters:
    ///   - holding: stops before a message that may begin another transaction.
    ///   - passingOne: lets the first such message through.
    /// - Returns: how many bytes may go to the server. They also end before the use of a dormant statement.
    mutating func takeFromClient(_ bytes: Bytes, holding: Bool = false, passingOne: Bool = false) -> Int {
        var offset = 0
        while offset < bytes.count {
            if holding, !passingOne || offset > 0, mayBeginTransaction(bytes[offset]) { break }
            if use(by: Bytes(rebasing: bytes[offset...])) != .nothing { break }
            if let piece = flow.client.next(in: bytes, at: &offset) { take(client: piece) }
        }
        return offset
    }

    func mayBeginTransaction(_ type: UInt8) -> Bool {
        guard flow.client.isBetweenMessages, !flow.isBatchOpen, !flow.isConfused else { return false }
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

    private mutating func take(client piece: FrameReader.Piece) {
        if piece.isFirst { count(piece.type) }
        if !isBatchFailed { noteNames(in: piece) }
        if piece.type == "Q" || piece.type == "P" { scan(piece) }
        guard collects(piece.type), var frame = fromClient.take(piece, limit: Limit.statementBytes) else {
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
            login.take(fromClient: frame)
            frame.body.wipe()
        default: break
        }
    }

    private mutating func noteNames(in piece: FrameReader.Piece) {
        let type = piece.type
        guard type == "B" || type == "D" || type == "P" || type == "C" else { return }
        if piece.isFirst, piece.isLast {
            return prepared.take(client: type, piece.body, ahead: flow.unanswered)
        }
        names.take(piece, limit: Limit.nameBytes)?.body.withUnsafeBytes {
            prepared.take(client: type, $0, ahead: flow.unanswered)
        }
    }

    private mutating func scan(_ piece: FrameReader.Piece) {
        scanner.take(piece, into: &settings)
        if piece.isLast, !scanner.changes.isEmpty, !isBatchFailed {
            let isQuery = piece.type == "Q"
            let isAborted = flow.status == UInt8(ascii: "E") && scanner.statementCount == 1
            prepared.take(
                scanner, isQuery: isQuery, ahead: flow.unanswered - (isQuery ? 1 : 0), isAborted: isAborted)
        }
        guard piece.isLast, !scanner.executed.isEmpty else { return }
        for (name, calls) in namingStatements where scanner.executed.contains(SQLWord(name)) {
            for call in calls { settings.add(call) }
        }
    }

    /// A FunctionCall names its function by OID: here `set_config`, `setseed`, and the database's own.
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
            if case .known(let body) = unnamed, body.count > Limit.executedStatementBytes {
                unnamed = .unknown
            }
        case "P", "B", "D", "C": openRequests += 1
        default: break
        }
    }

    private mutating func parsed(_ frame: Frame) {
        let naming = scanner.openCalls
        if frame.body.first == 0 { unnamed = fromClient.isCut ? .unknown : .known(frame.body) }
        guard !naming.isEmpty || !namingStatements.isEmpty else { return }
        let name = Array(frame.body.prefix { $0 != 0 }.prefix(63))
        // Postgres refuses a second Parse of a name, and keeps the first statement.
        let calls = name.isEmpty ? naming : naming.union(namingStatements[name] ?? [])
        if calls.isEmpty {
            namingStatements[name] = nil
        } else if calls.count <= Limit.settingNames,
            namingStatements.count < Limit.settingNames || namingStatements[name] != nil
        {
            namingStatements[name] = calls
        } else {
            for call in naming { settings.add(call) }
        }
    }

    private mutating func bound(_ frame: Frame) {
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

    /// - Returns: the highest risk among these messages.
    @discardableResult
    mutating func takeFromServer(_ bytes: Bytes) -> ReplyRisk {
        var (offset, risk) = (0, ReplyRisk.none)
        while let piece = flow.server.next(in: bytes, at: &offset) {
            let answered = flow.answered
            risk = max(risk, flow.take(server: piece))
            switch piece.type {
            case "Z": if flow.answered > answered { prepared.batchAnswered() }
            case "S", "R":
                if let frame = fromServer.take(piece, limit: StartupPacket.limit) { take(server: frame) }
            case "E":
                // The Parse may have failed, or was skipped.
                if case .known = unnamed { unnamed = .unknown }
                if flow.unanswered == 0, flow.isBatchOpen, piece.isLast { isBatchFailed = true }
            case "t", "T", "n":
                if prepared.awaitsDescription { describe(by: piece) }
                answer(isComplete: piece.isLast && piece.type != "t")
            case "C":
                if piece.isFirst, piece.body.first == UInt8(ascii: "D") { prepared.take(tag: piece.body) }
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

    private mutating func describe(by piece: FrameReader.Piece) {
        if piece.isFirst, piece.isLast { return prepared.take(description: piece.type, piece.body) }
        fromServer.take(piece, limit: Limit.statementBytes)?.body.withUnsafeBytes {
            prepared.take(description: piece.type, $0)
        }
    }

    private mutating func take(server frame: Frame) {
        if frame.type == "S" { _ = note(parameter: frame) } else { login.take(fromServer: frame) }
    }

    /// - Returns: whether the ParameterStatus is news to the client.
    mutating func note(parameter frame: Frame) -> Bool {
        guard let name = frame.texts(1).first, parameters.count < Limit.settingNames else { return true }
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

    var dialect: Dialect { Dialect(values: [UInt8](Dialect.names.map(parameter).joined(separator: "\0"))) }

    /// Some parameters decide how the server reads SQL.
    private mutating func follow(_ changed: [UInt8], isChange: Bool) {
        let name = String(decoding: changed, as: UTF8.self)
        if Dialect.names.contains(name) { prepared.follow(dialect, isChange: isChange) }
        if name == "standard_conforming_strings" {
            scanner.lexer.escapesEverywhere = parameter(name) == "off"
            // Statements that were sent ahead have been read by the former rule.
            if isChange, flow.unanswered > 1 { settings.hazards.insert(.unreadSQL) }
        } else if name == "client_encoding" {
            scanner.lexer.hasAmbiguousBytes = ["SJIS", "SHIFT_JIS_2004", "BIG5", "GBK", "GB18030", "JOHAB"]
                .contains(parameter(name))
            if isChange, settings.names.joined().contains(where: { $0 >= 128 }) {
                settings.hazards.insert(.computedName)
            }
        }
    }
}
