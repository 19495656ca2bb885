public import Consensus

/// How far this member's data directory can be trusted. The agent writes the state to disk before it begins
/// any destructive operation, such as a clone or a rewind (protocol: Rejoining).
public enum DataState: String, Hashable, Codable, Sendable {
    case none = "none"
    case cloning = "cloning"
    case rewinding = "rewinding"
    /// A clone or rewind has finished, but the member is not yet known to hold all the WAL that the primary
    /// had at that moment.
    case joining = "joining"
    case valid = "valid"

    /// A phrase that describes the state in a message. It follows the member's name, as in "pg2 has valid
    /// data".
    var condition: String {
        switch self {
        case .none: "has no valid data yet"
        case .cloning: "has not finished cloning"
        case .rewinding: "has not finished rewinding"
        case .joining: "has not caught up with the primary yet"
        case .valid: "has valid data"
        }
    }
}

/// The role that this member was about to give its Postgres. The agent stores the value on disk, and reads it
/// after a crash to learn what it was doing.
public enum PostgresRoleIntent: Hashable, Codable, Sendable {
    case standby
    case founding(attempt: Term)
    case promoting(epoch: Term, timeline: Timeline)
    /// Postgres is the primary in the Raft term `epoch`, and clients are allowed to connect.
    case primary(epoch: Term)
}

/// What a member stores on disk about the state of its own Postgres data directory.
public struct LocalDataRecord: Hashable, Codable, Sendable {
    public var state: DataState = .none
    public var frozenTerm: Term = 0
    public var intent: PostgresRoleIntent = .standby
    /// The range of the old data's WAL that is not part of the cluster's history. It is set only during a
    /// clone or a rewind.
    public var divergence: WALDivergence?
    /// How many of the clones that operators have requested for this member have been started. Nil means
    /// none.
    public var copiesBegun: Int?
    /// Whether somebody promoted or started Postgres by hand. If so, its WAL is not part of the cluster's
    /// history, whatever its timeline ID is.
    public var isStray: Bool?
    /// The promotions that this member knows of and that are not part of the cluster's history, for example
    /// after an operator forced a new quorum (protocol: A new generation). It is nil if there are none.
    public var lostBranches: [TimelineRecord]?
    /// The Postgres system identifier of the data that a major upgrade most recently began to install on this
    /// member.
    public var system: UInt64?
    /// The state that the data gets once a comparison has proved that its WAL belongs to the cluster's
    /// history. It is nil unless the WAL may belong to a different history than its timeline ID suggests.
    /// While it is set, `state` is `joining`.
    public var unproven: DataState?

    public init() {}
}

/// The content of the agent's state file: everything that a member must remember across a crash. The whole
/// value is saved in a single write.
public struct DurableState: Hashable, Codable, Sendable {
    public var formatVersion = 1
    public var instance: StateDirectoryID
    public var member: MemberID
    public var hard = HardState<ClusterDocument>()
    public var data = LocalDataRecord()
    /// The only proposal to bootstrap a cluster that this member has agreed to, or nil if it has agreed to
    /// none (protocol: Bootstrap).
    public var grant: BootstrapProposal?
    /// A counter that increases with each write of the state file.
    public var sequence: UInt64 = 0
    /// The highest state-file `sequence` that this member has seen of each peer, which reveals a peer whose
    /// state was rolled back. A change to this list causes no write of its own, and is saved with the next
    /// write.
    public var witnesses: [ObservedStateSequence] = []
    /// The cluster to which the node belonged before it discarded its state, or nil if it never did. A node
    /// with an origin never bootstraps a new cluster.
    public var origin: FormerMembership?
    /// The one agent process of each voter with which this member takes part in elections after voters have
    /// moved to new addresses. See `Node.storedBinding`.
    var binding: VoterAddressChange.ElectionParticipants?
    /// The address at which the original machine answered, once this machine was found to be a copy of it;
    /// otherwise nil.
    var duplicateOf: PeerAddress?

    public init(instance: StateDirectoryID, member: MemberID) {
        self.instance = instance
        self.member = member
    }
}

/// What a node remembers when it discards its state: the ID of its cluster, and the peers that it can ask to
/// admit it again.
public struct FormerMembership: Hashable, Codable, Sendable {
    public var cluster: String
    public var peers: [PeerAddress]
}

/// A proposal to bootstrap a cluster with exactly this initial state and exactly these founding members. The
/// proposer is the first founding member that is eligible to be the primary.
public struct BootstrapProposal: Hashable, Codable, Sendable {
    public var document: ClusterDocument
    public var proposer: MemberID

    public var founders: [MemberID] { document.members.map(\.id) }
}
