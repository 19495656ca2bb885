internal import Consensus
internal import Supervision
internal import Synchronization

/// Builds the JSON responses that are compatible with Patroni's REST API, so that scripts written for Patroni
/// keep working.
enum PatroniResponses {
    /// A cache of the last result of `node`. Health checks arrive by the hundred and the status rarely
    /// changes, so the JSON is encoded again only after a change.
    private static let lastNode = Mutex<(document: PatroniNodeResponse, body: [UInt8])?>(nil)

    /// Returns the JSON for `/patroni`, which is also the body of every health check.
    static func node(_ report: AgentStateSnapshot, _ now: Instant) -> [UInt8] {
        let document = nodeDocument(report, now)
        if let last = lastNode.withLock({ $0 }), last.document == document { return last.body }
        let body = Endpoints.encode(document)
        lastNode.withLock { $0 = (document, body) }
        return body
    }

    private static func nodeDocument(_ report: AgentStateSnapshot, _ now: Instant) -> PatroniNodeResponse {
        let line = report.own
        let isPrimary = report.role == .primary
        let statistics = report.statistics
        return PatroniNodeResponse(
            state: state(report.state, report.role),
            role: report.isValid(at: now) ? report.role.rawValue : "unknown",
            writable: report.isWritable(at: now), serverVersion: line?.version.flatMap(serverVersion),
            postmasterStartTime: statistics?.postmasterStart,
            timeline: line?.timeline ?? report.status.timeline,
            systemIdentifier: report.status.systemIdentifier,
            xlog: PatroniNodeResponse.Positions(
                location: isPrimary ? line?.lsn?.bytes : nil,
                received: isPrimary ? nil : line?.lsn?.bytes,
                replayed: isPrimary ? nil : replayed(report, line),
                paused: isPrimary ? nil : line.map { $0.isReplayPaused == true }),
            replicationState: report.replicationState, lagBytes: report.lagBytes,
            syncStandby: !isPrimary && report.copy == .required ? true : nil,
            quorumStandby: isPrimary || report.copy == .uncounted ? nil : true,
            replication: statistics.map(\.replication).flatMap { $0.isEmpty ? nil : $0 },
            pause: report.status.paused ? true : nil,
            clusterUnlocked: report.status.primary == nil ? true : nil,
            tags: report.tags.isEmpty ? nil : tags(report.tags),
            pendingRestart: line?.pendingRestart == true ? true : nil,
            reason: reason(report, now),
            patroni: PatroniNodeResponse.Agent(
                version: line?.agentVersion, scope: report.status.cluster, name: report.status.node))
    }

    /// Returns the explanation of the node's state for the `reason` field. It takes the current time into
    /// account, because the report itself or the primary's lease may have expired since the report was
    /// published.
    private static func reason(_ report: AgentStateSnapshot, _ now: Instant) -> String? {
        if !report.isValid(at: now) { return AgentStateSnapshot.silence }
        if report.role == .primary, !report.isWritable(at: now) {
            return report.reason
                ?? "the primary does not accept writes: either its lease has expired, or the agent "
                + "has not enabled writes yet"
        }
        return report.reason
    }

    private static func replayed(_ report: AgentStateSnapshot, _ line: StatusReport.MemberStatus?) -> UInt64?
    {
        guard let received = line?.lsn?.bytes, let lag = report.lagBytes,
            let receivedLag = report.receivedLagBytes, lag >= receivedLag
        else { return nil }
        return received - min(received, lag - receivedLag)
    }

    /// Returns the response to `/cluster`, which lists the status of all members.
    static func cluster(_ report: AgentStateSnapshot, _ now: Instant) -> some Encodable {
        let status = report.status
        let members = status.members.map { line in
            PatroniClusterResponse.Member(
                name: line.name, role: role(line, status), state: clusterState(line), host: line.address,
                port: line.postgresPort, timeline: line.timeline,
                lag: line.name == status.primary ? nil : line.lagBytes, lsn: line.lsn?.bytes,
                tags: line.tags.isEmpty ? nil : tags(line.tags),
                pendingRestart: line.pendingRestart ? true : nil,
                scheduledRestart: restart(of: line, status).map { ["schedule": $0.time] })
        }
        let later = status.scheduled?.first { $0.kind == .switchover }
        return PatroniClusterResponse(
            members: members, scope: status.cluster, pause: status.paused ? true : nil,
            scheduledSwitchover: status.switchoverTo.map { .init(at: nil, from: status.primary, to: $0) }
                ?? later.map { .init(at: $0.time, from: status.primary, to: $0.member?.name) })
    }

    private static func restart(of line: StatusReport.MemberStatus, _ status: StatusReport)
        -> ScheduledCommand?
    {
        guard !line.role.isWithoutData else { return nil }
        return status.scheduled?.first { $0.kind == .restart && ($0.member?.name ?? line.name) == line.name }
    }

