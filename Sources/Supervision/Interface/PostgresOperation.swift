public import Consensus

/// An order: one complete operation on the local Postgres. The agent makes all decisions before it issues the
/// order.
///
/// An order either succeeds or fails with a reason, and issuing the same order twice is harmless. The
/// parameters are boxed (`indirect`), so that code which only checks which order is running does not copy
/// them.
///
/// The *gate* is a file that a standby's walreceiver needs in order to connect. While the gate is closed, the
/// standby receives no WAL. The *guard* is the parent process of Postgres, which lets a primary run only
/// while the agent has *armed* it with a lease.
public indirect enum PostgresOperation: Hashable, Codable, Sendable {
    /// Creates the cluster's first database by running initdb with checksums, and leaves a marker in the data
    /// directory that identifies this bootstrap attempt.
    case initialize(attempt: Term, Credentials)
    /// Starts Postgres as a standby that receives no WAL. Before the start, the walreceiver is blocked (the
    /// gate is closed), standby.signal is created, `synchronous_standby_names` gets a placeholder, and
    /// history files newer than the followed timeline are removed. The order ends when the postmaster has
    /// been started.
    case startStandby(ManagedConfiguration)
    /// Starts Postgres as the primary. The guard process must already hold a lease that allows a primary. The
    /// result is `impossible` if the cluster has standbys, and crash recovery would end early at a damaged
    /// record.
    case startPrimary(ManagedConfiguration)
    /// Performs a fast shutdown through the guard process, which kills Postgres after `bound`. The order ends
    /// when the guard has confirmed that no Postgres process is left.
    ///
    /// - `draining` is how long open sessions may finish their work before the shutdown.
    /// - `leavingBehind` lists the application names of standbys that the shutdown does not wait for. These
    ///   standbys may miss the end of the WAL.
    /// - `flushingTo` names a standby that must first receive all commits, because the shutdown will be cut
    ///   short.
    /// - `isPatient` makes `bound` count from the last progress of the shutdown checkpoint.
    case stop(
        bound: Duration, draining: Duration = .zero, leavingBehind: [String] = [],
        flushingTo: FinalFlush? = nil,
        isPatient: Bool = false)
    /// Stops the standby from receiving WAL: closes the gate, terminates the walreceiver, and waits until the
    /// final end of the local WAL is known.
    case freeze
    /// Lets the standby stream from the given server, by opening the gate. A standby that streams from
    /// another server switches without a restart.
    case follow(Upstream)
    /// Restarts a standby whose gate is closed, so that Postgres forgets what it has received and which
    /// timeline it aims at. The history files after `timeline` are set aside, and so is unreplayed WAL beyond
    /// `forksToCut`.
    case rereadWAL(timeline: Timeline, forksToCut: [WALPosition] = [])
    /// Compares the content of the local WAL with the upstream server's WAL, to find out how much of it they
    /// share. The order changes nothing.
    case compareWAL(WALComparisonPlan)
    /// Promotes the standby to exactly the timeline in the plan. The guard process must hold a lease that
    /// allows a primary, and the walreceiver must be blocked (the gate is closed).
    case promote(PromotionPlan)
    /// Replaces the data directory with a base backup of the source server. The old directory is kept until
    /// the new data is valid.
    case clone(ClonePlan)
    /// Rewinds a diverged data directory to the cluster's timeline history, and copies only what differs from
    /// the source server. Postgres must be stopped. The result `failed` means that nothing was changed, and
    /// `impossible` means that the data is unusable.
    case rewind(RewindPlan)
    /// Copies the next WAL segments from the backup repository into pg_wal. The walreceiver must be blocked
    /// (the gate is closed).
    case fetchWAL(WALFetchPlan)
    /// Makes the roles, replication slots, pg_hba rules and settings of a running Postgres match the given
    /// configuration. On a primary the result is `secured`, which means that no session and no walsender
    /// still uses an older set of synchronous standbys (protocol: Durability).
    case configure(ManagedConfiguration)
    /// Advances the physical replication slots that are kept for the other members, and recreates slots that
    /// have lost their WAL. The order also maintains the local copies of the primary's logical slots. Its
    /// outcome lists the existing slots.
    case tendSlots(SlotMaintenancePlan)
    /// Fetches copies of the primary's logical replication slots and stores them on this standby. Postgres
    /// loads the copies at its next start.
    case fetchSlots(SlotFetchPlan)
    /// Runs a checkpoint. `successor` is the application name of the next primary in a switchover. If it is
    /// set, the order repeats the checkpoint as `CheckpointRepeatPolicy` decides, and switches to a new WAL
    /// segment. Meanwhile the server `warming` prewarms its cache with the pages that are in the local shared
    /// buffers.
    case checkpoint(successor: String? = nil, warming: Upstream? = nil)
    /// Performs one step of moving client sessions off the primary before a planned stop
    /// (`ClientSessionHandover`).
    case clients(ClientDrainStep)
    /// Archives the WAL that former primaries left unarchived, and determines up to which position the
    /// archive is complete. The order runs on the primary.
    case archive(ArchivePlan)
    /// Frees the disk space that the agent can spare, and determines what uses the remaining space.
    case makeRoom(DiskCleanupPlan)
    /// Queries the state of the Postgres servers at another site. On the Raft leader of a standby cluster,
    /// the order also maintains the cluster's replication slot at that site.
    case surveySource(SourceProbeRequest)
    /// Performs one step of a major upgrade of Postgres.
    case upgrade(UpgradeStepPlan)
}

