import Consensus
import Control
import Supervision

/// Turns a series of status reports into the progress messages that are printed during a change of primary.
protocol PrimaryChangeReporter {
    var isComplete: Bool { get }
    func opening() -> [String]
    /// Processes a new status report, and returns the lines to print for the steps that have happened since
    /// the previous report.
    mutating func see(_ report: StatusReport) -> [String]
    /// Returns whether `report` shows that the switchover has ended without its target becoming the primary.
    func wasAbandoned(_ report: StatusReport) -> Bool
    /// Returns a member that the switchover is waiting for and that is making progress with a slow operation,
    /// such as WAL replay. Returns nil if there is no such member.
    func progressing(in report: StatusReport) -> StatusReport.MemberStatus?
}

extension PrimaryChangeReporter {
    func progressing(in report: StatusReport) -> StatusReport.MemberStatus? { report.progressing() }
}

/// Produces the progress messages of a switchover. The steps and their wording follow the output that users
/// know from `fly postgres failover` and from repmgr.
struct SwitchoverProgressReporter: PrimaryChangeReporter {
    /// The steps of a switchover, in order: the old primary stops, the target is promoted, the other standbys
    /// follow the new primary, and all members become healthy.
    private enum SwitchoverStage: Int {
        case stopping, promoting, following, healing, complete
    }

    let old: String
    let target: String
    private let siblings: [String]
    /// The names of the members that the command waits for: the old primary, the target, and all members that
    /// were healthy before the switchover.
    private let awaited: Set<String>
    private let before: StatusReport
    private var stage = SwitchoverStage.stopping
    private var healthy: Set<String> = []
    private let requested: Version
    private let region: String?
    private var winner: String?

    /// Prepares to report a switchover to the member `target`.
    ///
    /// - Parameters:
    ///   - before: The cluster's status at the start of the command.
    ///   - requested: The version of the cluster document (the state that all agents share) that contains the
    ///     switchover request. The version shows whether a status is newer than the request, even if the
    ///     request was removed again before the first poll.
    ///   - region: The region that the primary moves to, or nil if the region stays the same. A move is
    ///     complete only when a primary in that region accepts writes.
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
        // The stage `promoting` begins as soon as the old primary accepts no clients, which it may do again.
        return [.stopping, .promoting].contains(stage) && report.switchoverTo == nil && report.primary == old
            && report.term == before.term
    }

    /// Returns a member that is making progress with a slow operation, or nil if there is none. All awaited
    /// members count, because the old primary may need crash recovery and pg_rewind, and another standby may
    /// need time to replay WAL.
    func progressing(in report: StatusReport) -> StatusReport.MemberStatus? {
        report.progressing() ?? report.members.first { $0.isProgressing == true && awaited.contains($0.name) }
    }

    /// Returns the name of the new primary, or nil if no new primary accepts writes yet.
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

    /// Returns the last line of output for a successful switchover. The line names the new primary, and gives
    /// the write downtime that the primary measured when it began to accept writes. The downtime is left out
    /// if `events` does not contain it.
    static func summary(primary: String, term: Term, events: [LoggedEvent]) -> String {
        let line = "\(primary) is now the primary."
        let opening = events.first { $0.isOf(.open) && $0.node == primary && $0.term == term }
        guard let downtime = opening?.downtime else { return line }
        let length =
            (downtime.isLowerBound ? "at least " : "") + TakeoverSummary.length(Double(downtime.milliseconds))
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
        // A member whose log is blocked can't start Postgres until an operator has repaired that.
        let blocked = (report.problems ?? []).unfolded.filter { problem in
            problem.isOf(.resourceExhausted) && problem.part == Shortage.Resource.log.rawValue
                && problem.member != winner && missed.contains { $0.name == problem.member }
        }
        if missed.count == blocked.count {
            stage = .complete
            lines += blocked.map { "WARNING: \($0.cause). That member rejoins when its log is read again" }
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

/// Produces the progress messages while the command waits for an automatic failover. It reports only what
/// blocks the failover and the final result; `matriarch events` shows the individual steps.
struct AutomaticFailoverReporter: PrimaryChangeReporter {
    let before: StatusReport
    /// Whether the failover was forced. Obstacles are then not printed, because `--force` has overridden
    /// them, even though a status may still list them.
    let isForced: Bool
    private(set) var isComplete = false
    /// The most recently printed reason why the failover is blocked, with all digits removed. The digits are
    /// ignored when reasons are compared, because a reason may contain an elapsed time that changes with
    /// every status.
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

    private mutating func news(of blockage: ClusterExplanation.WriteBlocker?) -> [String] {
        guard let blockage, !isForced else { return [] }
        let words = blockage.reason.filter { !$0.isNumber }
        if words == obstacle { return [] }
        obstacle = words
        return ["DETAIL: \(blockage.reason)"] + (blockage.remedy.map { ["HINT: \($0)"] } ?? [])
    }

    func wasAbandoned(_ report: StatusReport) -> Bool { false }
}

extension StatusReport {
    /// The first reason why clients cannot write, or nil if the status lists none.
    var blockage: ClusterExplanation.WriteBlocker? { blockages?.first }
}

/// Produces a periodic "still waiting" message that says what a command is waiting for.
struct WaitReminder {
    private static let interval: Int64 = 10
    /// The command's timeout in seconds, which the message mentions.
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
