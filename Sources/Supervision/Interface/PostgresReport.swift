public import Consensus

/// A snapshot of the state of the local Postgres. The agent takes a snapshot at each poll, and at the end of
/// each operation on Postgres.
///
/// All decisions, health checks and metrics read this same report.
public struct PostgresReport: Hashable, Codable, Sendable {
    public enum State: String, Hashable, Codable, Sendable {
        /// The data directory is missing or empty.
        case absent
        case stopped
        /// The postmaster is running, but does not accept connections yet.
        case starting
        case standby
        case primary
        /// The postmaster is running, but does not answer within the timeout of the poll.
        case unresponsive
    }

    /// The state of the gate, a file that a standby's walreceiver needs in order to connect. The agent closes
    /// the gate to stop the standby from receiving WAL.
    public enum Gate: String, Hashable, Codable, Sendable {
        /// The walreceiver may connect to its upstream server.
        case open
        /// No walreceiver is running or can connect, so the standby receives and acknowledges no new WAL.
        case closed
    }

    public var state: State
    public var takenAt: Instant
    public var systemIdentifier: UInt64?
    /// The properties of the data that must be equal on all members, such as the WAL segment size. It is nil
    /// until the agent has queried Postgres or read its control file.
    public var properties: DataProperties?
    /// Whether the readiness check `collations` failed when it last ran on this machine, or the collation
    /// libraries have changed since it passed. The value is known before Postgres starts, so a failover can
    /// use it while the readiness probe is paused.
    public var areCollationsUnchecked = false
    /// The reason why the data directory cannot be used, such as a different major version, a different owner
    /// or partly written files. It is nil if the directory is usable.
    public var unusable: String?
    /// Whether a rewind of the data directory was interrupted. Postgres must not start on such a directory,
    /// which can only be replaced.
    public var isTorn = false
    /// The Raft term of an unfinished bootstrap attempt, read from the marker that the attempt left in the
    /// data directory. It is nil if there is no marker.
    public var foundingMarker: Term?
    /// The timeline history of an existing data directory that the cluster adopts, oldest first. It is empty
    /// once the agent has started Postgres on that directory.
    public var adoptedHistory: [TimelineFork] = []
    public var gate: Gate
    /// The final end of the local WAL. It is set only while the WAL cannot grow, because no walreceiver is
    /// running and all local WAL has been replayed. After a clean shutdown it is the end of the shutdown
    /// checkpoint. It is nil whenever the end is not certain (protocol: Freeze).
    public var finalWALPosition: WALPosition?
    /// The latest timeline switches that lead to a standby's `finalWALPosition`, oldest first. It is nil
    /// while that position is not known, and if its timeline has no history file.
    public var forks: [TimelineFork]?
    /// An upper bound for the end of the WAL: no complete record in pg_wal ends later. It is set on a standby
    /// that receives no WAL, until replay has reached the end and `finalWALPosition` is known. It is nil if
    /// the files give no answer, and during crash recovery, after which the WAL grows.
    public var endInFiles: WALPosition?
    /// The current WAL position. On a primary it is the flush position. On a standby it is the greater of the
    /// received and the replayed position.
    public var position: WALPosition?
    public var replayed: LSN?
    /// Whether a standby whose walreceiver is blocked has replayed every complete record of its local WAL.
    /// Any WAL beyond that point is an incomplete record.
    public var hasReplayedAll = false
    /// Whether a standby that is not streaming still has local WAL to replay. Postgres connects to its
    /// upstream server only after it has replayed that WAL.
    public var hasBacklog = false
    /// Set if replay can't get past a record, although the standby holds later WAL. While the gate is closed,
    /// `position` and `finalWALPosition` are then where replay ends.
    public var unreplayable: UnreplayableWAL?
    /// The timelines after that of `finalWALPosition` whose history files the standby has, oldest first.
    /// Postgres aims at the newest of them until its next start, and follows or is promoted on no other
    /// history.
    public var timelinesAhead: [Timeline] = []
    /// The LSN of the oldest record in pg_wal, if that record has no predecessor. initdb and pg_resetwal
    /// write such a record. It is set only while Postgres is stopped or its gate is closed.
    public var walOrigin: LSN?
    /// The LSN at which the last record would end, if the WAL ends with an incomplete record; otherwise nil.
    /// The flushed part of that record lies beyond `finalWALPosition`.
    public var begunRecordEnd: LSN?
    /// Whether the standby has replayed all its WAL, and refuses connections until it has received more.
    public var awaitsLog = false
    /// Whether a client session blocks replay on a standby whose walreceiver is blocked. The end of the WAL
    /// stays unknown as long as replay cannot continue.
    public var isReplayHeldUp = false
    /// Whether the standby's walreceiver is streaming. `streamingFrom` and `streamingName` give its upstream
    /// server and its application name.
    public var streaming: Bool
    public var streamingFrom: String?
    public var streamingName: String?
    /// The replication progress of each standby that is connected to this primary, identified by its
    /// application name.
    public var standbys: [StandbyProgress]
    /// The replication slots of this primary whose names begin like that of a standby cluster's slot. It is
    /// nil if there is none.
    public var clusterSlots: [String]?
    /// The timeline of the primary's last checkpoint. Other members can be rewound against the primary once
    /// this is the primary's current timeline.
    public var checkpointTimeline: Timeline?
    public var version: String?
    /// The reason why this node could not be promoted in its current state. It is nil if the node could be
    /// promoted.
    public var unpromotable: String?
    /// Whether the only reason for `unpromotable` is that an operator has deliberately paused or delayed
    /// replay.
    public var isKeptBehind = false
    public static let replayPaused = "its replay is paused (resume it with pg_wal_replay_resume())"
    /// Whether an operator has paused WAL replay and not resumed it. The value stays true while Postgres is
    /// stopped.
    public var isReplayPaused = false
    /// Whether Postgres was started while an operator had paused replay. If so, Postgres replays no commit
    /// until its next start.
    public var wasStartedPaused = false
    /// Whether the standby cannot be promoted because its settings, such as `max_connections`, are lower than
    /// the WAL requires. Postgres has then paused replay, and would shut down if promoted. The next start as
    /// a standby uses the required values.
    public var isBelowRequirements = false
    /// Whether the postmaster has been asked to shut down. It may wait for its clients indefinitely.
    public var isStopping = false
    /// The changed settings that take effect only after a restart of Postgres. It is empty if there are none.
    public var pendingRestart: [String] = []
    /// Whether Postgres has drifted from the agent's configuration: the settings for synchronous commit were
    /// overridden elsewhere, or the TLS files are outdated. The agent repairs the drift by configuring
    /// Postgres again.
    public var hasDrifted = false
    /// The error with which Postgres refused or failed the agent's status query. It is nil if Postgres
    /// answered.
    public var error: String?
    /// Whether the postmaster is suspended by a signal. It stays suspended until it receives SIGCONT.
    public var isSuspended = false
    /// The name of the WAL segment that Postgres is replaying while it starts, without the timeline part. The
    /// names of later segments sort later.
    public var replaySegment: String?
    /// The WAL that Postgres still has to replay while it starts, as primary or as standby. The range runs
    /// from the beginning of `replaySegment` to the end of the WAL.
    public var recoveryLeft: ClosedRange<LSN>?
    /// The new cluster-wide settings with which Postgres failed to start. It is nil unless Postgres runs with
    /// the previous settings for that reason.
    public var refusedSettings: RefusedSettings?
    /// How many members can stream from this primary, in addition to the users' own replication slots. It is
    /// nil if unknown.
    public var standbyCapacity: Int?
    /// A digest of the primary's logical replication slots, which changes when a slot is created, dropped or
    /// advanced. It is nil while there is no logical slot.
    public var slotDigest: String?
    /// Whether Postgres presents an operator's TLS certificate instead of the certificate that the agents
    /// issue. It is nil if unknown.
    public var showsOwnCertificate: Bool?
    /// Whether this server archives WAL when it is the primary: `archive_mode` is on, and the archive library
    /// or command is not a no-op.
    public var archives = false
    /// How far a major upgrade has progressed in this member's files. It is nil while the member has no files
    /// of an upgrade.
    public var upgrade: UpgradeFileState?

