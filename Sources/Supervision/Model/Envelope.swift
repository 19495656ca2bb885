public import Consensus

/// Everything that one agent sends to another in one frame.
public struct Envelope: Hashable, Codable, Sendable {
    /// Rare cases are `indirect`, so that the frequent ones are cheap to copy.
    public enum Body: Hashable, Codable, Sendable {
        case consensus(Message<ClusterDocument>)
        /// The leader of `term` asks a member to freeze and report its position. Repeated until answered.
        case freeze(term: Term)
        indirect case frozen(FreezeAnswer)
        /// A node that is not (or no longer) a member asks the leader for admission.
        indirect case join(JoinRequest)
        indirect case joinAnswer(JoinAnswer)
        /// Founders looking for each other before there is a cluster.
        indirect case founder(FounderHello)
        case foundingProposal(BootstrapProposal)
        case foundingGrant(cluster: String)
        /// The sender's report has changed. Sent at once, instead of with the next heartbeat answer.
        case news
        /// An operator's command, forwarded to the member that handles it, and the answer.
        indirect case command(id: UInt64, Command)
        indirect case commandAnswer(id: UInt64, CommandAnswer)
        /// A query between agents that decides nothing (events). `Node` never handles these.
        case question(id: UInt64, String)
        /// Tells a boot of an agent that its state is older than one it once had (protocol: Rolled back).
        case rolledBack(RollbackVerdict)
        case reply(id: UInt64, String)
    }

    /// Nil before the sender belongs to a cluster.
    public var cluster: String?
    public var body: Body
    /// Rides on appends and timeoutNow: the primary's beacon.
    public var beacon: Beacon?
    /// Rides on append answers: the sender's state.
    public var report: MemberReport?
    /// Rides on appends: the leader's last report of each member, so that any node can answer for all.
    public var roster: [RosterLine]?
    /// How far the sender's state file has got. The caller that sends the envelope fills this in.
    public var life: StateSequence?
    public var rollCall: RollCallWord?
    public var claim: AddressClaim?
    var duplicate: DuplicateVerdict?
    /// The sender knows that its machine is a copy of the member's.
    var isFromDuplicate: Bool?
    /// See `Node.compareAlarms`.
    var alarms: SharedAlarms?
    var alarmVersion: Version?
    /// See `Node.remind`.
    var formerAlarms: [Problem.Key]?

    public init(cluster: String?, body: Body) {
        self.cluster = cluster
        self.body = body
    }
}

/// The leader's announcement about the primary. Proxies and standbys act on fresh beacons only.
public struct Beacon: Hashable, Codable, Sendable {
    public var term: Term
    /// Set while the leader's own Postgres is the open primary of this epoch.
    public var primary: PrimaryRecord?
    public var position: Position?
    /// Clients may come in: the guard is armed and nothing bars writes.
    public var opened: Bool
    /// How long open sessions may go on while new clients are held; nil when the primary is open or shut.
    public var drainMilliseconds: Int64?
    /// Writes were seen to complete (for `status` only).
    public var writable: Bool
    /// For how long the open primary's commits have stood still; nil while they complete.
    var stalledMilliseconds: Int64?
    /// The timeline of the primary's last checkpoint. A rewind needs one on the primary's own timeline.
    public var checkpointTimeline: Timeline?
    /// The primary's slots and configuration are in place, whether or not clients may connect; nil from an
    /// agent that does not tell the two apart.
    public var isConfigured: Bool?
    /// The members that may clone the primary now; nil from an agent that does not hand out turns.
    public var copiers: [MemberID]?
    /// The primary's logical slots; nil before they are first listed, and from an agent that does not send
    /// them.
    public var slots: SlotReport?
    /// The member that may restart its Postgres to load slot copies, or to release synced slots.
    public var slotLoader: MemberID?
    /// The standby that may restart its Postgres to become ready.
    public var restarter: MemberID?
    /// Nil while the primary does not archive WAL, and from an agent of release 0.2.
    public var archive: ArchiveNews?
    /// Nil unless the leader follows a source.
    public var source: SourceStatus?
    /// Nil unless a demoted cluster follows this primary.
    var sourcePrimary: SourceLogin.Host?
    /// With timeoutNow after a clean stop: the final end of the old primary's WAL.
    public var final: Position?
    /// With the release that ends a switchover; nil from an agent of release 0.3 or older.
    public var closing: ClosingTimes?
    /// The system identifier that the positions belong to; nil in a cluster that has had one only.
    public var system: UInt64?
    /// Orders the sender's beacons. Equal beacons of one instant share a number.
    public var sequence: UInt64

