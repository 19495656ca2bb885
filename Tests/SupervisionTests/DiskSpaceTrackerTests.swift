import Consensus
import Testing

@testable import Supervision

@Suite struct DiskSpaceTrackerTests {
    @Test("When the standbys gain room, a filling primary forces one checkpoint ahead of its interval")
    func checkpointAfterStandbys() {
        var tracker = DiskSpaceTracker()
        let (now, plan) = (Instant.zero, DiskCleanupPlan(path: "/data", isDataValid: true, checkpoints: true))
        tracker.observe(margin: 0)
        tracker.observe(areStandbysShort: true, at: now)
        tracker.roundEnded(plan, finding: nil, begun: now, at: now)
        #expect(!tracker.isCheckpointDue(at: now))

        tracker.observe(areStandbysShort: false, at: now)
        #expect(tracker.isCheckpointDue(at: now))
        tracker.roundEnded(plan, finding: nil, begun: now, at: now)
        tracker.observe(areStandbysShort: false, at: now)
        #expect(!tracker.isCheckpointDue(at: now))
    }
}
