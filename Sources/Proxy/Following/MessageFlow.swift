/// Follows the messages of a session by their types and lengths, and counts what the server has yet to
/// answer. It reads no SQL.
///
/// A *batch* is what one ReadyForQuery answers: a Query, a FunctionCall, or the messages up to a Sync.
struct MessageFlow: Equatable, Sendable {
    var client = FrameReader()
    var server = FrameReader()
    /// Batches that ReadyForQuery has not answered. The login is the first. A Sync alone is no batch, since
    /// Postgres ignores it during COPY. An odd sequence of the client's can only make this number too high.
    var unanswered = 1
    /// The client has sent messages that only a Sync completes.
    var isBatchOpen = false
    /// The server has answered something since its last ReadyForQuery.
    var hasAnswerBegun = false
    /// The server has once answered more batches than the client sent, so `unanswered` may be too low.
    var isMiscounted = false
    /// The transaction status of the last ReadyForQuery; 0 during the login.
    var status: UInt8 = 0
    /// The body of BackendKeyData.
    var cancelKey: [UInt8] = []
    var commits = CommitWatch()
    /// The number of batches that the server has answered so far.
    private(set) var answered = 0

    var isLoggedIn: Bool { status != 0 }
    var isConfused: Bool { client.isLost || server.isLost || isMiscounted }

    /// No transaction is open, and neither side owes anything.
    var isIdle: Bool {
        unanswered == 0 && status == UInt8(ascii: "I") && !isBatchOpen && !hasAnswerBegun
            && client.isBetweenMessages && server.isBetweenMessages
    }

    /// The value that `answered` will have when the server has answered all that the client has begun to
    /// send.
    var begun: Int { answered + unanswered + (isBatchOpen ? 1 : 0) }

    // MARK: The client

    mutating func takeFromClient(_ bytes: Bytes) {
        var offset = 0
        while let piece = client.next(in: bytes, at: &offset) {
            if piece.isFirst { count(piece.type) }
        }
    }

    /// Counts a message of the client.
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

    /// - Returns: the highest risk among these messages.
    mutating func takeFromServer(_ bytes: Bytes) -> ReplyRisk {
        var (offset, risk) = (0, ReplyRisk.none)
        while let piece = server.next(in: bytes, at: &offset) { risk = max(risk, take(server: piece)) }
        return server.isLost ? max(risk, .acknowledgement) : risk
    }

    mutating func take(server piece: FrameReader.Piece) -> ReplyRisk {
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
        return commits.take(piece)
    }
}
