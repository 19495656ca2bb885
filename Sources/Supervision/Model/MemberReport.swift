public import Consensus

/// The state that a member reports about itself to the Raft leader. The leader passes the reports on to all
/// other members.
public struct MemberReport: Hashable, Codable, Sendable {
    public var dataState: DataState
    public var state: MemberState
    public var role: MemberRole
    public var position: WALPosition?
    public var replayed: LSN?
    /// An upper bound for the end of the member's WAL, read from the files in pg_wal while replay has not
    /// reached the end yet. See `PostgresReport.endInFiles`.
    public var endInFiles: WALPosition?
    /// The estimated time to replay the WAL that the member holds, in milliseconds. It is nil while unknown.
    public var replayMilliseconds: Int64?
    /// Whether slow work, such as WAL replay or a checkpoint, is making progress on the member. Nil means
    /// false. See `Node.isProgressing`.
    public var isProgressing: Bool?
    public var streaming: Bool
    public var frozenTerm: Term
    public var systemIdentifier: UInt64?
    public var version: String?
    public var agentVersion: String
    /// Whether the member performs its role: a primary accepts writes, a standby streams WAL, and a witness
    /// is in contact with the Raft leader.
    public var serving: Bool
    /// The names (`Checks.Name`) of the health checks that fail on the member. It is nil if all checks pass.
    public var failingChecks: [String]?
    /// The message of each check in `failingChecks`, by the name of the check.
    var failingLines: [String: String]?
    /// The problems that the member has detected on its own node. It is nil if there are none. See
    /// `Node.localProblems`.
    var problems: [Problem]?
    /// The alarms that the member has raised about itself and not yet cleared. It is nil if there are none.
    var raised: [Problem.Key]?
    /// The stop or restart that an operator has requested of the member, as the raw value of a `PlannedWork`.
    /// It is a string because a later release may add cases.
    var plannedWork: String?
    /// How many milliseconds ago the member last knew that the cluster accepted writes. It is nil while a
    /// primary accepts writes.
    var unwrittenMilliseconds: Int64?
    /// Set while no primary accepts writes, if the last writes were those of this member's own primary.
    var lastWrite: LastWriteAccount?
    /// Why the agent would fail at its next start. It is set only while the agent is stopping.
    var startFailure: String?
    /// Whether the member can reach each external service that all members use, such as the backup
    /// repository. The key is the name of the readiness check.
    var sharedServices: [String: Bool]?
    /// The member's replay lag in seconds, as the primary measures it. The Raft leader fills this in.
    public var lagSeconds: Double?
    /// The reason why the member could not become the primary now. It is nil if the member could.
    public var unfit: String?
    public var unfitCode: ReasonCode?
    /// The reason why the member could not be the primary with synchronous replication (`quorum` or
    /// `quorum_strict`), whichever mode is set now. It is nil if the member could.
    public var unfitForQuorum: String?
    /// A message for operators that says what the member is waiting for or what is wrong with it. It is nil
    /// if there is nothing to report.
    public var reason: String?
    public var reasonCode: ReasonCode?
    /// The name of the rule in the agent's decision table that made the latest decision.
    public var rule: String?
    /// Whether the member is cloning its data directory at this moment. Nil means false.
    public var copying: Bool?
    /// Whether the member asks the primary for permission to clone. The member's data is valid, but the
    /// primary has removed WAL that the member needs, or the member wants a clone to regain disk space.
    public var asksToCopy: Bool?
    /// The changed Postgres settings that take effect only after a restart. It is nil if there are none.
    public var pendingRestart: [String]?
    /// The free space on the file system that holds the WAL, in bytes. It is nil if unknown.
    public var walFreeBytes: UInt64?
    /// The usage of the member's fullest disk, in per cent (`DiskUse.percent`). It is nil if unknown.
    public var diskPercent: Int?
    /// The median duration of the latest writes to the WAL disk, in milliseconds. See
    /// `HealthReport.syncMilliseconds`.
    public var syncMilliseconds: Int64?
    /// The member's recent checks of large packets. It is nil while nothing suggests that packets are lost.
    public var paths: [PathCheck]?
    /// Whether the member still keeps the old data directory that a clone has replaced. See
    /// `DiskUse.holdsReplacedData`.
    public var holdsReplacedData: Bool?
    /// The primary's logical replication slots that would be lost if this member were promoted now. It is nil
    /// if no slot would be lost.
    public var unprotectedSlots: [String]?
    /// The revision of the primary's list of replication slots that the member has received, or 0 if it has
    /// received no list.
    public var heardSlots: UInt64?
    /// Whether the member asks for permission to restart its Postgres, either to load its copies of the
    /// primary's logical slots or to release slots that Postgres has synchronized.
    public var asksToLoadSlots: Bool?
    /// Whether WAL replay is held back on this standby, either at an operator's request or because its
    /// settings are lower than the WAL requires.
    public var isReplayHeld: Bool?
    /// Whether an operator has paused WAL replay on the member. See `PostgresReport.isReplayPaused`.
    public var isReplayPaused: Bool?
    /// The relation files in which the member has found damaged pages, either in its own data or in the data
    /// of the member that it tried to clone.
    public var damagedFiles: [String]?
    /// The primary region in the member's local configuration, if it differs from the cluster's primary
    /// region; otherwise nil.
    public var wantedRegion: String?
    /// The fault that the member's Postgres had when it was last the primary. It is nil unless the next
    /// primary may inherit the fault with the data and the clients.
    public var primaryFault: PrimaryFault?
    /// The revision of the security settings (`Security`) that is in force on the member, or 0 if none is.
    public var securityRevision: Int?
    /// Whether the member's Postgres presents an operator's TLS certificate instead of the built-in
    /// certificate. See `PostgresReport.showsOwnCertificate`.
    public var showsOwnCertificate: Bool?
    /// The position up to which the WAL archive is complete, as a primary last reported it.
    public var archivedUpTo: WALPosition?
    /// The member's progress in a major upgrade of Postgres. It is nil unless an upgrade has begun and is
    /// neither finished nor rolled back.
    public var upgrade: StandbyUpgradeProgress?
    /// Whether the readiness checks have recently run against the member's running Postgres.
    public var isProven: Bool?
    /// The faults that the readiness checks have found on the member. It is nil if no check has failed.
    public var notReady: [ReadinessFault]?
    /// The properties of the data that must be equal on all members, such as the WAL segment size. It is nil
    /// on a member without data.
    public var properties: DataProperties?
    /// Whether the member's collations have failed their check, or must be checked again. See
    /// `PostgresReport.areCollationsUnchecked`.
    public var areCollationsUnchecked: Bool?
    public var failedSources: [FailedReplicationSource]?
    /// Whether none of this member's replication connections works. If so, the fault is probably local, and
    /// `failedSources` does not count against the members that it lists.
    public var reachesNoSource: Bool?
    /// Whether this standby asks for permission to restart its Postgres, because a restart would make it pass
    /// the readiness checks.
    public var asksToRestart: Bool?
    /// The hosts in the `standby_source` setting of a data member. It is nil without that setting.
    public var sourceHosts: [SourceConnectionSettings.Host]?
    /// The keys of the settings that the document's migration must leave alone, because this member knows
    /// that an operator chose them. It is nil once the document is migrated, and from release 0.6.
    var chosenSettings: [String]?

