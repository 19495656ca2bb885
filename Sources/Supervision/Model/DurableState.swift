public import Consensus

/// How far this member's data can be trusted. The state is on disk before anything destructive begins
/// (protocol: Rejoining).
public enum DataState: String, Hashable, Codable, Sendable {
    case none = "none"
    case cloning = "cloning"
    case rewinding = "rewinding"
    /// Not yet proven to hold all WAL that the primary had when the clone or rewind ended.
    case joining = "joining"
    case valid = "valid"

    /// The state in a message, after the member's name.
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

/// What this member was about to do to its Postgres. The agent reads it after a crash.
public enum Intent: Hashable, Codable, Sendable {
    case standby
    case founding(attempt: Term)
    case promoting(epoch: Term, timeline: Timeline)
    /// Clients are let in.
    case primary(epoch: Term)
}

/// The member's durable record about its own data.
public struct DataRecord: Hashable, Codable, Sendable {
    public var state: DataState = .none
    public var frozenTerm: Term = 0
    public var intent: Intent = .standby
    /// During a clone or rewind: the WAL of the old data that is not part of the cluster's history.
    public var divergence: Divergence?
    /// How many of the clones that operators requested for this instance were begun; nil means none.
    public var copiesBegun: Int?
    /// Postgres was promoted or started by hand, so its WAL is not cluster history, whatever its timeline.
    public var isStray: Bool?
    /// Promotions of an older generation that are not in the history (protocol: A new generation); nil means
    /// none.
    public var lostBranches: [Lineage]?
    /// The system identifier of the data that a major upgrade last began to put in place here.
    public var system: UInt64?
    /// Set while the WAL may belong to another history than its timeline's number suggests. The data is
    /// `joining` meanwhile, and gets this state once a comparison has proved the WAL to be the cluster's.
    public var unproven: DataState?

    public init() {}
}

/// Everything that a member finds again after a crash; one write covers all of it.
public struct DurableState: Hashable, Codable, Sendable {
    public var formatVersion = 1
    public var instance: Instance
    public var member: MemberID
    public var hard = HardState<ClusterDocument>()
    public var data = DataRecord()
    /// The one bootstrap proposal that this member agreed to (protocol: Bootstrap).
    public var grant: BootstrapProposal?
    /// Counts the states that were written.
    public var sequence: UInt64 = 0
    /// The highest state sequence seen of each peer. It is saved with other writes and causes none itself.
    public var witnesses: [SeenSequence] = []
    /// Set after the node discarded its state: the cluster that it belongs to. Such a node never bootstraps.
    public var origin: Belonging?
    /// See `Node.storedBinding`.
    var binding: Relocation.Binding?
    /// Set once this machine was found to be a copy: the address at which its original answered.
    var duplicateOf: PeerAddress?

    public init(instance: Instance, member: MemberID) {
        self.instance = instance
        self.member = member
    }
}

/// What a node keeps when it discards its state: its cluster, and the peers to ask for admission.
public struct Belonging: Hashable, Codable, Sendable {
    public var cluster: String
    public var peers: [PeerAddress]
}

/// A proposal to bootstrap exactly this cluster with exactly these founders, made by the first founder that
/// could lead.
public struct BootstrapProposal: Hashable, Codable, Sendable {
    public var document: ClusterDocument
    public var proposer: MemberID

    public var founders: [MemberID] { document.members.map(\.id) }
}
