/// What a reply of the server could mean for a commit that is not replicated yet.
enum ReplyRisk: Comparable {
    /// The reply acknowledges no commit.
    case none
    /// The reply may acknowledge a commit. That is unsafe only if a cancel has reached the session.
    case acknowledgement
    /// Postgres has warned that a commit's wait for the standbys was cancelled, and the reply follows that.
    case cancelledWait
}

/// Finds the server's messages that can acknowledge a commit (docs/internals/cancels.md).
///
/// Every doubt counts as an acknowledgement, because a missed one could lose an acknowledged write.
struct CommitWatch: Equatable, Sendable {
    /// The routine is the last field of a notice, and is not translated.
    private static let cancelledWaitEnding = [UInt8]("\0RSyncRepWaitForLSN\0\0")
    /// This is more than the longest command tag that begins or ends a transaction block.
    private static let keptBytes = 32

    /// The session is known to be between BEGIN and the end of that block, where no statement commits.
    private var isInBlock = false
    /// The current batch may have done something that its Sync commits.
    private var hasWork: Bool
    /// The warning has come, and no message has followed it yet.
    private(set) var hasCancelledWait = false
    /// The end of a message that has come in several pieces so far.
    private var tail: [UInt8] = []

    /// - Parameter hasWork: true if the watch begins in the middle of a session.
    init(hasWork: Bool = false) { self.hasWork = hasWork }

    mutating func take(_ piece: FrameReader.Piece) -> ReplyRisk {
        // A backend that is terminated during the wait sends the same warning and closes. Holding only what
        // follows the warning lets that close through.
        let followsWarning = hasCancelledWait
        hasCancelledWait = false
        var isAcknowledgement = false
        switch piece.type {
        case "C", "N":
            if piece.isFirst, piece.isLast {
                isAcknowledgement = finish(piece.type, piece.body)
                break
            }
            tail = ((piece.isFirst ? [] : tail) + piece.body.suffix(Self.keptBytes)).suffix(Self.keptBytes)
            guard piece.isLast else { break }
            let body = tail
            isAcknowledgement = body.withUnsafeBytes { finish(piece.type, $0) }
        case "Z":
            guard piece.isLast else { break }
            isInBlock = piece.body.last == UInt8(ascii: "T") || piece.body.last == UInt8(ascii: "E")
            (isAcknowledgement, hasWork) = (hasWork && !isInBlock, false)
        case "E": hasWork = false
        case "A", "S", "R", "K", "v": break
        default: hasWork = true
        }
        return followsWarning ? .cancelledWait : isAcknowledgement ? .acknowledgement : .none
    }

    /// Takes a complete notice or CommandComplete, and returns whether it can acknowledge a commit.
    private mutating func finish(_ type: Unicode.Scalar, _ body: Bytes) -> Bool {
        if type == "N" {
            let ending = Self.cancelledWaitEnding
            hasCancelledWait = body.suffix(ending.count).elementsEqual(ending)
            return false
        }
        hasWork = true
        if body.isTag("BEGIN") || body.isTag("START TRANSACTION") {
            isInBlock = true
            return false
        }
        // ROLLBACK TO SAVEPOINT and AND CHAIN stay in a block. The next ReadyForQuery says so.
        if body.isTag("ROLLBACK") {
            (isInBlock, hasWork) = (false, false)
            return false
        }
        if body.isTag("COMMIT") || body.isTag("PREPARE TRANSACTION") { isInBlock = false }
        return !isInBlock
    }
}

extension Bytes {
    fileprivate func isTag(_ tag: StaticString) -> Bool {
        count == tag.utf8CodeUnitCount + 1
            && dropLast().elementsEqual(Bytes(start: tag.utf8Start, count: tag.utf8CodeUnitCount))
    }
}
