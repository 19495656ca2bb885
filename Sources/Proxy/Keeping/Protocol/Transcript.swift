internal import Platform

/// What the proxy knows of a session from the messages that it relays: whether all is answered, and the state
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

    var client = FrameReader()
    var server = FrameReader()
    /// Batches that ReadyForQuery has not answered. The login is the first. A Sync alone is no batch, since
    /// Postgres ignores it during COPY.
    var unanswered = 1
    /// The client has sent messages that only a Sync completes.
    var isBatchOpen = false
    /// The server has answered something since its last ReadyForQuery.
    var hasAnswerBegun = false
    /// Of the last ReadyForQuery; 0 during the login.
    var status: UInt8 = 0
    var unnamed = Unnamed.none
    var settings = SettingNames()
    /// The prepared statements that take the name of a setting as a parameter.
    var namingStatements: [[UInt8]: [Int]] = [:]
    var login = FirstLogin()
    /// The bodies of the newest ParameterStatus messages, by name.
    var parameters: [[UInt8]: [UInt8]] = [:]
    /// The body of BackendKeyData.
    var cancelKey: [UInt8] = []
    private(set) var needsLostStatement = false

    private var fromClient = FrameCollector()
    private var fromServer = FrameCollector()

    var isLoggedIn: Bool { status != 0 }
    var isConfused: Bool { client.isLost || server.isLost || unanswered < 0 }

    /// No transaction is open, and neither side owes anything.
    var isIdle: Bool {
        unanswered == 0 && status == UInt8(ascii: "I") && !isBatchOpen && !hasAnswerBegun
            && client.isBetweenMessages && server.isBetweenMessages
    }

    /// Whether a message has been collected in part.
    var isCollecting: Bool {
        client.unfinished.map { $0 == "Q" || collects($0) } == true || server.unfinished == "S"
    }

    // MARK: The client

    /// - Parameters:
    ///   - holding: stops before a message that may begin another transaction.
    ///   - passingOne: lets the first such message through.
    /// - Returns: how many bytes may go to the server.
    mutating func takeFromClient(_ bytes: Bytes, holding: Bool = false, passingOne: Bool = false) -> Int {
        var offset = 0
        while offset < bytes.count {
            if holding, !passingOne || offset > 0, mayBeginTransaction(bytes[offset]) { break }
            if let piece = client.next(in: bytes, at: &offset) { take(client: piece) }
        }
        return offset
    }

    private func mayBeginTransaction(_ type: UInt8) -> Bool {
        guard client.isBetweenMessages, !isBatchOpen, !isConfused else { return false }
        if "dcfpSHX".utf8.contains(type) { return false }
        return unanswered > 0 || status == UInt8(ascii: "I")
    }

    private func collects(_ type: Unicode.Scalar) -> Bool {
        switch type {
        case "P", "C": true
        case "p": !isLoggedIn
        case "B", "D": unnamed == .lost || !namingStatements.isEmpty
        default: false
        }
    }

    private mutating func take(client piece: FrameReader.Piece) {
        if piece.isFirst { count(piece.type) }
        if piece.type == "Q" || piece.type == "P" { settings.take(piece.body) }
        if piece.type == "Q", piece.isLast { _ = settings.endStatement() }
        guard collects(piece.type), var frame = fromClient.take(piece, limit: Limit.statementBytes) else {
            return
        }
        switch frame.type {
        case "P": parsed(frame)
        case "B": bound(frame)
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

    private mutating func count(_ type: Unicode.Scalar) {
        switch type {
        case "Q", "F":
            (unanswered, isBatchOpen) = (unanswered + 1, false)
            if type == "Q" { unnamed = .none }
        case "S" where isBatchOpen: (unanswered, isBatchOpen) = (unanswered + 1, false)
        case "E":
            isBatchOpen = true
            if case .known(let body) = unnamed, body.count > Limit.executedStatementBytes {
                unnamed = .unknown
            }
        case "P", "B", "D", "C": isBatchOpen = true
        default: break
        }
    }

    private mutating func parsed(_ frame: Frame) {
        let naming = settings.endStatement()
        if frame.body.first == 0 { unnamed = fromClient.isCut ? .unknown : .known(frame.body) }
        guard !naming.isEmpty || !namingStatements.isEmpty else { return }
        let name = Array(frame.body.prefix { $0 != 0 }.prefix(Limit.settingNameBytes))
        if naming.isEmpty {
            if name.isEmpty { namingStatements[name] = nil }
        } else if namingStatements.count < Limit.settingNames || namingStatements[name] != nil {
            namingStatements[name] = naming
        } else {
            settings.isIncomplete = true
        }
    }

    private mutating func bound(_ frame: Frame) {
        let names = frame.texts(2)
        guard names.count == 2 else { return }
        if unnamed == .lost, names[1].isEmpty { needsLostStatement = true }
        guard let naming = namingStatements[names[1]] else { return }
        let formats = names[0].count + names[1].count + 2
        let values = frame.values(
            from: formats + 2 + 2 * Int(bigEndianBytes: frame.body[formats...].prefix(2)))
        for number in naming {
            guard values.indices.contains(number - 1) else {
                if fromClient.isCut { settings.isIncomplete = true }
                continue
            }
            settings.add(values[number - 1] ?? [])
        }
    }

    // MARK: The server

    mutating func takeFromServer(_ bytes: Bytes) {
        var offset = 0
        while let piece = server.next(in: bytes, at: &offset) {
            switch piece.type {
            case "Z": if piece.isLast { ready(piece.body.last ?? 0) }
            case "A", "N": break
            case "S", "R", "K":
                if piece.type != "S" { hasAnswerBegun = true }
                if let frame = fromServer.take(piece, limit: StartupPacket.limit) { take(server: frame) }
            case "E":
                hasAnswerBegun = true
                // The Parse may have failed, or was skipped.
                if case .known = unnamed { unnamed = .unknown }
            default: hasAnswerBegun = true
            }
        }
    }

    private mutating func ready(_ new: UInt8) {
        if hasAnswerBegun { unanswered -= 1 }
        (status, hasAnswerBegun) = (new, false)
    }

    private mutating func take(server frame: Frame) {
        switch frame.type {
        case "S": _ = note(parameter: frame)
        case "K": cancelKey = frame.body
        default: login.take(fromServer: frame)
        }
    }

    /// - Returns: whether the ParameterStatus is news to the client.
    mutating func note(parameter frame: Frame) -> Bool {
        guard let name = frame.texts(1).first, parameters.count < Limit.settingNames else { return true }
        return parameters.updateValue(frame.body, forKey: name) != frame.body
    }
}
