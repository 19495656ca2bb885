import Consensus
import Testing

/// Lengths of time also come from peers and from the document: none may end the process.
@Suite struct InstantTests {
    static let lengths: [Duration] = [
        .seconds(106_751 * 86_400), .milliseconds(Int64.max), .seconds(Int64.max),
    ]

    @Test(arguments: lengths)
    func aLengthBeyondTheClockLeadsToItsEnd(_ length: Duration) {
        let now = Instant.zero + .seconds(3 * 86_400)
        #expect(now + length == .never)
        let longAgo = now - length
        let later = now + .seconds(1)
        #expect(later - longAgo > .seconds(106_750 * 86_400))
        #expect(Timings(lease: length).promise > .seconds(106_000 * 86_400))
    }

    @Test func whatTheClockCanShowIsExact() {
        #expect(Duration.nanoseconds(Int64.max).nanoseconds == .max)
        #expect(Duration.nanoseconds(Int64.min).nanoseconds == .min)
        #expect(Instant.never - Instant.zero == .nanoseconds(Int64.max))
    }
}