    /// Standbys may stream from the primary and clone it.
    var isSource: Bool { isConfigured ?? opened }

    public init(term: Term, sequence: UInt64) {
        self.term = term
        self.sequence = sequence
        opened = false
        writable = false
    }
}

/// For how long the old primary of a switchover had held clients when it released its term.
public struct ClosingTimes: Hashable, Codable, Sendable {
    public var drainMilliseconds: Int64
    public var stopMilliseconds: Int64
}

/// What the leader knows of one member, passed on to all.
public struct RosterLine: Hashable, Codable, Sendable {
    public var member: MemberID
    public var report: MemberReport
    /// The age of the report when the leader sent this line.
    public var ageMilliseconds: Int64
    /// The highest state sequence seen of the member, so that any member can detect its rollback.
    public var witnessed: SeenSequence?
}

public struct FreezeAnswer: Hashable, Codable, Sendable {
    public enum Verdict: Hashable, Codable, Sendable {
        /// The member receives and acknowledges nothing more for an older primary. Its WAL ends here.
        case frozen(Position)
        /// Frozen, but the end of the WAL is not known yet: ask again.
        case pending(String)
        /// Frozen, and holds no data that counts.
        case noData
        /// Postgres is down and does not start: it receives nothing more, and the end of its WAL is unknown.
        /// The member counts as frozen, but never as a holder of the data.
        case refused(String)
    }

    public var term: Term
    public var verdict: Verdict
    public var dataState: DataState
    /// Nil when the member could be promoted as it stands.
    public var unpromotable: String?
    public var isLastPrimary: Bool
    /// The greatest position that this member ever heard a primary to have.
    public var lastPrimary: Position?
    /// If the WAL ends with a partial record: where that record would end.
    public var begunRecordEnd: LSN?
    /// Beside `pending`, from a member that is frozen and only replays: see `PostgresReport.endInFiles`.
    public var endInFiles: Position?
    /// See `Beacon.system`.
    public var system: UInt64?
}

public struct JoinRequest: Hashable, Codable, Sendable {
    public var member: Member
    /// The system identifier of the node's existing data. Foreign data is refused and never touched.
    public var systemIdentifier: UInt64?
    /// The major version of Postgres there; nil from a witness, and from an agent that does not say.
    public var postgresMajor: Int?
    /// Nil from an agent of release 0.2.
    public var knowsSecurity: Bool?
    /// Nil from an agent before release 0.4, which would promote a member of a standby cluster.
    public var knowsSources: Bool?
}

public struct JoinAnswer: Hashable, Codable, Sendable {
    /// Nil when the request is on its way into the document.
    public var refusal: String?
    /// The leader's address, for a node that asked another member.
    public var leaderAddress: String?
    public var leaderPeerPort: Int?
}

public struct FounderHello: Hashable, Codable, Sendable {
    public var member: Member
    public var expected: Int
    /// False for a node that has data or another cluster's state. Such a node does not bootstrap.
    public var isBlank: Bool
    /// Nil unless it would bootstrap a standby cluster.
    public var hasSource: Bool?
    /// Nil from an agent of release 0.2.
    public var knowsSecurity: Bool?
}
