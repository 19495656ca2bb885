public import Consensus

/// What is known of the local Postgres, taken at one moment by the poller or at the end of an order.
///
/// Everything that decides, answers a check or prints a metric reads this one report.
public struct PostgresReport: Hashable, Codable, Sendable {
    public enum State: String, Hashable, Codable, Sendable {
        /// No data directory, or an empty one.
        case absent
        case stopped
        /// The postmaster runs but takes no sessions yet.
        case starting
        case standby
        case primary
        /// The postmaster runs and does not answer within the poller's timeout.
        case unresponsive
    }

    public enum Gate: String, Hashable, Codable, Sendable {
        /// The walreceiver may connect upstream.
        case open
        /// No walreceiver runs or can connect, so nothing new is received or acknowledged.
        case closed
    }

    public var state: State
    public var takenAt: Instant
    public var systemIdentifier: UInt64?
    /// Nil while neither Postgres nor its control file has been read.
    public var properties: DataProperties?
    /// The check `collations` last failed on this machine, or the libraries have changed since it passed.
    /// This is known before Postgres starts, so a failover can use it while the readiness probe rests.
    public var areCollationsUnchecked = false
    /// Set when the data directory can't be used: another major version, another owner, torn files.
    public var unusable: String?
    /// A rewind of the data directory was interrupted: it must not be started, only replaced.
    public var isTorn = false
    /// The marker that an unfinished bootstrap attempt left in the data directory.
    public var foundingMarker: Term?
    /// Adopted data that the agent has not started yet: its timeline history, oldest first.
    public var adoptedHistory: [TimelineFork] = []
    public var gate: Gate
    /// Where the local WAL ends. Set only while the WAL can't grow: no walreceiver runs and local WAL is
    /// exhausted. After a clean stop it is the end of the shutdown checkpoint. Nil when not known for sure
    /// (protocol: Freeze).
    public var settled: Position?
    /// While a standby's replay behind a closed gate has not shown `settled` yet: no complete record in
    /// pg_wal ends later. Nil when the files do not tell, and in crash recovery, after which the WAL grows.
    public var endInFiles: Position?
    /// Primary: the flush position. Standby: the greater of received and replayed.
    public var position: Position?
    public var replayed: LSN?
    /// Standby with its gate closed: every complete record of the local WAL has been replayed. Anything
    /// beyond is a partial record.
    public var hasReplayedAll = false
    /// A standby that does not stream has WAL left to replay. Postgres connects upstream only after that.
    public var hasBacklog = false
    /// If the WAL ends in a partial record: where that record would end. Its flushed part lies past
    /// `settled`.
    public var begunRecordEnd: LSN?
    /// The standby has replayed all its WAL, and refuses connections until it has received more.
    public var awaitsLog = false
    /// Standby with its gate closed: a session blocks replay, so the end of the WAL stays unknown.
    public var isReplayHeldUp = false
    /// Standby: whether a walreceiver is streaming, from where, and under which application name.
    public var streaming: Bool
    public var streamingFrom: String?
    public var streamingName: String?
    /// Primary: what each standby, by application name, has flushed.
    public var standbys: [StandbyProgress]
    /// Primary: the last checkpoint was written on this timeline (rewinds may start from here).
    public var checkpointTimeline: Timeline?
    public var version: String?
    /// Why this node could not be promoted as it stands; nil when it could.
    public var unpromotable: String?
    /// That reason is only that an operator has paused or delayed replay on purpose.
    public var isKeptBehind = false
    public static let replayPaused = "its replay is paused (resume it with pg_wal_replay_resume())"
    /// An operator has paused replay and not resumed it. That also holds while Postgres is stopped.
    public var isReplayPaused = false
    /// Postgres was started during such a pause, and replays no commit until its next start.
    public var wasStartedPaused = false
    /// The standby is unpromotable because its settings are lower than the WAL requires: replay is paused,
    /// and a promotion would end Postgres. The next start as a standby uses the required values.
    public var isBelowRequirements = false
    /// The postmaster was asked to stop, and may wait for its clients indefinitely.
    public var isStopping = false
    /// Settings that come into force with a restart only; empty when none wait for one.
    public var pendingRestart: [String] = []
    /// The settings for synchronous commits differ from what the agent configured, because they were set
    /// elsewhere, or the TLS files are outdated. Configuring again repairs that.
    public var hasDrifted = false
    /// Postgres' error when it refused or failed the agent's query; nil when it answered.
    public var error: String?
    /// The postmaster is suspended by a signal, until it gets SIGCONT.
    public var isSuspended = false
    /// While Postgres starts: the WAL segment that replay is at, without its timeline. Later ones sort later.
    public var replaySegment: String?
    /// While Postgres starts, in either role: from the beginning of that segment to the end of the WAL.
    public var recoveryLeft: ClosedRange<LSN>?
    /// Set when Postgres runs with the cluster's previous settings, because it did not start with the new.
    public var refusedSettings: RefusedSettings?
    /// Primary: how many members can stream from it, beside the users' own slots; nil when not known.
    public var standbyCapacity: Int?
    /// Primary: changes when a logical slot is created, dropped or advanced; nil while there is none.
    public var slotDigest: String?
    /// Postgres presents an operator's certificate instead of the agents'; nil when that is not known.
    public var showsOwnCertificate: Bool?
    /// Primary: `archive_mode` is on, with a library or a command that does something.
    public var archives = false
    /// Nil while this member has no files of a major upgrade.
    public var upgrade: UpgradeStage?

    public init(state: State, takenAt: Instant) {
        self.state = state
        self.takenAt = takenAt
        gate = .closed
        streaming = false
        standbys = []
    }
}

/// Settings of the cluster that Postgres did not start with.
public struct RefusedSettings: Hashable, Codable, Sendable {
    public var names: [String]
    /// Postgres' own error message.
    public var reason: String

    public init(names: [String], reason: String) {
        self.names = names
        self.reason = reason
    }
}

public struct StandbyProgress: Hashable, Codable, Sendable {
    public var name: String
    public var state: String
    public var flushed: LSN?
    public var replayed: LSN?
    public var lagSeconds: Double?

    public init(name: String, state: String, flushed: LSN?, replayed: LSN?, lagSeconds: Double?) {
        self.name = name
        self.state = state
        self.flushed = flushed
        self.replayed = replayed
        self.lagSeconds = lagSeconds
    }
}
