public import Consensus

/// A member's report of its own state.
public struct MemberReport: Hashable, Codable, Sendable {
    public var dataState: DataState
    public var state: MemberState
    public var role: MemberRole
    public var position: Position?
    public var replayed: LSN?
    /// See `PostgresReport.endInFiles`.
    public var endInFiles: Position?
    /// The expected time to replay the WAL that the member holds; nil while that is unknown.
    public var replayMilliseconds: Int64?
    /// See `Node.isProgressing`.
    public var isProgressing: Bool?
    public var streaming: Bool
    public var frozenTerm: Term
    public var systemIdentifier: UInt64?
    public var version: String?
    public var agentVersion: String
    /// The member does what its role is for: takes writes, streams, or votes.
    public var serving: Bool
    /// Which of `Checks.Name` do not pass; nil when all do.
    public var failingChecks: [String]?
    /// What each of those has found.
    var failingLines: [String: String]?
    /// See `Node.localProblems`; nil when there are none.
    var problems: [Problem]?
    /// The alarms about itself that the member has raised and not ended; nil when there are none.
    var raised: [Problem.Key]?
    /// A `PlannedWork`, as text: a later release may know more.
    var plannedWork: String?
    /// While no primary is open: how long ago this member last saw writes work.
    var unwrittenMilliseconds: Int64?
    /// Whether this member reaches each service that all share, by the name of the check.
    var sharedServices: [String: Bool]?
    /// The replay lag, as the primary measures it. The leader fills this in.
    public var lagSeconds: Double?
    /// Why this member could not lead now; nil when it could.
    public var unfit: String?
    public var unfitCode: ReasonCode?
    /// Why this member could not lead in a quorum mode, whatever the current mode; nil when it could.
    public var unfitForQuorum: String?
    /// What blocks this member, for operators; nil when nothing does.
    public var reason: String?
    public var reasonCode: ReasonCode?
    /// The rule that decided last; nil from an agent that does not say.
    public var rule: String?
    /// A clone is running.
    public var copying: Bool?
    /// The member asks for a turn to clone: its data is good, but the primary has removed the WAL it needs.
    public var asksToCopy: Bool?
    /// Settings that come into force with a restart only; nil when none wait for one.
    public var pendingRestart: [String]?
    /// Free bytes on the file system of the WAL; nil when unknown.
    public var walFreeBytes: UInt64?
    /// `DiskUse.percent` of the member's fullest disk; nil when unknown.
    public var diskPercent: Int?
    /// See `HealthReport.syncMilliseconds`.
    public var syncMilliseconds: Int64?
    /// See `DiskUse.holdsReplacedData`.
    public var holdsReplacedData: Bool?
    /// Logical slots of the primary that would be lost if this member led now; nil when none would.
    public var unprotectedSlots: [String]?
    /// The revision of the primary's slot list that this member has, or 0; nil from an agent of release 0.2.
    public var heardSlots: UInt64?
    /// The member wants to restart its Postgres to load slot copies, or to release synced slots.
    public var asksToLoadSlots: Bool?
    /// WAL replay is paused, on request or because settings are too low.
    public var isReplayHeld: Bool?
    /// See `PostgresReport.isReplayPaused`.
    public var isReplayPaused: Bool?
    /// Relation files in which this member has found damage, here or in a clone's source.
    public var damagedFiles: [String]?
    /// The primary region that is set on this machine, where the cluster has another.
    public var wantedRegion: String?
    /// The member's fault when it was last primary; nil unless a successor may inherit that fault.
    public var primaryFault: PrimaryFault?
    /// The revision of `Security` that is in force there, or 0; nil from an agent of release 0.2.
    public var securityRevision: Int?
    /// See `PostgresReport.showsOwnCertificate`.
    public var showsOwnCertificate: Bool?
    /// How far the archive is complete, by the last word of a primary.
    public var archivedUpTo: Position?
    /// Nil unless a major upgrade is undecided.
    public var upgrade: UpgradeProgress?
    /// Whether the running Postgres has been tried lately; nil from an agent before release 0.4.
    public var isProven: Bool?
    /// Why the member is not ready; nil when no proof has failed.
    public var notReady: [ReadinessFault]?
    /// What must be equal on all members; nil without data, and from an agent before release 0.6.
    public var properties: DataProperties?
    /// See `PostgresReport.areCollationsUnchecked`.
    public var areCollationsUnchecked: Bool?
    public var failedSources: [FailedSource]?
    /// No replication connection of this member works, so `failedSources` says nothing of those members.
    public var reachesNoSource: Bool?
    /// The standby wants a turn to restart its Postgres, which would make it ready.
    public var asksToRestart: Bool?
    /// The hosts in a data member's `standby_source`. Without that setting it is nil, or empty while the
    /// leader has yet to record the former source.
    public var sourceHosts: [SourceLogin.Host]?

    /// Drops the positions unless they belong to this system identifier. Nil keeps them.
    mutating func keepPositions(of system: UInt64?) {
        guard let system, system != systemIdentifier else { return }
        (position, replayed, endInFiles, archivedUpTo, streaming) = (nil, nil, nil, nil, false)
    }

    /// About the size of `problems` and `failingLines` in a message.
    var problemBytes: Int {
        (problems ?? []).reduce(0) { $0 + $1.cause.utf8.count + $1.remedy.utf8.count + 128 }
            + (failingChecks ?? []).reduce(0) { $0 + (failingLines?[$1]?.utf8.count ?? 0) }
    }

    /// Bytes of WAL that the member has received and must replay before it can take writes.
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
    /// In a status only. A proxy member reports itself as a witness, which release 0.3 can read.
    case proxy = "proxy"
    case none = "none"

    public var isWithoutData: Bool { self == .witness || self == .proxy }
}
