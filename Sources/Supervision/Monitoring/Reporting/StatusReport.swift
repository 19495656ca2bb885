public import Consensus

/// The state of the cluster as one node sees it, as returned by `matriarch status --json` and `GET /status`.
/// The JSON keys are documented in the manual, so they must not change.
public struct StatusReport: Hashable, Codable, Sendable {
    /// The state of synchronous replication: the mode, the synchronous standbys, and how many of those
    /// standbys must confirm each commit (`need`).
    public struct SynchronousStatus: Hashable, Codable, Sendable {
        public var mode: String
        public var standbys: [String]
        public var need: Int
    }

    /// A summary of one member's health checks.
    public struct CheckSummary: Hashable, Codable, Sendable {
        public var total: Int
        public var passing: Int
        /// The names of the failing checks. The possible names are `pg`, `vm` and `role`.
        public var failing: [String]

        public init(total: Int, failing: [String] = []) {
            self.total = total
            self.passing = total - failing.count
            self.failing = failing
        }
    }

    /// The status of one member, which is one row in the table of `matriarch status`.
    public struct MemberStatus: Hashable, Codable, Sendable {
        public var name: String
        public var state: MemberState
        public var role: MemberRole
        public var region: String
        public var zone: String?
        public var voter: Bool
        public var address: String
        public var postgresPort = 5433
        public var checks: CheckSummary
        public var timeline: Timeline?
        public var lsn: LSN?
        public var lagBytes: UInt64?
        public var lagSeconds: Double?
        /// The estimated time, in seconds, that this standby needs to replay the WAL that it has received;
        /// nil if unknown.
        public var replaySeconds: Double?
        /// True while the member is making progress with a slow operation, such as WAL replay or a
        /// checkpoint; nil otherwise.
        public var isProgressing: Bool?
        public var version: String?
        public var agentVersion: String?
        public var reachable: Bool
        /// Whether the member is doing the work of its role: a primary accepts clients, a standby streams,
        /// and a witness is in contact with the leader. A health check can fail even when this is true.
        public var serving = false
        /// The time at which the member joined, in ISO 8601 format. The daemon fills in this field and
        /// `updated` (the time of the member's last report), because only the daemon reads the wall clock.
        public var created: String?
        public var updated: String?
        /// The age of the member's last report, in milliseconds; nil if no report has been received.
        public var ageMilliseconds: Int64?
        public var reason: String?
        public var createdSeconds: Int64
        /// Whether the member has changed Postgres settings that take effect only after a restart of
        /// Postgres.
        public var pendingRestart = false
        /// True if an operator has paused WAL replay on this member; nil otherwise.
        public var isReplayPaused: Bool?
        /// The names of the changed settings that take effect only after a restart of Postgres.
        public var pendingSettings: [String] = []
        public var tags: [String] = []
        /// The member that this standby is supposed to stream from: the primary or a cascading standby. It is
        /// nil for the primary and for members that run no Postgres.
        public var upstream: String?
        /// The primary region that this member's configuration asks for; nil unless it differs from the
        /// cluster's actual primary region.
        public var wantedRegion: String?
        /// The free space, in bytes, on the file system that holds the member's WAL; nil if unknown.
        public var walFreeBytes: UInt64?
        /// The used space on the fullest of the member's disks, in per cent; nil if unknown.
        public var diskPercent: Int?
        /// The names of the primary's logical replication slots that would be lost if this member were
        /// promoted now.
        public var unprotectedSlots: [String] = []
        /// The reasons why the member fails its readiness checks; empty if the member is ready (protocol:
        /// Readiness).
        public var notReady: [ReadinessFault] {
            get { faults ?? [] }
            set { (faults, isReady) = (newValue, newValue.isEmpty) }
        }
        /// The storage behind `notReady`.
        private var faults: [ReadinessFault]? = []
        private var isReady: Bool? = true

        // The following properties are only used to compute `StatusReport.problems`. They are not encoded
        // in the JSON.
        public var reasonCode: ReasonCode?
        var found: [Problem] = []
        var failingLines: [String: String] = [:]
        var plannedWork: PlannedWork?
        var startFailure: String?
        var barsClients = false

        enum CodingKeys: String, CodingKey {
            case postgresPort = "postgres_port"
            case name, state, role, region, voter, address, checks, timeline, lsn, version, reachable, created
            case updated, reason, tags, serving, upstream, zone
            case lagBytes = "lag_bytes"
            case lagSeconds = "lag_seconds"
            case replaySeconds = "replay_seconds"
            case isProgressing = "progressing"
            case agentVersion = "agent_version"
            case ageMilliseconds = "age_ms"
            case createdSeconds = "created_seconds"
            case pendingRestart = "pending_restart"
            case isReplayPaused = "replay_paused"
            case pendingSettings = "pending_settings"
            case walFreeBytes = "wal_free_bytes"
            case diskPercent = "disk_used_percent"
            case unprotectedSlots = "unprotected_slots"
            case isReady = "ready"
            case faults = "not_ready"
            case wantedRegion = "wanted_region"
        }