/// The connection parameters of a Postgres server from which a member streams WAL or copies data.
public struct Upstream: Hashable, Codable, Sendable {
    /// The TLS parameters for a connection to the upstream server.
    public struct TLS: Hashable, Codable, Sendable {
        public var keys: ClusterKeys
        /// Whether the upstream server presents an operator's certificate, which the agents' built-in
        /// certificate authority cannot verify.
        public var isOwnCertificate: Bool
    }

    public var member: MemberID
    public var address: String
    public var port: Int
    /// The `application_name` of the walreceiver: either `ClusterDocument.synchronousName(of:)` or
    /// `Member.joiningApplicationName`.
    public var applicationName: String
    public var slot: String
    public var role: String
    public var password: String
    /// The newest timeline of the history that the standby follows. History files of later timelines are
    /// removed before streaming begins.
    public var timeline: Timeline
    /// Earlier passwords of `role`, which are tried if the server refuses `password`. The server may be a
    /// standby that has not yet replayed the latest password change.
    public var formerPasswords: [String] = []
    /// The TLS parameters. It is nil while the members do not use the agents' certificates for replication.
    public var tls: TLS?
    /// Whether `role` belongs to the external source of a standby cluster, and not to this cluster. Such a
    /// role may have no privilege other than replication.
    public var usesSourceRole = false
    /// The libpq connection parameters that replace the usual parameters for a member. It is nil unless the
    /// upstream server is the external source of a standby cluster.
    public var foreignParameters: [String: String]?
}

public struct PromotionPlan: Hashable, Codable, Sendable {
    public var timeline: Timeline
    /// The timeline IDs below `timeline` that Postgres must not choose. A placeholder history file is written
    /// for each of them.
    public var skip: [Timeline]
    /// The logical replication slots of the last primary. The promotion makes the local copies of the slots
    /// match this list. It is nil if the list is unknown.
    public var slots: PrimarySlotList?
}

public struct ClonePlan: Hashable, Codable, Sendable {

    /// The member whose data directory is replaced.
    public var member: MemberID
    public var source: Upstream
    public var systemIdentifier: UInt64
    public var configuration: ManagedConfiguration
    /// The range of diverged WAL in the old data directory, which the clone must save. It is nil if no WAL
    /// has diverged.
    public var divergence: WALDivergence?
    /// Whether Postgres wrote to the old data directory outside the agent's control, starting at an unknown
    /// WAL position.
    public var isStray = false
    /// The Postgres binaries that the cluster uses after a major upgrade. A member that still uses other
    /// binaries switches to these before the clone.
    public var programs: PostgresPrograms?
    /// The backup to restore instead of copying the files of `source`. It is nil if the clone copies from
    /// `source`.
    public var backup: CloneBackup?
    /// The reason why `backup` is nil. It is set if the operator expects the clone to use a backup.
    public var whyNoBackup: String?
    /// Whether `source` has damaged pages and no better source exists. The clone then copies the damaged
    /// pages unchanged.
    public var isSourceDamaged = false
}

