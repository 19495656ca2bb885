import Consensus
import Testing

@testable import Supervision
@testable import matriarch

/// The leadership goes from pg1 in iad to pg2 in ams, where standbys in iad go on counting.
@Suite struct RegionStoryTests {
    private let requested = Version(term: 3, index: 6)

    private func status(
        _ index: UInt64, _ primary: String?, votesIn region: String, to target: String? = nil
    ) -> StatusReport {
        var report = StatusReport(cluster: "main", node: "pg1")
        report.document = Version(term: 3, index: index)
        report.term = primary == "pg1" ? 3 : 4
        (report.primaryRegion, report.primary, report.writable) = (region, primary, primary != nil)
        report.switchoverTo = target
        let places = [("pg1", "iad"), ("pg2", "ams"), ("pg3", "iad")]
        report.synchronous = .init(
            mode: "quorum", standbys: places.map { $0.0 }.filter { $0 != primary }, need: 1)
        report.members = places.map { name, place in
            var line = StatusReport.MemberStatus(
                name: name, state: .started, role: name == primary ? .primary : .replica, region: place,
                voter: place == region, address: "10.0.0.1", checks: .init(total: 3), reachable: true,
                createdSeconds: 1)
            line.serving = true
            return line
        }
        return report
    }

    /// As the command line shows it.
    private func tell(_ begun: some PrimaryChangeReporter, _ reports: [StatusReport]) -> [String] {
        var story = begun
        var lines = story.opening()
        for report in reports {
            #expect(!story.isComplete)
            lines += story.see(report)
            #expect(!story.wasAbandoned(report))
        }
        #expect(story.isComplete)
        return lines
    }

    private var move: [StatusReport] {
        [
            status(5, "pg1", votesIn: "iad"), status(6, "pg1", votesIn: "iad", to: "pg2"),
            status(7, nil, votesIn: "ams", to: "pg2"), status(8, "pg2", votesIn: "ams"),
        ]
    }

    @Test func aMoveIsOverThoughCopiesElsewhereCount() {
        let lines = tell(RegionMoveProgressReporter(to: "ams", target: "pg2", requested: requested), move)
        #expect(lines.last == "The move to region ams is complete: pg2 is primary")
    }

    @Test func aFailoverToARegionIsToldAsAnyOther() {
        let story = SwitchoverProgressReporter(
            before: move[0], target: "pg2", requested: requested, region: "ams")
        let lines = tell(story, move)
        #expect(lines.first == "Performing a failover" && lines.last == "Failover complete")
        for word in ["NOTICE: ", "DETAIL: ", "INFO: "] {
            #expect(lines.contains { $0.hasPrefix(word) }, "\(word)")
        }
    }

    @Test func anotherPrimaryWhereItWasIsNotTheEnd() {
        let stories: [any PrimaryChangeReporter] = [
            RegionMoveProgressReporter(to: "ams", target: "pg2", requested: requested),
            SwitchoverProgressReporter(before: move[0], target: "pg2", requested: requested, region: "ams"),
        ]
        for begun in stories {
            var story = begun
            let goesOn = status(7, "pg3", votesIn: "iad", to: "pg2")
            _ = story.see(goesOn)
            #expect(!story.isComplete && !story.wasAbandoned(goesOn))
            let isDropped = status(8, "pg3", votesIn: "iad")
            _ = story.see(isDropped)
            #expect(!story.isComplete && story.wasAbandoned(isDropped))
        }
    }
}
