public import Consensus

/// One complete operation on the local Postgres. All deciding is done before the order is given.
///
/// An order either succeeds or fails with a reason; giving the same one twice is harmless. The plans are
/// boxed (`indirect`), so that a step that only asks which order is running copies no plan.
public indirect enum PostgresOrder: Hashable, Codable, Sendable {
    /// Make the cluster's first database (initdb with checksums) and leave the marker of the attempt in it.
    case initialize(attempt: Term, Credentials)
    /// Start as a standby that receives nothing: gate closed, standby.signal, placeholder synchronous name,
    /// history files newer than the followed lineage removed. Ends when the postmaster is started.
    case startStandby(ManagedConfiguration)
    /// Start as primary. The guard must be armed.
    case startPrimary(ManagedConfiguration)
    /// Fast stop through the guard, which kills Postgres after `bound`. Ends with proof of death. Before the
    /// stop, open sessions may finish their work for as long as `draining` says. Standbys with an application
    /// name in `leavingBehind` are not waited for, and may lack the end of the WAL. A patient stop counts
    /// `bound` only from the last progress of the shutdown checkpoint. Where that will be cut short, the
    /// standby `flushingTo` first gets all commits.
    case stop(
        bound: Duration, draining: Duration = .zero, leavingBehind: [String] = [], flushingTo: String? = nil,
        isPatient: Bool = false)
    /// Close the gate, end the walreceiver, and wait until the position is settled.
    case freeze
    /// Open the gate towards this upstream (also from another one, without a restart).
    case follow(Upstream)
    /// Find out by their content how much of the local WAL the upstream has. Nothing is changed.
    case compareWAL(WALComparisonPlan)
    /// Promote on exactly this timeline. The guard must be armed, the gate closed.
    case promote(PromotionPlan)
    /// Replace the data directory by a base backup of the source. The old directory is kept beside the new
    /// one until that is valid.
    case clone(ClonePlan)
    /// Rewind a diverged data directory onto the history, copying only what differs from the source. Postgres
    /// must be stopped. `failed` means that nothing changed; `impossible`, that the data is unusable.
    case rewind(RewindPlan)
    /// Put the next segments from the backup repository into pg_wal. The gate must be closed.
    case fetchWAL(WALFetchPlan)
    /// Bring roles, slots, pg_hba and settings of a running Postgres in line. On a primary the result is
    /// `secured`: no session and no walsender uses an older synchronous set any more (protocol: Durability).
    case configure(ManagedConfiguration)
    /// Advance the physical slots kept for the other members, and recreate those that lost their WAL.
    /// Maintain the copies of the primary's logical slots too. The outcome lists the existing slots.
    case tendSlots(SlotCare)
    /// Stage copies of the primary's logical slots. The next start of this standby's Postgres loads them.
    case fetchSlots(SlotFetchPlan)
    /// Run a checkpoint. With `successor`, the next primary's application name, repeat it as
    /// `CheckpointRounds` says and switch to a new WAL segment. The Postgres at `warming` reads meanwhile
    /// what is in this one's shared buffers.
    case checkpoint(successor: String? = nil, warming: Upstream? = nil)
    /// On the primary: one step of a `SessionMove`.
    case clients(ClientStep)
    /// On the primary: archive what former primaries have left, and find how far the archive is complete.
    case archive(ArchivePlan)
    /// Free the disk space that the agent can do without, and find what takes the rest.
    case makeRoom(RoomPlan)
    /// Ask the hosts of another site. The leader of a standby cluster also maintains its slot there.
    case surveySource(SourceSurvey)
    /// One step of a major upgrade.
    case upgrade(UpgradePlan)
}

/// Where a standby streams from.
public struct Upstream: Hashable, Codable, Sendable {
    public struct TLS: Hashable, Codable, Sendable {
        public var keys: ClusterKeys
        /// The source presents an operator's certificate, which the agents' authority cannot verify.
        public var isOwnCertificate: Bool
    }

    public var member: MemberID
    public var address: String
    public var port: Int
    /// The walreceiver's application_name (`Member.synchronousName` or `.joiningName`).
    public var applicationName: String
    public var slot: String
    public var role: String
    public var password: String
    /// The newest timeline of the history being followed: history files past it are removed first.
    public var timeline: Timeline
    /// To be tried when the source refuses `password`: it may not have replayed the newest one.
    public var formerPasswords: [String] = []
    /// Nil while the members do not replicate with the agents' certificates.
    public var tls: TLS?
    /// The role is that of a standby cluster's source. It may only be able to replicate.
    public var isBorrowed = false
    /// Set for that source itself: libpq's keywords, in place of those for a member.
    public var foreignParameters: [String: String]?
}

public struct PromotionPlan: Hashable, Codable, Sendable {
    public var timeline: Timeline
    /// Lower timeline IDs that must not be used. A placeholder history file is written for each.
    public var skip: [Timeline]
    /// The last primary's logical slots, which the local slot copies are made to match; nil when unknown.
    public var slots: SlotList?
}

public struct ClonePlan: Hashable, Codable, Sendable {

    /// The member whose data directory is replaced.
    public var member: MemberID
    public var source: Upstream
    public var systemIdentifier: UInt64
    public var configuration: ManagedConfiguration
    /// The WAL that the old directory holds past the fork, which is to be kept; nil when there is none.
    public var divergence: Divergence?
    /// The old directory was written to outside the agent's control, from an unknown position on.
    public var isStray = false
    /// After a major upgrade: the programs to change to first, if this member has others.
    public var programs: PostgresPrograms?
    /// The backup to take in place of the source's files.
    public var backup: CloneBackup?
    /// Why there is none, for an operator who expects one.
    public var whyNoBackup: String?
    /// The source has damaged pages, and there is no better one. They are copied as they are.
    public var isSourceDamaged = false
}

