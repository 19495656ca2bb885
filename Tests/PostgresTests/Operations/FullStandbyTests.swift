import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

struct FullStandbyTests {
    @Test(.requiresPostgres) func aDelayedStandbyThatHasStoppedKeepsItsData() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                var room = DiskCleanupPlan(
                    path: b.postgres.dataDirectory, isDataValid: false, checkpoints: false, onlyWriter: nil)
                room.source = b.upstream(a, timeline: 1, valid: false)
                #expect(b.attempt(.makeRoom(room)).fitsClone == true)
                try b.sql("alter system set recovery_min_apply_delay = '1h'")
                try b.perform(.stop(bound: .seconds(30)))
                #expect(b.attempt(.makeRoom(room)).fitsClone == false)
            }
        }
    }
}
