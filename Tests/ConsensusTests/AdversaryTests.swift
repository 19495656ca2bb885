import Consensus
import TestSupport
import Testing

@Suite(.tags(.sweep)) struct AdversaryTests {
    @Test func noScheduleBreaksSafetyOrLeavesTheClusterWithoutLeader() { search(0..<100) }

    @Test(.tags(.longSweep)) func norDoManyMoreSchedules() { search(100..<1000) }

    private func search(_ seeds: Range<UInt64>) {
        for seed in seeds {
            let adversary = Adversary(seed: seed)
            adversary.run(for: .seconds(20))
            if let complaint = adversary.complaints.first {
                Issue.record("seed \(seed): \(complaint)")
                return
            }
        }
    }
}
