/// Says whether a reply from the server could acknowledge a commit that is not replicated yet. The cases are
/// ordered by increasing risk.
enum CommitAcknowledgementRisk: Comparable {
    /// The reply acknowledges no commit.
    case none
    /// The reply may acknowledge a commit. That is unsafe only if a cancel request has reached the session.
    case acknowledgement
    /// The reply follows Postgres' warning that a commit's wait for synchronous standbys was cancelled.
    case cancelledWait
}

/// Finds the server's messages that can acknowledge a commit (docs/internals/cancels.md).
///
/// A doubtful message counts as an acknowledgement. If a real one were missed, the client could be told of a
/// commit that a failover then loses.
struct CommitAcknowledgementDetector: Equatable, Sendable {
    /// The last bytes of the warning that Postgres sends when a wait for synchronous standbys is cancelled.
    /// They are the name of the reporting routine, which is the last field of a notice and is the same in
    /// every language.
    private static let cancelledWaitEnding = [UInt8]("\0RSyncRepWaitForLSN\0\0")
    /// The number of bytes that are kept from the end of a message. It is enough for `cancelledWaitEnding`,
    /// and for any command tag that begins or ends a transaction block.
    private static let keptBytes = 32

    /// Whether the session is known to be inside a transaction block, where no statement commits until the
    /// block ends.
    private var isInBlock = false
    /// Whether the messages since the last ReadyForQuery may have done work that is committed at the next
    /// Sync.
    private var hasWork: Bool
    /// Whether the server's last message was the warning about a cancelled wait for synchronous standbys.
    private(set) var hasCancelledWait = false
    /// The last bytes received so far of a message that arrives in several pieces.
    private var tail: [UInt8] = []

    /// Creates a watch for one session.
    ///
    /// - Parameter hasWork: true if the watch starts in the middle of a session, where uncommitted work may
    ///   exist.
    init(hasWork: Bool = false) { self.hasWork = hasWork }

    mutating func handle(_ piece: FrameReader.MessageFragment) -> CommitAcknowledgementRisk {
        // The risk applies to the message after the warning, not to the warning itself. A backend that is
        // terminated during the wait sends the same warning and then closes the connection, and that close
        // must not be held back.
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

    /// Handles the end of a NoticeResponse or a CommandComplete, and returns whether the message can
    /// acknowledge a commit.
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
        // ROLLBACK TO SAVEPOINT and ROLLBACK AND CHAIN have the same tag, but leave a transaction block open.
        // The next ReadyForQuery corrects `isInBlock` in those cases.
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
