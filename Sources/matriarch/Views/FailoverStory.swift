import Consensus
import Control
import Supervision

/// Reports a switchover step by step, from one status after another.
protocol SwitchoverStory {
    var isComplete: Bool { get }
    func opening() -> [String]
    /// The lines that a newer status adds to the story.
    mutating func see(_ report: StatusReport) -> [String]
    /// Whether the switchover has ended without its target becoming primary.
    func wasAbandoned(_ report: StatusReport) -> Bool
    /// The member whose slow work the story waits for, if any.
    func progressing(in report: StatusReport) -> StatusReport.Line?
}

extension SwitchoverStory {
    func progressing(in report: StatusReport) -> StatusReport.Line? { report.progressing() }
}

/// Reports a switchover in the steps that people know from `fly postgres failover` and repmgr.
struct FailoverStory: SwitchoverStory {
    private enum Stage: Int {
        case stopping, promoting, following, healing, complete
    }

    let old: String
    let target: String
    private let siblings: [String]
    /// The members to wait for: those that were healthy before, the old primary and the target.
    private let awaited: Set<String>
    private let before: StatusReport
    private var stage = Stage.stopping
    private var healthy: Set<String> = []
    private let requested: Version
    private let region: String?
    private var winner: String?

    /// - Parameters:
    ///   - before: the status when the command was given.
    ///   - requested: the version of the document that holds the request, which may be gone before the first
    ///     poll.
    ///   - region: the region that the primary moves to, if any. Only a primary there ends the story.
    init(before: StatusReport, target: String, requested: Version, region: String? = nil) {
        self.before = before
        self.target = target
        self.requested = requested
        self.region = region
        old = before.primary ?? before.leader ?? "none"
        siblings = before.members.map(\.name).filter { $0 != target && $0 != before.primary }
        awaited = Set(before.members.filter(\.serving).map(\.name)).union([old, target])
    }

    var isComplete: Bool { stage == .complete }

    func opening() -> [String] {
        [
            "Performing a failover", "Connecting to \(address(old))... complete",
            "Stopping current leader...  \(old)",
        ]
    }

    func wasAbandoned(_ report: StatusReport) -> Bool {
        guard report.knows(requested) else { return false }
        if let region { return report.isLed(outside: region) }
        return stage == .stopping && report.switchoverTo == nil && report.primary == old
            && report.term == before.term
    }

    /// The old primary may need crash recovery and a rewind, and a sibling its replay.
    func progressing(in report: StatusReport) -> StatusReport.Line? {
        report.progressing() ?? report.members.first { $0.isProgressing == true && awaited.contains($0.name) }
    }

    /// The member that accepts writes in place of the old primary.
    private func successor(_ report: StatusReport) -> String? {
        guard report.writable, let primary = report.primary else { return nil }
        if let region { return report.region(of: primary) == region ? primary : nil }
        return report.term > before.term ? primary : nil
    }

    mutating func see(_ report: StatusReport) -> [String] {
        var lines: [String] = []
        let successor = successor(report)
        if stage == .stopping, report.term > before.term || report.primary == nil || successor != nil {
            stage = .promoting
            lines += [
                "Starting new leader", "Promoting new leader...  \(target)",
                "Connecting to \(address(target))... complete",
                "NOTICE: promoting standby to primary",
                "DETAIL: promoting server \"\(address(target))\" (ID: \(target)) using pg_promote()",
                "NOTICE: waiting up to 60 seconds for promotion to complete",
            ]
        }
        if stage == .promoting, let primary = successor {
            stage = .following
            winner = primary
            if primary != target {
                lines.append("NOTICE: \(primary) had more WAL and was promoted instead of \(target)")
            }
            lines += [
                "NOTICE: STANDBY PROMOTE successful",
                "DETAIL: server \"\(address(primary))\" (ID: \(primary)) was successfully "
                    + "promoted to primary",
                "NOTICE: executing STANDBY FOLLOW on \(reachable(report).count) of "
                    + "\(siblings.count) siblings",
            ]
        }
        if stage == .following, reachable(report).allSatisfy({ isHealthy($0, report) }) {
            stage = .healing
            lines += [
                "INFO: STANDBY FOLLOW successfully executed on all reachable sibling nodes",
                "Restarting old leader... \(old)", "Waiting for leadership to swap to \(winner ?? target)...",
            ]
        }
        if stage == .healing { lines += heal(report) }
        return lines
    }