    public init(state: State, takenAt: Instant) {
        self.state = state
        self.takenAt = takenAt
        gate = .closed
        streaming = false
        standbys = []
    }
}

extension PostgresReport {
    /// Whether the end of the WAL is known, but replay has not yet shown that all of it can be read.
    var hasUncheckedWAL: Bool {
        guard let end = finalWALPosition, let replayed else { return false }
        return !hasReplayedAll && replayed < end.lsn
    }
}

/// WAL that a standby holds and may have acknowledged, but can't replay, because a record is damaged or
/// missing.
public struct UnreplayableWAL: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The end of the last record that can be replayed.
    public var start: WALPosition
    public var end: WALPosition
    /// Whether the running Postgres has received this WAL. If so, it does not fetch it again before a
    /// restart.
    public var wasReceived: Bool
    /// Whether only the last record is damaged, as it is when a crash has interrupted a write.
    public var mayBeTorn = false

    public init(start: WALPosition, end: WALPosition, wasReceived: Bool) {
        (self.start, self.end, self.wasReceived) = (start, end, wasReceived)
    }

    public var description: String {
        "its WAL reaches \(end), but replay ends at \(start), where a record is damaged or missing"
    }
}

/// The cluster-wide Postgres settings with which Postgres failed to start.
public struct RefusedSettings: Hashable, Codable, Sendable {
    public var names: [String]
    /// The error message that Postgres gave for the failed start.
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
    /// The replication slot that the connection uses; nil if it uses none.
    public var slot: String?

    public init(
        name: String, state: String, flushed: LSN?, replayed: LSN?, lagSeconds: Double?, slot: String? = nil
    ) {
        (self.name, self.slot) = (name, slot)
        self.state = state
        self.flushed = flushed
        self.replayed = replayed
        self.lagSeconds = lagSeconds
    }
}
