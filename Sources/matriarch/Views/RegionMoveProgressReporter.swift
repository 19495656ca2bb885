import Consensus
import Supervision

/// Turns a series of status reports into the progress messages of `matriarch region move`.
struct RegionMoveProgressReporter: PrimaryChangeReporter {
    let region: String
    let target: String
    /// The version of the cluster document (the state that all agents share) that contains the request to
    /// move. A status that is based on an older version is ignored.
    let requested: Version
    private var told: Set<String> = []

    init(to region: String, target: String, requested: Version) {
        self.region = region
        self.target = target
        self.requested = requested
    }

    var isComplete: Bool { told.contains("end") }

    func opening() -> [String] {
        [
            "Moving the primary role to region \(region), where \(target) becomes primary",
            "You can cancel the move with `matriarch failover --abort` as long as the old primary accepts "
                + "writes",
        ]
    }

    /// Processes a new status report, and returns one line for each step of the move that has newly been
    /// reached. Each step is reported only once.
    mutating func see(_ report: StatusReport) -> [String] {
        guard report.knows(requested) else { return [] }
        let here = report.members.filter { $0.region == region }
        func names(_ lines: [StatusReport.MemberStatus]) -> String {
            lines.map(\.name).joined(separator: ", ")
        }
        var lines: [String] = []
        func tell(_ step: String, _ isReached: Bool, _ text: String) {
            if isReached, told.insert(step).inserted { lines.append(text) }
        }
        let syncStandbys = here.filter { report.synchronous.standbys.contains($0.name) }
        tell(
            "copies", !syncStandbys.isEmpty,
            "Commits now wait for synchronous standbys in \(region): \(names(syncStandbys))")
        let votes = here.filter(\.voter)
        tell(
            "votes", report.primaryRegion == region && !votes.isEmpty,
            "The voters are in \(region): \(names(votes))")
        let isThere = here.contains { $0.name == report.primary }
        tell(
            "stop", report.primaryRegion == region && (report.primary == nil || isThere),
            "The old primary has stopped; clients are waiting for the new primary in \(region)")
        let primary = report.primary ?? ""
        tell(
            "role", isThere && report.writable,
            "\(primary) accepts writes in \(region), timeline \(report.timeline ?? 0)")
        tell(
            "end", report.isLed(from: region),
            "The move to region \(region) is complete: \(primary) is primary")
        return lines
    }

    func wasAbandoned(_ report: StatusReport) -> Bool {
        report.knows(requested) && report.isLed(outside: region)
    }
}

extension StatusReport {
    /// Returns whether this status is based on the version `requested` of the cluster document, or on a newer
    /// version.
    func knows(_ requested: Version) -> Bool { document.map { $0 >= requested } ?? false }

    func region(of member: String?) -> String? { members.first { $0.name == member }?.region }

    /// Returns whether a move to `region` is complete: the primary is in that region and accepts writes, and
    /// no switchover is in progress. The synchronous standbys may still be in another region.
    func isLed(from region: String) -> Bool {
        primaryRegion == region && self.region(of: primary) == region && switchoverTo == nil && writable
    }

    /// Returns whether a primary outside `region` accepts writes while no switchover or region move is in
    /// progress.
    func isLed(outside region: String) -> Bool {
        primaryRegion != region && switchoverTo == nil && writable
    }
}