    /// Clears the WAL positions and `streaming` if the member's data has a system identifier other than
    /// `system`. Does nothing if `system` is nil.
    mutating func keepPositions(of system: UInt64?) {
        guard let system, system != systemIdentifier else { return }
        position = nil
        replayed = nil
        endInFiles = nil
        archivedUpTo = nil
        streaming = false
    }

    /// The approximate number of bytes that `problems` and `failingLines` add to a message.
    var problemBytes: Int {
        (problems ?? []).reduce(0) { $0 + $1.cause.utf8.count + $1.remedy.utf8.count + 128 }
            + (failingChecks ?? []).reduce(0) { $0 + (failingLines?[$1]?.utf8.count ?? 0) }
    }

    /// The number of bytes of WAL that the member has received and must replay before it can accept writes.
    var unreplayed: UInt64 { (endInFiles ?? position).flatMap { replayed?.behind($0.lsn) } ?? 0 }

    public init(
        dataState: DataState, state: MemberState, role: MemberRole, streaming: Bool, frozenTerm: Term,
        agentVersion: String
    ) {
        self.dataState = dataState
        self.state = state
        self.role = role
        self.streaming = streaming
        self.frozenTerm = frozenTerm
        self.agentVersion = agentVersion
        serving = false
    }
}

/// The state of a member, as the cluster's status shows it.
public enum MemberState: String, Hashable, Codable, CaseIterable, Sendable {
    case starting = "starting"
    case cloning = "cloning"
    case rewinding = "rewinding"
    case joining = "joining"
    case started = "started"
    case fenced = "fenced"
    case stopped = "stopped"
    case failed = "failed"
    case unreachable = "unreachable"
}

public enum MemberRole: String, Hashable, Codable, Sendable {
    case primary = "primary"
    case replica = "replica"
    case witness = "witness"
    /// A member that runs only a proxy. This role appears only in the status output. In its own report a
    /// proxy member uses `witness`.
    case proxy = "proxy"
    case none = "none"

    public var isWithoutData: Bool { self == .witness || self == .proxy }
}
