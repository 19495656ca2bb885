import Platform
import Testing

@testable import Proxy

struct MessageFlowTests {
    /// The highest risk of some replies, which must not depend on how they are split into reads.
    private func risk(of bytes: [UInt8], after earlier: [UInt8] = []) -> CommitAcknowledgementRisk {
        var whole = ProtocolMessageTracker()
        _ = (ProtocolMessage("R").bytes + Reply.idle + earlier).withUnsafeBytes {
            whole.handleServerBytes($0)
        }
        var bytewise = whole
        let risk = bytes.withUnsafeBytes { whole.handleServerBytes($0) }
        #expect(bytes.map { [$0].withUnsafeBytes { bytewise.handleServerBytes($0) } }.max() == risk)
        return risk
    }

    @Test func theseRepliesCanAcknowledgeACommit() {
        let block = Reply.tag("BEGIN") + Reply.ready("T")
        let cases: [(String, earlier: [UInt8], [UInt8])] = [
            ("autocommit", [], Reply.tag("SELECT 1")),
            ("COMMIT", block, Reply.tag("COMMIT")),
            ("PREPARE TRANSACTION", block, Reply.tag("PREPARE TRANSACTION")),
            ("behind a ROLLBACK", block + Reply.tag("ROLLBACK"), Reply.tag("INSERT 0 1")),
            ("behind a COMMIT", block + Reply.tag("COMMIT"), Reply.tag("INSERT 0 1")),
            ("Sync", Reply.tag("INSERT 0 1"), Reply.idle),
            ("Sync behind a suspended portal", Reply.row + ProtocolMessage("s").bytes, Reply.idle),
            ("FunctionCall", ProtocolMessage("V", [0, 0, 0, 0]).bytes, Reply.idle),
            ("an impossible length", [], [67, 0, 0, 0, 0]),
        ]
        for (name, earlier, bytes) in cases {
            #expect(risk(of: bytes, after: earlier) == .acknowledgement, "\(name)")
        }
    }

    @Test func theseRepliesCannot() {
        let cases: [(String, [UInt8])] = [
            ("rows", Reply.row + ProtocolMessage("d", Reply.commit).bytes),
            ("an error", Reply.row + Reply.cancelled + Reply.idle),
            (
                "a block",
                Reply.tag("BEGIN") + Reply.tag("INSERT 0 1") + Reply.ready("T") + Reply.tag("COPY 9")
            ),
            ("ROLLBACK", Reply.tag("START TRANSACTION") + Reply.tag("ROLLBACK") + Reply.idle),
            ("a Sync alone", Reply.idle),
            ("another notice", ProtocolMessage("N", [UInt8]("MRSyncRepWaitForLSN\0\0")).bytes + Reply.row),
            ("the warning itself", Reply.cancelledWait),
        ]
        for (name, bytes) in cases { #expect(risk(of: bytes) == .none, "\(name)") }
    }

    @Test func anyMessageBehindTheWarningIsUnsafe() {
        #expect(risk(of: Reply.cancelledWait + Reply.row) == .cancelledWait)
    }

    @Test func timeDoesNotSpendACancelWhoseBatchIsUnanswered() {
        let late = Instant(nanoseconds: 2)
        let hold = PostCancelReplyHold(
            epoch: 1, cancelExpiresAt: Instant(nanoseconds: 1), lastBatch: 1, readAt: late, askedAt: late)
        #expect(!hold.isOver(after: ProtocolMessageTracker()))
    }

    @Test func aCountThatWasOnceTooLowSpendsNoCancel() {
        var flow = ProtocolMessageTracker()
        let hold = PostCancelReplyHold(epoch: 1, lastBatch: 1)
        _ = (ProtocolMessage("R").bytes + Reply.idle).withUnsafeBytes { flow.handleServerBytes($0) }
        #expect(hold.isOver(after: flow))
        _ = (Reply.cancelled + Reply.idle).withUnsafeBytes { flow.handleServerBytes($0) }
        ProtocolMessage("Q").bytes.withUnsafeBytes { flow.handleClientBytes($0) }
        #expect(!hold.isOver(after: flow))
    }
}
