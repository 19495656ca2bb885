import Consensus
import Supervision
import Testing

@Suite struct SilenceTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    @Test func itGrowsWithEachLookUntilAProbePasses() {
        var silence = ProbeFailureTimer()
        for second in 0...7 {
            silence.recordObservation(passed: start, isExpected: true, at: start + .seconds(second))
        }
        #expect(silence.length == .seconds(7))
        silence.recordObservation(
            passed: start + .milliseconds(7500), isExpected: true, at: start + .seconds(8))
        #expect(silence.length == .milliseconds(500))
    }

    @Test func whoStoodStillForAMinuteHasSeenNoMinuteOfSilence() {
        var silence = ProbeFailureTimer()
        silence.recordObservation(passed: start, isExpected: true, at: start + .seconds(1))
        silence.recordObservation(passed: start, isExpected: true, at: start + .seconds(61))
        #expect(silence.length == .seconds(3))
        // The probe stood still as well and passes now, though it began long ago.
        silence.recordObservation(passed: start + .seconds(1), isExpected: true, at: start + .seconds(62))
        #expect(silence.length == .seconds(2))
    }

    @Test func whereNothingIsExpectedNothingIsSilent() {
        var silence = ProbeFailureTimer()
        silence.recordObservation(passed: nil, isExpected: true, at: start)
        silence.recordObservation(passed: nil, isExpected: true, at: start + .seconds(2))
        #expect(silence.length == .seconds(2))
        silence.recordObservation(passed: nil, isExpected: false, at: start + .seconds(3))
        #expect(silence.length == .zero)
    }
}
