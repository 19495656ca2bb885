import Platform
import Testing

@testable import Proxy

struct MessageFlowTests {
    /// The highest risk of some replies, which must not depend on how they are split into reads.
    private func risk(of bytes: [UInt8], after earlier: [UInt8] = []) -> ReplyRisk {
        var whole = MessageFlow()
        _ = (Frame("R").bytes + Reply.idle + earlier).withUnsafeBytes { whole.takeFromServer($0) }
        var bytewise = whole
        let risk = bytes.withUnsafeBytes { whole.takeFromServer($0) }
        #expect(bytes.map { [$0].withUnsafeBytes { bytewise.takeFromServer($0) } }.max() == risk)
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
            ("Sync behind a suspended portal", Reply.row + Frame("s").bytes, Reply.idle),
            ("FunctionCall", Frame("V", [0, 0, 0, 0]).bytes, Reply.idle),
            ("an impossible length", [], [67, 0, 0, 0, 0]),
        ]
        for (name, earlier, bytes) in cases {
            #expect(risk(of: bytes, after: earlier) == .acknowledgement, "\(name)")
        }
    }

    @Test func theseRepliesCannot() {
        let cases: [(String, [UInt8])] = [
            ("rows", Reply.row + Frame("d", Reply.commit).bytes),
            ("an error", Reply.row + Reply.cancelled + Reply.idle),
            (
                "a block",
                Reply.tag("BEGIN") + Reply.tag("INSERT 0 1") + Reply.ready("T") + Reply.tag("COPY 9")
            ),
            ("ROLLBACK", Reply.tag("START TRANSACTION") + Reply.tag("ROLLBACK") + Reply.idle),
            ("a Sync alone", Reply.idle),
            ("another notice", Frame("N", [UInt8]("MRSyncRepWaitForLSN\0\0")).bytes + Reply.row),
            ("the warning itself", Reply.cancelledWait),
        ]
        for (name, bytes) in cases { #expect(risk(of: bytes) == .none, "\(name)") }
    }

    @Test func anyMessageBehindTheWarningIsUnsafe() {
        #expect(risk(of: Reply.cancelledWait + Reply.row) == .cancelledWait)
    }

    @Test func timeDoesNotSpendACancelWhoseBatchIsUnanswered() {
        let late = Instant(nanoseconds: 2)
        let hold = CancelHold(
            epoch: 1, believedFrom: Instant(nanoseconds: 1), lastBatch: 1, readAt: late, askedAt: late)
        #expect(!hold.isOver(after: MessageFlow()))
    }

    @Test func aCountThatWasOnceTooLowSpendsNoCancel() {
        var flow = MessageFlow()
        let hold = CancelHold(epoch: 1, lastBatch: 1)
        _ = (Frame("R").bytes + Reply.idle).withUnsafeBytes { flow.takeFromServer($0) }
        #expect(hold.isOver(after: flow))
        _ = (Reply.cancelled + Reply.idle).withUnsafeBytes { flow.takeFromServer($0) }
        Frame("Q").bytes.withUnsafeBytes { flow.takeFromClient($0) }
        #expect(!hold.isOver(after: flow))
    }
}
