import Consensus
import Testing

@testable import Supervision

@Suite struct ReplayPaceTests {
    private var pace = ReplayRateEstimator()
    private var now = Instant.zero

    /// A report a second after the last, in megabytes.
    private mutating func see(replayed: UInt64, of held: UInt64, limit: Duration? = .seconds(60)) {
        now = now + .seconds(1)
        var report = PostgresReport(state: .standby, takenAt: now)
        (report.gate, report.streaming) = (.open, true)
        (report.replayed, report.position) = (
            LSN(replayed << 20), WALPosition(timeline: 1, lsn: LSN(held << 20))
        )
        pace.observe(report, limit: limit)
    }

    @Test mutating func idleTimeDoesNotCountAsSlowReplay() {
        for _ in 1...100 { see(replayed: 10, of: 10) }
        #expect(pace.expected == .zero)
        see(replayed: 11, of: 121)
        #expect(pace.expected == nil)
        see(replayed: 21, of: 121)
        #expect(pace.expected == .seconds(10))
    }

    @Test mutating func aStandbyThatKeepsUpUnderLoadNeedsAMoment() {
        for second in 1...5 as ClosedRange<UInt64> { see(replayed: second * 100, of: second * 100 + 25) }
        #expect(pace.expected == .milliseconds(250))
    }

    @Test mutating func aStartGetsAMinuteForItsFirstSegment() {
        var report = PostgresReport(state: .starting, takenAt: now)
        report.recoveryLeft = LSN(16 << 20)...LSN(90 << 20)
        pace.observe(report, limit: nil)
        report.takenAt = now + .seconds(50)
        pace.observe(report, limit: nil)
        #expect(pace.isAdvancing(at: now + .seconds(59)) && !pace.isAdvancing(at: now + .seconds(61)))
    }

    @Test mutating func aStandstillHasNoEstimateAndEndsReadiness() {
        see(replayed: 1, of: 10)
        for _ in 1...10 { see(replayed: 2, of: 10) }
        #expect(pace.expected == nil && !pace.isTooSlow(at: now))
        for _ in 1...85 { see(replayed: 2, of: 10) }
        #expect(pace.isTooSlow(at: now) && !pace.isAdvancing(at: now))
        see(replayed: 2, of: 10, limit: nil)
        #expect(!pace.isTooSlow(at: now))
    }
}
