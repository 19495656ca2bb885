import Consensus
import Testing

@testable import Supervision

/// How long a region goes without a relay whose relay left somebody with nothing (protocol: Relays).
@Suite struct RelayWatchTests {
    private let start = Instant(nanoseconds: 1_000_000_000_000)

    @Test func aRegionIsBarredForAnHour() {
        var watch = RelayMonitor()
        let starving: [(member: MemberID, region: String)] = [("d", "north")]
        watch.look(atStarving: starving, now: start)
        watch.look(atStarving: starving, now: start + .seconds(29))
        #expect(!watch.isBarred("north"))
        watch.look(atStarving: starving, now: start + .seconds(30))
        #expect(watch.isBarred("north") && !watch.isBarred("south"))
        watch.look(atStarving: [], now: start + .seconds(3600))
        #expect(watch.isBarred("north"))
        watch.look(atStarving: [], now: start + .seconds(3630))
        #expect(!watch.isBarred("north"))
    }
}