public struct RewindPlan: Hashable, Codable, Sendable {
    /// The member whose data directory is rewound.
    public var member: MemberID
    /// The primary to rewind against. Its last checkpoint must be on `source.timeline`.
    public var source: Upstream
    /// Other members from which the rewind can fetch WAL from before the fork, if neither this member nor
    /// `source` still has that WAL.
    public var siblings: [Upstream]
    /// The backup repositories from which the rewind fetches WAL that no member has.
    public var repositories: [BackupPolicy] = []
    public var systemIdentifier: UInt64
    /// The fork and the end of the diverged WAL, according to the cluster's recorded timeline history. What
    /// Postgres' own tools find must agree with this value.
    public var divergence: WALDivergence
}

/// The part of the Postgres configuration that the agent manages. It is derived from the committed cluster
/// document (the replicated cluster state).
public struct ManagedConfiguration: Hashable, Codable, Sendable {
    /// The value that the agent gives to `synchronous_standby_names`.
    public enum SynchronousStandbys: Hashable, Codable, Sendable {
        /// Commits are acknowledged without waiting for a standby.
        case none
        /// Commits wait for a name that no standby has. If somebody promotes this server outside the agent's
        /// control, it therefore cannot acknowledge any commit.
        case placeholder
        /// A commit is acknowledged once the given number of standbys have flushed it. The list holds the
        /// application names of the eligible standbys, sorted.
        case any(Int, [String])
    }

    public var synchronousStandbys: SynchronousStandbys
    /// Whether this server is a primary in a synchronous (quorum) mode. An acknowledged commit must then be
    /// flushed to disk, even while commits wait for no standby.
    public var isQuorum = false
    /// The members' addresses, from which replication connections are allowed.
    public var memberAddresses: [String]
    /// The names of the members whose certificates are accepted for replication connections, sorted.
    public var memberNames: [String] = []
    /// On a primary, the `Member.copyName` of each member. A stream of an earlier incarnation is ended.
    public var copyNames: [String] = []
    /// The member addresses from which Postgres rejects all clients. A proxy at such an address may not yet
    /// connect from the alias addresses that the access rules need to identify a client's network.
    public var unaliasedAddresses: [String] = []
    /// The address of each witness and each proxy member, keyed by the member's name.
    public var membersWithoutData: [String: String] = [:]
    /// The names of the physical replication slots to keep. Any other slot that the agent created is dropped.
    public var slots: [String]
    public var credentials: Credentials
    public var lease: Duration
    public var isPrimary: Bool
    /// The newest timeline in `history`. It is nil while unknown.
    public var timeline: Timeline?
    /// The timelines of the cluster's history. When Postgres starts, it may follow these timelines, and
    /// others only if it already has WAL of them. It is nil while the history is unknown.
    public var history: [Timeline]?
    /// The timelines that the cluster has given up. Postgres does not enter them when it starts.
    public var abandonedTimelines: [Timeline] = []
    /// Whether the agent last left the data directory as a standby's. If standby.signal is then missing,
    /// somebody else has run Postgres on the data, and the start fails with the result `impossible`.
    public var isKnownStandby = false
    /// The Postgres settings that the cluster applies on all members, sorted by name.
    public var settings: [PostgresSetting] = []
    public var clusterID = ""
    public var security: SecurityConfiguration?
    public var backup: BackupPolicy?
    public var secondBackup: BackupPolicy?
    public var isTuned = false
    public var hasPeerOperator = false
    /// Whether the data is a copy of a standby cluster's external source. Such data contains none of this
    /// cluster's own roles.
    public var isBorrowing = false
    public var keepsOperatorPassword = false
    /// The role with which this cluster replicated from its source before the cluster was promoted. The first
    /// primary after that promotion allows this role to run pg_rewind.
    public var formerSourceRole: String?
    /// Whether applications' transactions are made read-only, because a disk is nearly full.
    public var isReadOnly = false
    /// Whether this member keeps as little WAL as possible, because its disk is filling up.
    public var savesSpace = false
    /// The setting `disk_read_only_at`; nil if it is off.
    public var diskLimit: Int?
    /// The value of `recovery_min_apply_delay`. If it is nil, the agent leaves that setting to the operator.
    public var replayDelay: Duration?
    /// The points at which the cluster's history branched off each former timeline, for a delayed standby.
    /// Before Postgres starts, WAL beyond these points that is not replayed yet is set aside.
    public var forksToCut: [WALPosition] = []
    /// For the start of a primary: how far the agent has seen its WAL reach. Crash recovery must get that
    /// far.
    public var knownWALEnd: LSN?
}