        public init(
            name: String, state: MemberState, role: MemberRole, region: String, voter: Bool, address: String,
            checks: CheckSummary, reachable: Bool, createdSeconds: Int64
        ) {
            self.name = name
            self.state = state
            self.role = role
            self.region = region
            self.voter = voter
            self.address = address
            self.checks = checks
            self.reachable = reachable
            self.createdSeconds = createdSeconds
        }
    }

    public var cluster: String
    public var systemIdentifier: String?
    public var primaryRegion: String?
    public var term: UInt64
    public var timeline: Timeline?
    public var leader: String?
    public var primary: String?
    public var writable: Bool
    public var paused: Bool
    public var synchronous: SynchronousStatus
    public var members: [MemberStatus]
    /// The name of the node that produced this report.
    public var node: String
    public var leaseLeftMilliseconds: Int64?
    public var switchoverTo: String?
    /// The time, in milliseconds, until a cluster pause (`matriarch pause`) expires. It is nil if the cluster
    /// is not paused, or if the pause has no time limit.
    public var pausedMillisecondsLeft: Int64?
    /// The name of the rule (a row of the agent's decision table) that this node applied last. `reason` says
    /// in words what the node is doing or waiting for.
    public var rule: String
    public var reason: String?
    /// The occasions on which an operator forced an action and accepted that data might be lost.
    public var overrides: [OperatorOverride]?
    /// The version of the cluster document (the cluster's shared state) on which this report is based; nil if
    /// the node has no document yet.
    public var document: Version?
    /// The reasons why clients cannot write, with their remedies; nil while the cluster is writable.
    public var blockages: [ClusterExplanation.WriteBlocker]?
    /// The state of the cluster's security features, such as TLS. It is nil while the document has none.
    public var security: SecurityStatus?
    /// The progress of WAL archiving; nil while WAL is not being archived.
    public var archive: ArchiveStatus?
    /// The state of the backups in the first repository; nil until an operator configures backups.
    public var backup: BackupStatus?
    public var secondBackup: BackupStatus?
    /// The state of replication from the source cluster; nil unless this cluster is a standby cluster.
    public var source: SourceStatus?
    /// The switchovers and restarts that are scheduled for a later time, the earliest first.
    public var scheduled: [ScheduledCommand]?
    /// The full disk because of which the cluster refuses writes from applications; nil while there is enough
    /// space.
    public var readOnly: FullDisk?
    /// The setting `disk_read_only_at`: the disk usage, in per cent, at which the cluster becomes read-only.
    /// It is nil when the setting is off.
    public var diskReadOnlyAt: Int?
    /// The state of the current or last major upgrade of PostgreSQL; nil if the cluster has never had one.
    public var upgrade: UpgradeStatus?
    /// The cluster's current problems. Read `problemList` instead, which also works while this is nil.
    public var problems: [Problem]?

    enum CodingKeys: String, CodingKey {
        case cluster, term, timeline, leader, primary, writable, paused, synchronous, members, node, rule,
            reason, document, overrides, security, archive, backup, scheduled
        case systemIdentifier = "system_identifier"
        case primaryRegion = "primary_region"
        case leaseLeftMilliseconds = "lease_left_ms"
        case switchoverTo = "switchover_to"
        case pausedMillisecondsLeft = "paused_ms_left"
        case blockages = "blocked_by"
        case readOnly = "read_only"
        case secondBackup = "second_backup"
        case source = "standby_source"
        case diskReadOnlyAt = "disk_read_only_at"
        case upgrade, problems
    }

    public init(cluster: String, node: String) {
        self.cluster = cluster
        self.node = node
        term = 0
        writable = false
        paused = false
        synchronous = SynchronousStatus(mode: "off", standbys: [], need: 0)
        members = []
        rule = "none"
    }
}

// These encoders write null for a missing value instead of omitting its key, because the manual promises
// that its keys are always present. Otherwise a script could not distinguish an unknown value from a renamed
// key.
extension StatusReport {
    public func encode(to encoder: any Encoder) throws {
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(cluster, forKey: .cluster)
        try keys.encode(systemIdentifier, forKey: .systemIdentifier)
        try keys.encode(primaryRegion, forKey: .primaryRegion)
        try keys.encode(term, forKey: .term)
        try keys.encode(timeline, forKey: .timeline)
        try keys.encode(leader, forKey: .leader)
        try keys.encode(primary, forKey: .primary)
        try keys.encode(writable, forKey: .writable)
        try keys.encode(paused, forKey: .paused)
        try keys.encode(synchronous, forKey: .synchronous)
        try keys.encode(members, forKey: .members)
        try keys.encode(node, forKey: .node)
        try keys.encode(leaseLeftMilliseconds, forKey: .leaseLeftMilliseconds)
        try keys.encode(switchoverTo, forKey: .switchoverTo)
        try keys.encode(pausedMillisecondsLeft, forKey: .pausedMillisecondsLeft)
        try keys.encode(rule, forKey: .rule)
        try keys.encode(reason, forKey: .reason)
        try keys.encode(document, forKey: .document)
        try keys.encode(overrides ?? [], forKey: .overrides)
        try keys.encode(blockages ?? [], forKey: .blockages)
        try keys.encode(security, forKey: .security)
        try keys.encode(archive, forKey: .archive)
        try keys.encode(backup, forKey: .backup)
        try keys.encode(secondBackup, forKey: .secondBackup)
        try keys.encode(scheduled ?? [], forKey: .scheduled)
        try keys.encode(readOnly, forKey: .readOnly)
        try keys.encodeIfPresent(diskReadOnlyAt, forKey: .diskReadOnlyAt)
        try keys.encode(upgrade, forKey: .upgrade)
        try keys.encode(source, forKey: .source)
        try keys.encodeIfPresent(problems, forKey: .problems)
    }
}

