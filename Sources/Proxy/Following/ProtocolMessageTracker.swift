/// Tracks the protocol messages of a session by their types and lengths, and counts the requests that the
/// server has not answered yet. It does not parse SQL.
///
/// A *batch* is a group of client messages that one ReadyForQuery answers: a Query, a FunctionCall, or the
/// extended-protocol messages up to a Sync.
struct ProtocolMessageTracker: Equatable, Sendable {
    var client = FrameReader()
    var server = FrameReader()
    /// The number of batches that ReadyForQuery has not answered yet. The login counts as the first batch. A
    /// Sync alone is not a batch, because Postgres ignores it during COPY. An unusual sequence of client
    /// messages can only make this number too high.
    var unanswered = 1
    /// Whether the client has sent extended-protocol messages, and not yet the Sync that completes them.
    var isBatchOpen = false
    /// Whether the server has sent a part of an answer since its last ReadyForQuery.
    var hasAnswerBegun = false
    /// Whether the server has at some point answered more batches than were counted, so that `unanswered` may
    /// be too low.
    var isMiscounted = false
    /// The transaction status byte of the last ReadyForQuery; 0 during the login.
    var status: UInt8 = 0
    /// The session's cancel key, which is the body of the server's BackendKeyData message; empty until that
    /// message arrives.
    var cancelKey: [UInt8] = []
    var commits = CommitAcknowledgementDetector()
    /// The number of batches that the server has answered so far.
    private(set) var answered = 0

    var isLoggedIn: Bool { status != 0 }
    var isCountUnreliable: Bool { client.isLost || server.isLost || isMiscounted }

    /// Whether the session is idle: no transaction is open, every batch is answered, and neither side is in
    /// the middle of a message.
    var isIdle: Bool {
        unanswered == 0 && status == UInt8(ascii: "I") && !isBatchOpen && !hasAnswerBegun
            && client.isBetweenMessages && server.isBetweenMessages
    }

    /// The value that `answered` will have once the server has answered every batch that the client has begun
    /// to send.
    var begun: Int { answered + unanswered + (isBatchOpen ? 1 : 0) }

    // MARK: The client

    mutating func handleClientBytes(_ bytes: Bytes) {
        var offset = 0
        while let piece = client.next(in: bytes, at: &offset) {
            if piece.isFirst { count(piece.type) }
        }
    }

    /// Updates the counts for a client message of the given type.
    ///
    /// - Returns: whether the message ends a batch.
    @discardableResult
    mutating func count(_ type: Unicode.Scalar) -> Bool {
        switch type {
        case "P", "B", "D", "E", "C": isBatchOpen = true
        case "Q", "F", "S":
            guard type != "S" || isBatchOpen else { break }
            (unanswered, isBatchOpen) = (unanswered + 1, false)
            return true
        default: break
        }
        return false
    }

    // MARK: The server

    /// Updates the counts for bytes from the server, and returns the highest risk that one of their messages
    /// acknowledges an unreplicated commit.
    mutating func handleServerBytes(_ bytes: Bytes) -> CommitAcknowledgementRisk {
        var (offset, risk) = (0, CommitAcknowledgementRisk.none)
        while let piece = server.next(in: bytes, at: &offset) { risk = max(risk, handle(server: piece)) }
        return server.isLost ? max(risk, .acknowledgement) : risk
    }

    mutating func handle(server piece: FrameReader.MessageFragment) -> CommitAcknowledgementRisk {
        switch piece.type {
        case "A", "N", "S": break
        case "Z":
            guard piece.isLast else { break }
            if hasAnswerBegun { (unanswered, answered) = (unanswered - 1, answered + 1) }
            if unanswered < 0 { isMiscounted = true }
            (status, hasAnswerBegun) = (piece.body.last ?? 0, false)
        case "K":
            cancelKey = ((piece.isFirst ? [] : cancelKey) + piece.body).suffix(StartupPacket.limit)
            hasAnswerBegun = true
        default: hasAnswerBegun = true
        }
        return commits.handle(piece)
    }
}