/// The result of a `PostgresOperation`. It always includes a new report of the state of Postgres, even if the
/// order failed.
public struct PostgresOutcome: Hashable, Codable, Sendable {
    public enum Result: Hashable, Codable, Sendable {
        case done
        /// The promotion has succeeded, with this last line in the history file that Postgres wrote.
        case promoted(TimelineFork)
        /// The primary's new configuration is in force in every session and every walsender. Every commit
        /// that was acknowledged under an older configuration lies before the given LSN.
        case secured(at: LSN)
        case failed(String)
        /// The order cannot succeed, now or later, so the agent must not retry it.
        case impossible(String)

        /// The reason why the order failed. It is nil if the order succeeded.
        public var failure: String? {
            switch self {
            case .done, .promoted, .secured: nil
            case .failed(let reason), .impossible(let reason): reason
            }
        }
    }

    public var result: Result
    public var report: PostgresReport
    /// The replication slots that exist. It is set by the order `tendSlots`, and by the stop of a primary.
    public var slots: SlotReport?
    /// How long the order `stop` waited for open sessions to finish.
    public var drainTime = Duration.zero
    /// The duration of the shortest checkpoint (`CheckpointRepeatPolicy.shortest`). It is set by a
    /// `checkpoint` order that has a successor.
    public var checkpointTime: Duration?
    /// The number of client sessions that were idle during the whole of a `checkpoint` order.
    public var idleSessions = 0
    /// The numbers of free connection slots, as the order `clients(.count)` found them.
    public var freeSlots: [FreeConnectionSlots] = []
    /// The state of the WAL archive. It is set only by the order `archive`.
    public var archive: ArchiveOutcome?
    /// The state of the servers at the other site. It is set only by the order `surveySource`.
    public var source: SourceClusterStatus?
    /// How the local WAL compares with the upstream server's WAL. It is set only by the order `compareWAL`.
    public var comparison: WALComparison?

    /// Whether the order `tendSlots` found that Postgres had removed WAL that was being retained for the
    /// archive.
    public var hasLostHold = false
    /// A human-readable summary of what uses the disk space and what is growing. It is set only by the order
    /// `makeRoom`.
    public var diskSurvey: DiskSurvey?
    /// Whether a clone of the source server would fit on the disk in place of the current data. It is set
    /// only by a `makeRoom` order that names a source.
    public var fitsClone: Bool?
    /// Some of the source server's files that have damaged pages. It is set only if a `clone` order failed
    /// because of such pages.
    public var damagedFiles: [String]?

    public init(result: Result, report: PostgresReport, slots: SlotReport? = nil) {
        self.result = result
        self.report = report
        self.slots = slots
    }
}

/// The wait for the standby that will be promoted, before a shutdown that will be cut short.
public struct FinalFlush: Hashable, Codable, Sendable {
    /// The `application_name` of the standby.
    public var standby: String
    /// Whether acknowledged commits may exist only on the primary. If the standby does not confirm them, the
    /// order then ends as `impossible` and leaves Postgres running. Otherwise the shutdown only gets more
    /// time.
    public var isRequired: Bool

    public init(to standby: String, isRequired: Bool) {
        (self.standby, self.isRequired) = (standby, isRequired)
    }
}