public struct RewindPlan: Hashable, Codable, Sendable {
    /// The member whose data directory is rewound.
    public var member: MemberID
    /// The primary; its last checkpoint must be on `source.timeline`.
    public var source: Upstream
    /// Other members that may have WAL from before the fork that both this member and the source lack.
    public var siblings: [Upstream]
    /// Are asked for WAL that no member has.
    public var repositories: [BackupPolicy] = []
    public var systemIdentifier: UInt64
    /// The divergence according to the document. What Postgres' own tools find must agree.
    public var divergence: Divergence
}

/// What the agent manages in Postgres, derived from the committed document.
public struct ManagedConfiguration: Hashable, Codable, Sendable {
    public enum SynchronousStandbys: Hashable, Codable, Sendable {
        /// Acknowledge without a standby.
        case none
        /// A name that no standby has, so that a rogue promotion can acknowledge nothing.
        case placeholder
        /// Acknowledge once this many of the standbys with these application names (sorted) have flushed.
        case any(Int, [String])
    }

    public var synchronousStandbys: SynchronousStandbys
    /// On a primary: an acknowledged commit must be durable, even while no standby is waited for.
    public var isQuorum = false
    /// The members' addresses, from which replication connections are allowed.
    public var memberAddresses: [String]
    /// The members whose certificates are accepted for replication, sorted.
    public var memberNames: [String] = []
    /// No client may log in from these: a proxy there may not use the aliases that the rules need.
    public var unaliasedAddresses: [String] = []
    /// The addresses of the witnesses and proxy members, by their names.
    public var membersWithoutData: [String: String] = [:]
    /// Physical slots to keep. The agent's other slots are dropped.
    public var slots: [String]
    public var credentials: Credentials
    public var lease: Duration
    public var isPrimary: Bool
    /// The newest timeline that a start may follow; nil while unknown.
    public var timeline: Timeline?
    /// The timelines of the history, which are the only ones that a start may follow; nil while unknown.
    public var history: [Timeline]?
    /// The agent last left the data as a standby's. If standby.signal is missing, something else has run on
    /// the data since, and the start is `impossible`.
    public var isKnownStandby = false
    /// What the cluster sets on all members, sorted by name.
    public var settings: [PostgresSetting] = []
    public var clusterID = ""
    public var security: Security?
    public var backup: BackupPolicy?
    public var secondBackup: BackupPolicy?
    public var isTuned = false
    public var hasPeerOperator = false
    /// The data is a source's, and has none of the cluster's roles.
    public var isBorrowing = false
    public var keepsOperatorPassword = false
    /// The first primary after a promotion lets this role run pg_rewind.
    public var formerSourceRole: String?
    /// Applications' transactions are read-only, because a disk is nearly full.
    public var isReadOnly = false
    /// This member keeps as little WAL as it can.
    public var savesSpace = false
    /// Nil leaves `recovery_min_apply_delay` to the operator.
    public var replayDelay: Duration?
    /// A start sets aside the WAL past these forks that is not replayed yet.
    public var forksToCut: [Position] = []
}

/// How an order ended; every ending brings a fresh report.
public struct PostgresOutcome: Hashable, Codable, Sendable {
    public enum Result: Hashable, Codable, Sendable {
        case done
        case promoted(timeline: Timeline, switchLSN: LSN)
        /// The configuration of a primary is in force in every session and walsender. Every commit that was
        /// acknowledged under an older configuration lies before this LSN.
        case secured(at: LSN)
        case failed(String)
        /// The order can't succeed, now or later, so retrying is of no use.
        case impossible(String)

        /// Why the order did not succeed; nil when it did.
        public var failure: String? {
            switch self {
            case .done, .promoted, .secured: nil
            case .failed(let reason), .impossible(let reason): reason
            }
        }
    }

    public var result: Result
    public var report: PostgresReport
    /// The existing slots, after `tendSlots` and after the stop of a primary.
    public var slots: SlotReport?
    /// After `stop`: how long sessions were drained.
    public var drainTime = Duration.zero
    /// After a `checkpoint` with a successor: `CheckpointRounds.shortest`.
    public var checkpointTime: Duration?
    /// After a `checkpoint`: how many client sessions were idle throughout.
    public var idleSessions = 0
    /// After `clients(.count)`.
    public var freeSlots: [FreeSlots] = []
    /// After `archive`.
    public var archive: ArchiveOutcome?
    /// After `surveySource`.
    public var source: SourceView?
    /// After `compareWAL`.
    public var comparison: WALComparison?
    /// After `tendSlots`: Postgres had given up WAL that was held for the archive.
    public var hasLostHold = false
    /// After `makeRoom`: what takes the disk space and what grows, for people.
    public var diskSurvey: String?
    /// After `makeRoom` with a source: a clone of it would have room in the place of the data.
    public var fitsClone: Bool?
    /// After a `clone` that failed for damaged pages of its source: some of their files.
    public var damagedFiles: [String]?

    public init(result: Result, report: PostgresReport, slots: SlotReport? = nil) {
        self.result = result
        self.report = report
        self.slots = slots
    }
}
