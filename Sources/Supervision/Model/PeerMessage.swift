public import Consensus

/// One message from one agent to another, sent in a single frame. It has a body, and optional fields that are
/// piggybacked on the body.
public struct PeerMessage: Hashable, Codable, Sendable {
    /// The main content of a message. The rare cases are `indirect`, so that the frequent cases are cheap to
    /// copy.
    public enum Body: Hashable, Codable, Sendable {
        case consensus(Message<ClusterDocument>)
        /// In a failover, the Raft leader of `term` asks a member to freeze, which means to stop receiving
        /// WAL, and to report where its WAL ends. The leader repeats the request until the member answers.
        case freeze(term: Term)
        indirect case frozen(FreezeAnswer)
        /// A node that is not a member, or is no longer a member, asks the Raft leader to admit it.
        indirect case join(JoinRequest)
        indirect case joinAnswer(JoinAnswer)
        /// A node announces itself to the other nodes that want to bootstrap a cluster, before the cluster
        /// exists.
        indirect case founder(BootstrapGreeting)
        case foundingProposal(BootstrapProposal)
        case foundingGrant(cluster: String)
        /// A message that only carries the envelope's optional fields. For example, a member sends a changed
        /// `report` this way at once, instead of waiting for its next answer to a heartbeat.
        case news
        /// An operator's command, forwarded to the member that handles it. The answer comes back as
        /// `commandAnswer` with the same `id`.
        indirect case command(id: UInt64, Command)
        indirect case commandAnswer(id: UInt64, CommandAnswer)
        /// A query between agents, for example for the event history, which `reply` answers. Such queries do
        /// not affect the cluster's decisions, and `Node` never handles them.
        case question(id: UInt64, String)
        /// Notifies a running agent that its state file is older than a state that its peers have already
        /// seen from that member (protocol: Rolled back).
        case rolledBack(RollbackNotice)
        case reply(id: UInt64, String)
    }

    /// The ID of the sender's cluster. It is nil until the sender belongs to a cluster.
    public var cluster: String?
    public var body: Body
    /// The Raft leader's announcement about the primary. It is attached to Raft's append and timeoutNow
    /// messages.
    public var beacon: PrimaryAnnouncement?
    /// The sender's report of its own state. It is attached to answers to Raft's append messages, and to
    /// `news` messages.
    public var report: MemberReport?
    /// The latest report that the Raft leader has of each member, so that any node can show the status of the
    /// whole cluster. It is attached to append messages.
    public var roster: [RosterEntry]?
    /// The sequence numbers of the sender's state file, by which peers detect that the file was rolled back.
    /// The code that transmits the envelope fills this in.
    public var life: StateSequence?
    public var rollCall: RollCallMessage?
    public var claim: AddressClaim?
    var duplicate: DuplicateMachineNotice?
    /// Whether the sender knows that it runs on a copy of the member's machine, such as a cloned virtual
    /// machine.
    var isFromDuplicate: Bool?
    /// The cluster-wide alarms that are open, sent to an agent whose list is older. See `Node.compareAlarms`.
    var alarms: SharedAlarms?
    var alarmVersion: Version?
    /// The alarms that the recipient had raised before its agent restarted, in case the new agent has no
    /// record of them. See `Node.remind`.
    var formerAlarms: [Problem.Key]?

    public init(cluster: String?, body: Body) {
        self.cluster = cluster
        self.body = body
    }
}

/// The Raft leader's announcement about the primary, which it sends with every heartbeat. Proxies and
/// standbys act on an announcement only while it is recent.
public struct PrimaryAnnouncement: Hashable, Codable, Sendable {
    public var term: Term
    /// The current primary. It is set while the leader's own Postgres runs as the primary in this term, or
    /// serves the other members of a standby cluster.
    public var primary: PrimaryRecord?
    public var position: WALPosition?
    /// Whether clients may connect to the primary: the guard (the process that enforces the lease) allows
    /// Postgres to run as primary, and nothing blocks writes.
    public var opened: Bool
    /// For how many more milliseconds existing sessions may continue while the proxies hold new clients back.
    /// It is nil unless the primary is draining its sessions.
    public var drainMilliseconds: Int64?
    /// Whether writes were seen to complete on the primary. Only the status output uses this value.
    public var writable: Bool
    /// For how many milliseconds no commit has completed on a primary that accepts clients. It is nil while
    /// commits complete.
    var stalledMilliseconds: Int64?
    /// The latest interruption of writes, for a minute after its end. It is nil at other times.
    var outage: RecordedOutage?
    /// The timeline of the primary's last checkpoint. A member can be rewound only after the primary has
    /// written a checkpoint on its own timeline.
    public var checkpointTimeline: Timeline?
    /// Whether the primary's replication slots and configuration are in place, even if clients may not
    /// connect yet. It is nil from a leader without a primary.
    public var isConfigured: Bool?
    /// The members that have permission to clone the primary now.
    public var copiers: [MemberID]?
    /// The primary's logical replication slots. It is nil until the primary has first listed them.
    public var slots: SlotReport?
    /// The one member that may now restart its Postgres, either to load its copies of the primary's logical
    /// slots or to release slots that Postgres has synchronized.
    public var slotLoader: MemberID?
    /// The one standby that may now restart its Postgres in order to pass its readiness checks.
    public var restarter: MemberID?
    /// The state of WAL archiving. It is nil while the primary does not archive WAL.
    public var archive: ArchiveStatus?
    /// The state of replication from the external source of a standby cluster. It is nil unless the leader
    /// replicates from such a source.
    public var source: SourceStatus?
    /// The host of the other site's primary. It is nil unless this cluster was demoted to a standby cluster
    /// and replicates from that primary.
    var sourcePrimary: SourceConnectionSettings.Host?
    /// The final end of the old primary's WAL after a clean shutdown. It is sent with Raft's timeoutNow
    /// message, which hands the leadership over.
    public var final: WALPosition?
    /// How long the old primary took to drain its sessions and to stop. It is sent when the leader gives up
    /// its term in a switchover.
    public var closing: SwitchoverPauseTimes?
    /// The Postgres system identifier to which the WAL positions in this message belong. It is nil in a
    /// cluster that has never begun a major upgrade, and so has had only one identifier.
    public var system: UInt64?
    /// A number that orders the beacons of one sender. Equal beacons that are created at the same instant
    /// share a number.
    public var sequence: UInt64