    /// The last line of a successful switchover. It names the primary, and gives the write downtime that the
    /// primary measured when it began to accept writes. The downtime is left out if `events` has none.
    static func summary(primary: String, term: Term, events: [LoggedEvent]) -> String {
        let line = "\(primary) is now the primary."
        let opening = events.first { $0.isOf(.open) && $0.node == primary && $0.term == term }
        guard let downtime = opening?.downtime else { return line }
        let length = (downtime.isLowerBound ? "at least " : "") + Story.length(Double(downtime.milliseconds))
        return "\(line) Writes were paused for \(length)."
    }

    private mutating func heal(_ report: StatusReport) -> [String] {
        var lines: [String] = []
        for member in report.members where !healthy.contains(member.name) && isHealthy(member.name, report) {
            healthy.insert(member.name)
            lines.append("  \(member.name) is healthy (\(member.state.rawValue), \(member.checks.passing)/3)")
        }
        let missed = report.members.filter { member in
            let isAwaited = member.name == winner || member.reachable && awaited.contains(member.name)
            return isAwaited && !healthy.contains(member.name)
        }
        if missed.isEmpty {
            stage = .complete
            lines.append("Failover complete")
        }
        return lines
    }

    private func reachable(_ report: StatusReport) -> [String] {
        siblings.filter { name in
            awaited.contains(name) && report.members.contains { $0.name == name && $0.reachable }
        }
    }

    private func isHealthy(_ name: String, _ report: StatusReport) -> Bool {
        report.members.contains {
            $0.name == name && $0.state == .started && $0.serving
        }
    }

    private func address(_ name: String) -> String {
        before.members.first { $0.name == name }?.address ?? name
    }
}

/// Reports an automatic failover, whose single steps are in `matriarch events`.
struct SurvivorStory: SwitchoverStory {
    let before: StatusReport
    /// A forced failover has overridden what was in the way, though a status may still name it.
    let isForced: Bool
    private(set) var isComplete = false
    /// The obstacle that was reported last, without its numbers: a time in it grows with each status.
    private var obstacle: String?

    init(before: StatusReport, isForced: Bool = false) {
        self.before = before
        self.isForced = isForced
    }

    func opening() -> [String] {
        ["Performing a failover", "NOTICE: there is no primary; waiting for a standby to be promoted"]
    }

    mutating func see(_ report: StatusReport) -> [String] {
        if isComplete { return [] }
        guard report.writable, let primary = report.primary else { return news(of: report.blockage) }
        isComplete = true
        if primary == before.primary {
            return ["INFO: \(primary) accepts writes again"]
        }
        let address = report.members.first { $0.name == primary }?.address ?? primary
        return [
            "NOTICE: STANDBY PROMOTE successful",
            "DETAIL: server \"\(address)\" (ID: \(primary)) was successfully promoted to primary",
        ]
    }

    private mutating func news(of blockage: Explanation.Blockage?) -> [String] {
        guard let blockage, !isForced else { return [] }
        let words = blockage.reason.filter { !$0.isNumber }
        if words == obstacle { return [] }
        obstacle = words
        return ["DETAIL: \(blockage.reason)"] + (blockage.remedy.map { ["HINT: \($0)"] } ?? [])
    }

    func wasAbandoned(_ report: StatusReport) -> Bool { false }
}

extension StatusReport {
    /// The first thing that keeps clients from writing.
    var blockage: Explanation.Blockage? { blockages?.first }
}

/// Says at intervals what a command is still waiting for.
struct WaitReminder {
    private static let interval: Int64 = 10
    /// In seconds.
    let timeout: Int64
    private var due = WaitReminder.interval

    init(timeout: Int64) { self.timeout = timeout }

    mutating func line(after seconds: Int64, reason: String?) -> String? {
        guard seconds >= due else { return nil }
        due = seconds + WaitReminder.interval
        let limit = seconds <= timeout ? " of \(timeout)" : ""
        return "INFO: still waiting after \(seconds)\(limit) s" + (reason.map { ": \($0)" } ?? "")
    }
}