    /// Returns the response to `/history`, which lists each earlier timeline, the LSN at which it ended, and
    /// the reason.
    static func history(_ report: AgentStateSnapshot) -> some Encodable { report.statistics?.history ?? [] }

    private static func role(_ line: StatusReport.MemberStatus, _ status: StatusReport) -> String {
        if line.name == status.primary { return "leader" }
        guard line.role == .replica else { return line.role.rawValue }
        let standbys = status.synchronous.standbys
        guard standbys.contains(line.name) else { return "replica" }
        return status.synchronous.need >= standbys.count ? "sync_standby" : "quorum_standby"
    }

    private static func clusterState(_ line: StatusReport.MemberStatus) -> String {
        if line.state == .started, line.role == .replica, line.serving { return "streaming" }
        return state(line.state, line.role)
    }

    private static func state(_ state: MemberState, _ role: MemberRole) -> String {
        if AgentStateSnapshot.isRunning(state, role) { return "running" }
        return switch state {
        case .started: "running"
        case .starting, .joining: "starting"
        case .cloning: "creating replica"
        case .rewinding: "running pg_rewind"
        case .stopped, .fenced: "stopped"
        case .failed: "start failed"
        case .unreachable: "unknown"
        }
    }

    /// Converts a version text to Postgres' numeric form. For example, "15.18" becomes 150018.
    static func serverVersion(_ text: String) -> Int? {
        let parts = text.split(separator: ".").map { Int($0) }
        guard parts.count == 2, let major = parts[0], let minor = parts[1] else { return nil }
        return major * 10_000 + minor
    }

    /// Converts a member's tags to a JSON object. Patroni's tags are typed, so a value that looks like a
    /// Boolean or a number is encoded as one.
    private static func tags(_ tags: [String]) -> [String: TagValue] {
        Dictionary(HealthCheck.tags(tags).map { ($0.name, TagValue($0.value)) }) { first, _ in first }
    }
}

private enum TagValue: Encodable, Equatable {
    case truth(Bool)
    case number(Int)
    case text(String)

    init(_ text: String) {
        if let truth = Bool(text) {
            self = .truth(truth)
        } else {
            self = Int(text).map { .number($0) } ?? .text(text)
        }
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .truth(let value): try container.encode(value)
        case .number(let value): try container.encode(value)
        case .text(let value): try container.encode(value)
        }
    }
}

/// The JSON object that `/patroni` returns: the status of this node, in Patroni's format.
private struct PatroniNodeResponse: Encodable, Equatable {
    struct Positions: Encodable, Equatable {
        let location: UInt64?
        let received: UInt64?
        let replayed: UInt64?
        let paused: Bool?

        enum CodingKeys: String, CodingKey {
            case location, paused
            case received = "received_location"
            case replayed = "replayed_location"
        }
    }

    struct Agent: Encodable, Equatable {
        let version: String?
        let scope: String
        let name: String
    }

    let state: String
    let role: String
    let writable: Bool
    let serverVersion: Int?
    let postmasterStartTime: String?
    let timeline: UInt32?
    let systemIdentifier: String?
    let xlog: Positions
    let replicationState: String?
    let lagBytes: UInt64?
    let syncStandby: Bool?
    let quorumStandby: Bool?
    let replication: [PostgresStatistics.StatReplicationRow]?
    let pause: Bool?
    let clusterUnlocked: Bool?
    let tags: [String: TagValue]?
    let pendingRestart: Bool?
    let reason: String?
    let patroni: Agent

    enum CodingKeys: String, CodingKey {
        case state, role, writable, timeline, xlog, replication, pause, tags, reason, patroni
        case serverVersion = "server_version"
        case postmasterStartTime = "postmaster_start_time"
        case systemIdentifier = "database_system_identifier"
        case replicationState = "replication_state"
        case lagBytes = "lag_bytes"
        case syncStandby = "sync_standby"
        case quorumStandby = "quorum_standby"
        case clusterUnlocked = "cluster_unlocked"
        case pendingRestart = "pending_restart"
    }
}

/// The JSON object that `/cluster` returns: the status of all members, in Patroni's format.
private struct PatroniClusterResponse: Encodable {
    struct Member: Encodable {
        let name: String
        let role: String
        let state: String
        let host: String
        let port: Int
        let timeline: UInt32?
        let lag: UInt64?
        let lsn: UInt64?
        let tags: [String: TagValue]?
        let pendingRestart: Bool?
        let scheduledRestart: [String: String]?

        enum CodingKeys: String, CodingKey {
            case name, role, state, host, port, timeline, lag, lsn, tags
            case scheduledRestart = "scheduled_restart"
            case pendingRestart = "pending_restart"
        }
    }

    struct Switchover: Encodable {
        let at: String?
        let from: String?
        let to: String?
    }

    let members: [Member]
    let scope: String
    let pause: Bool?
    let scheduledSwitchover: Switchover?

    enum CodingKeys: String, CodingKey {
        case members, scope, pause
        case scheduledSwitchover = "scheduled_switchover"
    }
}