    /// Whether standbys may stream from the primary and clone it.
    var isWALSourceReady: Bool { isConfigured == true }

    public init(term: Term, sequence: UInt64) {
        self.term = term
        self.sequence = sequence
        opened = false
        writable = false
    }
}

/// How long the old primary kept clients waiting in a switchover before it gave up the Raft leadership: first
/// to drain sessions, then to stop Postgres.
public struct SwitchoverPauseTimes: Hashable, Codable, Sendable {
    public var drainMilliseconds: Int64
    public var stopMilliseconds: Int64
}

/// The Raft leader's latest information about one member, which the leader passes on to all members.
public struct RosterEntry: Hashable, Codable, Sendable {
    public var member: MemberID
    public var report: MemberReport
    /// The age of `report` when the leader sent this entry, in milliseconds.
    public var ageMilliseconds: Int64
    /// The highest sequence number that the leader has seen of the member's state file. With this number, any
    /// member can detect that the file was rolled back.
    public var witnessed: ObservedStateSequence?
}

/// A member's answer to a freeze request. In a failover, the Raft leader asks the members to freeze (stop
/// receiving WAL), so that it can compare their WAL positions.
public struct FreezeAnswer: Hashable, Codable, Sendable {
    /// What the member knows about the end of its WAL.
    public enum Verdict: Hashable, Codable, Sendable {
        /// The member no longer receives or acknowledges WAL from an earlier primary. Its WAL ends at the
        /// given position.
        case frozen(WALPosition)
        /// The member has stopped receiving WAL, but does not know yet where its WAL ends. The leader must
        /// ask again.
        case pending(String)
        /// The member receives no WAL, and has no valid data that the failover could use.
        case noData
        /// The member's Postgres is down and fails to start, so it receives no more WAL, and the end of its
        /// WAL is unknown. The member counts as frozen, but never as a member that holds the data.
        case refused(String)
    }

    public var term: Term
    public var verdict: Verdict
    public var dataState: DataState
    /// The reason why the member could not be promoted in its current state. It is nil if the member could be
    /// promoted.
    public var unpromotable: String?
    public var isLastPrimary: Bool
    /// The most advanced WAL position that the answering member has heard of from any primary since its agent
    /// started.
    public var lastPrimary: WALPosition?
    /// The LSN at which the last record would end, if the member's WAL ends with an incomplete record;
    /// otherwise nil.
    public var begunRecordEnd: LSN?
    /// An upper bound for the end of the member's WAL. It accompanies the verdict `pending` when the member
    /// has stopped receiving WAL and is still replaying. See `PostgresReport.endInFiles`.
    public var endInFiles: WALPosition?
    /// The end of WAL that the member holds beyond its reported position, but can't replay. See
    /// `PostgresReport.unreplayable`.
    public var unreplayableUpTo: WALPosition?
    /// Whether the member's WAL does not continue the cluster's, because it was reset. Nil means false.
    public var isReset: Bool?
    /// The Postgres system identifier to which the positions in this answer belong. See
    /// `PrimaryAnnouncement.system`.
    public var system: UInt64?
}

public struct JoinRequest: Hashable, Codable, Sendable {
    public var member: Member
    /// The Postgres system identifier of the data that the node already has, if any. If the data belongs to
    /// another database cluster, the request is refused and the data is not touched.
    public var systemIdentifier: UInt64?
    /// The major version of Postgres on the joining node. It is nil from a witness, and from an agent that
    /// does not report the version.
    public var postgresMajor: Int?
    /// A leader of release 0.6 refuses a request without these two fields.
    var knowsSecurity: Bool? = true
    var knowsSources: Bool? = true
}

public struct JoinAnswer: Hashable, Codable, Sendable {
    /// The reason why the node may not join. It is nil if the request is being committed to the cluster's
    /// replicated state.
    public var refusal: String?
    /// The address of the Raft leader, for a node that sent its request to another member. It is nil if the
    /// answering member names no leader.
    public var leaderAddress: String?
    public var leaderPeerPort: Int?
}

/// The message with which a node announces itself to the other nodes that want to bootstrap a new cluster
/// (the founders).
public struct BootstrapGreeting: Hashable, Codable, Sendable {
    public var member: Member
    public var expected: Int
    /// Whether the node has neither Postgres data nor the state of another cluster. A node that has either
    /// does not take part in a bootstrap.
    public var isBlank: Bool
    /// Whether the node would bootstrap a standby cluster, which replicates from an external source. Nil
    /// means false.
    public var hasSource: Bool?
    /// A founder of release 0.6 ignores a greeting without this field.
    var knowsSecurity: Bool? = true
}
