import Consensus
import Platform

@testable import HTTP
@testable import Supervision

/// The states of a node that its answers differ in.
enum NodeState: String, CaseIterable {
    case primary
    /// Its lease is over, or a write did not come to an end.
    case primaryWithoutLease
    /// Its agent hangs.
    case stuckPrimary
    /// Elected, and still a standby.
    case promoted
    /// A standby that does not count for commits.
    case replica
    /// Every commit waits for it.
    case syncStandby
    /// Commits wait for some, and it may be one of them.
    case quorumStandby
    case replicaCatchingUp
    /// Tagged `noloadbalance`.
    case outOfBalance
    case starting, stopped, witness
    /// A former primary whose Postgres may not start, and a clone whose Postgres does not.
    case fenced, joining
    /// The agent has not reported yet.
    case unknown

    var report: AgentStateSnapshot {
        switch self {
        case .primary: return .healthy(.primary)
        case .witness: return .healthy(.witness)
        case .unknown: return AgentStateSnapshot(status: StatusReport(cluster: "main", node: "pg1"))
        default: break
        }
        var report = AgentStateSnapshot.healthy(isPrimary ? .primary : .replica)
        let past = BootClock.now() - .seconds(1)
        switch self {
        case .primaryWithoutLease:
            report.writableUntil = past
            report.statusWritableUntil = past
            report.checks.writableUntil = past
        case .stuckPrimary: report.validUntil = past
        case .promoted: report.isTakingOver = true
        case .syncStandby: report.copy = .required
        case .quorumStandby: report.copy = .counted
        case .replicaCatchingUp:
            report.replicationState = nil
            report.lagBytes = 100 << 20
        case .outOfBalance: report.tags.append("noloadbalance")
        case .starting, .stopped, .fenced, .joining:
            report.state = MemberState(rawValue: rawValue) ?? .unreachable
            report.role = .none
            report.checks.role = .none
        case .primary, .replica, .witness, .unknown: break
        }
        return report
    }

    private var isPrimary: Bool { self == .primaryWithoutLease || self == .stuckPrimary }
}

extension AgentStateSnapshot {
    /// A report as a healthy node publishes it, good for a minute.
    static func healthy(_ role: MemberRole) -> AgentStateSnapshot {
        var report = AgentStateSnapshot(status: StatusReport(cluster: "main", node: "pg1"))
        let now = BootClock.now()
        let soon = now + .seconds(60)
        report.status.primary = role == .primary ? "pg1" : "pg2"
        report.status.members = [line(role)]
        report.validUntil = soon
        report.explain = {
            ClusterExplanation(
                cluster: "main", node: "pg1", term: 1, primary: nil, writable: false, summary: "",
                reasons: [],
                blockages: [], members: [], losses: [])
        }
        report.role = role
        report.state = .started
        report.tags = ["zone=a", "clonefrom"]
        report.proxy = AgentStateSnapshot.ProxyMetricValues(
            sessions: 3, held: 1, accepted: 70, cut: 2, refused: [("no_server", 4)], bytesToServer: 9,
            bytesToClient: 10)
        report.proxy?.ended = [("held_cursor", 1)]
        report.checks.role = role
        report.checks.sample = HealthCheckSample(
            takenAt: now,
            machine: [CheckLine("checkLoad", "load averages: 0.00 0.00 0.00", took: .nanoseconds(350_760))],
            postgres: [
                CheckLine("connections", "9 used, 3 reserved, 300 max", took: .nanoseconds(3_700_000))
            ],
            capacity: CheckLine(
                "disk-capacity", "12.3% - this check fails at 90.0%", took: .nanoseconds(48_940)))
        switch role {
        case .primary:
            report.writableUntil = soon
            report.leaseUntil = soon
            report.checks.writableUntil = soon
            report.checks.isOpen = true
            report.status.writable = true
            report.statusWritableUntil = soon
        case .replica:
            report.replicationState = "streaming"
            report.checks.upstream = "10.0.0.2"
            report.lagBytes = 1000
            report.receivedLagBytes = 0
        case .witness, .proxy, .none: break
        }
        return report
    }

    private static func line(_ role: MemberRole) -> StatusReport.MemberStatus {
        var line = StatusReport.MemberStatus(
            name: "pg1", state: .started, role: role, region: "iad", voter: true, address: "10.0.0.1",
            checks: .init(total: 3), reachable: true, createdSeconds: 0)
        line.serving = true
        line.timeline = 5
        line.lsn = LSN("0/5000148")
        line.version = "15.18"
        line.agentVersion = "0.1.0"
        line.tags = ["zone=a", "clonefrom"]
        return line
    }
}
