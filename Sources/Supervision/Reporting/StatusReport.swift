public import Consensus

/// The cluster as one node sees it: `matriarch status --json` and `GET /status`. Keys are fixed by the
/// manual.
public struct StatusReport: Hashable, Codable, Sendable {
    public struct Synchronous: Hashable, Codable, Sendable {
        public var mode: String
        public var standbys: [String]
        public var need: Int
    }

    public struct Checks: Hashable, Codable, Sendable {
        public var total: Int
        public var passing: Int
        /// The names of the failing checks: `pg`, `vm`, `role`.
        public var failing: [String]

        public init(total: Int, failing: [String] = []) {
            self.total = total
            self.passing = total - failing.count
            self.failing = failing
        }
    }

    public struct Line: Hashable, Codable, Sendable {
        public var name: String
        public var state: MemberState
        public var role: MemberRole
        public var region: String
        public var zone: String?
        public var voter: Bool
        public var address: String
        public var postgresPort = 5433
        public var checks: Checks
        public var timeline: Timeline?
        public var lsn: LSN?
        public var lagBytes: UInt64?
        public var lagSeconds: Double?
        /// The expected time to replay the WAL that a standby holds; nil while that is unknown.
        public var replaySeconds: Double?
        /// Slow work goes on there, such as replay or a checkpoint; nil otherwise.
        public var isProgressing: Bool?
        public var version: String?
        public var agentVersion: String?
        public var reachable: Bool
        /// The member does what its role is for: takes writes, streams, or votes. A check may still fail.
        public var serving = false
        /// Filled in by the daemon, which knows the wall clock: ISO 8601.
        public var created: String?
        public var updated: String?
        /// The age of the member's last report; nil when there was none.
        public var ageMilliseconds: Int64?
        public var reason: String?
        public var createdSeconds: Int64
        /// Settings were changed that come into force with a restart of Postgres only.
        public var pendingRestart = false
        /// An operator has paused WAL replay; nil otherwise.
        public var isReplayPaused: Bool?
        /// The names of the settings that wait for a restart.
        public var pendingSettings: [String] = []
        public var tags: [String] = []
        /// The member that a standby should stream from, by the document: the primary, or its region's relay.
        public var upstream: String?
        /// The primary region that is configured on the member, if the cluster has another.
        public var wantedRegion: String?
        /// Free bytes on the file system of the member's WAL.
        public var walFreeBytes: UInt64?
        /// How full the fullest of the member's disks is.
        public var diskPercent: Int?
        /// Logical slots of the primary that would be lost if this member took over now.
        public var unprotectedSlots: [String] = []
        /// Why the member is not ready (protocol: Readiness); empty when it is.
        public var notReady: [ReadinessFault] {
            get { faults ?? [] }
            set { (faults, isReady) = (newValue, newValue.isEmpty) }
        }
        /// Nil in the status of an agent before release 0.4.
        private var faults: [ReadinessFault]? = []
        private var isReady: Bool? = true

        // For the list of problems; these are not in the JSON.
        public var reasonCode: ReasonCode?
        var found: [Problem] = []
        var failingLines: [String: String] = [:]
        var plannedWork: PlannedWork?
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
            checks: Checks, reachable: Bool, createdSeconds: Int64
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
    public var synchronous: Synchronous
    public var members: [Line]
    /// The node that answers.
    public var node: String
    public var leaseLeftMilliseconds: Int64?
    public var switchoverTo: String?
    /// The time until the pause ends by itself; nil without a pause, or when it has no end.
    public var pausedMillisecondsLeft: Int64?
    /// What this node is doing or waiting for, by the name of the rule and in words.
    public var rule: String
    public var reason: String?
    /// Each time that an operator accepted a possible loss of data.
    public var overrides: [Override]?
    /// The version of the document behind this report; nil before there is a document.
    public var document: Version?
    /// What keeps clients from writing, and what to do; nil while they can.
    public var blockages: [Explanation.Blockage]?
    /// Nil in a cluster that release 0.2 began, until its operator turns something on.
    public var security: SecurityStatus?
    /// Nil while WAL is not archived.
    public var archive: ArchiveNews?
    /// Nil until an operator sets backups up.
    public var backup: BackupStatus?
    public var secondBackup: BackupStatus?
    /// Nil unless this is a standby cluster.
    public var source: SourceStatus?
    /// Switchovers and restarts that wait for their time, the earliest first.
    public var scheduled: [ScheduledCommand]?
    /// Set while applications' writes are refused for lack of disk space.
    public var readOnly: FullDisk?
    /// The setting, in per cent; nil when it is off.
    public var diskReadOnlyAt: Int?
    /// Nil in a cluster that has had no major upgrade.
    public var upgrade: UpgradeStatus?
    /// See `problemList`.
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
        synchronous = Synchronous(mode: "off", standbys: [], need: 0)
        members = []
        rule = "none"
    }
}

// The manual promises every key: a script that finds none can't tell "unknown" from "renamed".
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

extension StatusReport.Line {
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
    /// What a standby cluster does, in a sentence; nil in any other.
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

    /// The leader, a switchover's target or the named member, if slow work goes on there.
    public func progressing(or name: String? = nil) -> Line? {
        members.first { $0.isProgressing == true && [leader, switchoverTo, name].contains($0.name) }
    }

    public var followsSource: Bool { source.map { $0.streaming && $0.failure == nil } ?? false }

    /// Each repository, with the words that tell it from the other in a message.
    public var repositories: [(prefix: String, backup: BackupStatus)] {
        [backup, secondBackup].compactMap(\.self).map {
            (secondBackup == nil ? "" : "\($0.repository): ", $0)
        }
    }

    /// Primary regions that members are configured with and that differ from the cluster's, with those
    /// members.
    public var wantedRegions: [(region: String, members: [String])] {
        Set(members.compactMap(\.wantedRegion)).sorted().map { region in
            (region, members.filter { $0.wantedRegion == region }.map(\.name))
        }
    }
}
