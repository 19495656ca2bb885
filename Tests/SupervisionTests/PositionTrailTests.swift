import Consensus
import Testing

@testable import Supervision

@Suite struct PositionTrailTests {
    private func at(_ seconds: Int64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }

    @Test func whoLacksSomethingIsBehindSinceItWasThere() {
        var trail = PrimaryLSNHistory()
        for second in 1...100 as ClosedRange<Int64> { trail.note(LSN(UInt64(second) * 10), at: at(second)) }
        #expect(trail.lag(of: LSN(1000), at: at(200)) == 0)
        #expect(trail.lag(of: LSN(995), at: at(101)) == 1)
        #expect(trail.lag(of: LSN(500), at: at(101)) == 50)
        #expect(trail.lag(of: LSN(5), at: at(101)) == nil)
        // Nothing was written since: a standby that is behind has been so since then.
        trail.note(LSN(1000), at: at(500))
        #expect(trail.lag(of: LSN(990), at: at(500)) == 400)
        trail.note(LSN(700), at: at(600))
        #expect(trail.lag(of: LSN(700), at: at(601)) == 0)
    }

    @Test func itStaysShort() {
        var trail = PrimaryLSNHistory()
        for second in 1...5000 as ClosedRange<Int64> { trail.note(LSN(UInt64(second)), at: at(second)) }
        #expect(trail.lag(of: LSN(4900), at: at(5000)) == 99)
        #expect(trail.lag(of: LSN(100), at: at(5000)) == nil)
    }
}
