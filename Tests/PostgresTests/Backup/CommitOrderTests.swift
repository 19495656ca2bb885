import Postgres
import Supervision
import Testing

@testable import Backup

@Suite struct CommitOrderTests {
    /// The target is second 100. Replay has stopped at the first commit, and they lie 16 bytes apart.
    private func order(after last: Int64, _ seconds: [Double]) -> MissedCommitDetector {
        var order = MissedCommitDetector(
            target: RestoreTime(seconds: 100), lastRestored: RestoreTime(seconds: last))
        for (index, time) in seconds.enumerated() {
            order.handleTransactionEnd(
                RestoreTime(microseconds: Int64(time * 1e6)), at: LSN(UInt64(index + 1) * 16))
        }
        return order
    }

    @Test func concurrentCommitsAndADowntimeAreInOrder() {
        for order in [order(after: 99, [100.1, 99.9, 105, 112]), order(after: 90, [7200, 7221])] {
            #expect(order.isDecided && order.warning == nil)
        }
    }

    @Test func thePositionLiesPastEachWrongTimestamp() {
        #expect(
            order(after: 10, [7211, 7280, 81, 7282, 99, 101, 120]).warning?.hasSuffix("--to-lsn 0/60") == true
        )
        #expect(order(after: 10, [7211, 12]).warning?.hasSuffix("--to-lsn 0/21") == true)
    }

    @Test(arguments: ["COMMIT", "ABORT", "COMMIT_PREPARED 731:", "PREPARE gid a-b:"])
    func onlyTheEndsOfTransactionsAreRead(_ kind: String) {
        let line = "tx: 7, lsn: A/03000060, prev A/03000028, desc: \(kind) 1970-01-02 00:00:01.000250 UTC"
        let found = UnrestoredWALReader.transaction(in: line).map { "\($0) \($1.microseconds)" }
        #expect(found == (kind.hasPrefix("PREPARE") ? nil : "A/3000060 86401000250"))
    }
}