extension StatusReport.MemberStatus {
    public func encode(to encoder: any Encoder) throws {
        var keys = encoder.container(keyedBy: CodingKeys.self)
        try keys.encode(name, forKey: .name)
        try keys.encode(state, forKey: .state)
        try keys.encode(role, forKey: .role)
        try keys.encode(region, forKey: .region)
        try keys.encode(zone, forKey: .zone)
        try keys.encode(voter, forKey: .voter)
        try keys.encode(address, forKey: .address)
        try keys.encode(postgresPort, forKey: .postgresPort)
        try keys.encode(checks, forKey: .checks)
        try keys.encode(timeline, forKey: .timeline)
        try keys.encode(lsn, forKey: .lsn)
        try keys.encode(lagBytes, forKey: .lagBytes)
        try keys.encode(lagSeconds, forKey: .lagSeconds)
        try keys.encode(replaySeconds, forKey: .replaySeconds)
        try keys.encodeIfPresent(isProgressing, forKey: .isProgressing)
        try keys.encode(version, forKey: .version)
        try keys.encode(agentVersion, forKey: .agentVersion)
        try keys.encode(reachable, forKey: .reachable)
        try keys.encode(serving, forKey: .serving)
        try keys.encode(created, forKey: .created)
        try keys.encode(updated, forKey: .updated)
        try keys.encode(ageMilliseconds, forKey: .ageMilliseconds)
        try keys.encode(reason, forKey: .reason)
        try keys.encode(createdSeconds, forKey: .createdSeconds)
        try keys.encode(pendingRestart, forKey: .pendingRestart)
        try keys.encodeIfPresent(isReplayPaused, forKey: .isReplayPaused)
        try keys.encode(pendingSettings, forKey: .pendingSettings)
        try keys.encode(tags, forKey: .tags)
        try keys.encode(walFreeBytes, forKey: .walFreeBytes)
        try keys.encode(diskPercent, forKey: .diskPercent)
        try keys.encode(unprotectedSlots, forKey: .unprotectedSlots)
        try keys.encode(isReady, forKey: .isReady)
        try keys.encode(faults, forKey: .faults)
        try keys.encode(upstream, forKey: .upstream)
        try keys.encode(wantedRegion, forKey: .wantedRegion)
    }
}

extension StatusReport {
    /// A sentence that describes how this standby cluster is replicating from its source; nil if this is not
    /// a standby cluster.
    public var sourceSummary: String? {
        guard let source else { return nil }
        guard let leader else {
            return "no leader is known, so no member follows the source cluster at \(source.address)"
        }
        if let failure = source.failure {
            return "the source cluster at \(source.address) can't be followed: \(failure)"
        }
        let lag = source.lagBytes.map { ", and is \($0.byteSize) behind" } ?? ""
        let verb = source.streaming ? "follows" : "is not yet streaming from"
        return "\(leader) \(verb) the source cluster at \(source.address)\(lag)"
    }

    /// Returns a member that is making progress with a slow operation, such as WAL replay, or nil if there is
    /// none. Only the Raft leader, the target of a switchover and the member called `name` are considered.
    public func progressing(or name: String? = nil) -> MemberStatus? {
        members.first { $0.isProgressing == true && [leader, switchoverTo, name].contains($0.name) }
    }

    public var followsSource: Bool { source.map { $0.streaming && $0.failure == nil } ?? false }

    /// The status of each backup repository, with a prefix for messages about that repository. The prefix is
    /// the repository's location if there are two repositories, and is empty otherwise.
    public var repositories: [(prefix: String, backup: BackupStatus)] {
        [backup, secondBackup].compactMap(\.self).map {
            (secondBackup == nil ? "" : "\($0.repository): ", $0)
        }
    }

    /// Each region that some members have configured as the primary region although the cluster uses a
    /// different one, together with the names of those members.
    public var wantedRegions: [(region: String, members: [String])] {
        Set(members.compactMap(\.wantedRegion)).sorted().map { region in
            (region, members.filter { $0.wantedRegion == region }.map(\.name))
        }
    }
}
