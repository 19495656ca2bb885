/// A Raft message between members, about leadership or about the replicated document (protocol: Messages). A
/// member's stored copy of that document is called its *register*.
///
/// A message does not name its sender, because the connection authenticates the sender (see `Sender`).
public enum Message<Document: RegisterDocument>: Hashable, Codable, Sendable {
    /// Asks whether the receiver would vote for the sender in the given term. The receiver grants no vote and
    /// keeps its term.
    case preVote(VoteRequest)
    case vote(VoteRequest)
    case voteAnswer(VoteAnswer<Document>)
    case append(Append<Document>)
    case appendAnswer(AppendAnswer)
    /// Tells the receiver to campaign at once. A leader that has released its term sends this message to its
    /// chosen successor.
    case timeoutNow(TimeoutNow)
    /// Announces that the leader has permanently given up this term and can no longer accept writes in it.
    /// The members that promised to elect no other leader are then free to vote.
    case release(term: Term)
    /// Passes on the sender's newest entry while there is no leader. Without these offers, the newest entry
    /// could remain only on a member that cannot lead, and that member would refuse to vote for any
    /// candidate.
    case offer(term: Term, Entry<Document>, committed: Version)
}

public struct VoteRequest: Hashable, Codable, Sendable {
    /// The term in which the candidate wants to be the leader.
    public var term: Term
    /// The version of the newest entry that the candidate has on disk.
    public var accepted: Version
    /// The highest term that, as far as the candidate knows, its leader has released (given up).
    public var releasedTerm: Term
}

public struct VoteAnswer<Document: RegisterDocument>: Hashable, Codable, Sendable {
    /// The voter's current term.
    public var term: Term
    /// The term for which the candidate requested the vote.
    public var requestedTerm: Term
    public var isPreVote: Bool
    public var refusal: VoteRefusal?
    /// The voter's accepted entry if it is newer than the candidate's, and otherwise nil.
    public var newer: Entry<Document>?
    public var committed: Version
}

/// The reason why a voter refused a vote or pre-vote. The raw values appear in logs and in test scripts.
public enum VoteRefusal: String, Hashable, Codable, Sendable {
    case olderTerm = "olderTerm"
    case votedAlready = "votedAlready"
    case olderRegister = "olderRegister"
    case promised = "promised"
    case bootWait = "bootWait"
    case guardUnknown = "guardUnknown"
    case guardArmed = "guardArmed"
    case notAVoter = "notAVoter"
}

/// The leader's heartbeat, which also replicates its newest entry. One broadcast of appends is called a
/// *round*.
public struct Append<Document: RegisterDocument>: Hashable, Codable, Sendable {
    public var term: Term
    /// The sequence number of the leader's round. The answer repeats this number, because the lease is
    /// measured from the time at which the answered round was *sent*.
    public var sequence: UInt64
    /// The version of the leader's newest entry. The entry itself is included, in `entry`, only if the leader
    /// does not know that the receiver has stored it.
    public var version: Version
    public var entry: Entry<Document>?
    public var committed: Version
    /// The lease duration that the leader currently uses.
    public var lease: Duration
}

public struct AppendAnswer: Hashable, Codable, Sendable {
    public var term: Term
    /// The sequence number of the round that this message answers, or 0 if that round belonged to an older
    /// term.
    public var sequence: UInt64
    /// The version of the newest entry that the answering member has on disk.
    public var stored: Version
    /// Whether the answering member has a lease duration on disk that is at least as long as the append's.
    /// Only then does the answer extend the leader's lease, because after a reboot the member delays its vote
    /// only for the lease duration on its disk.
    public var coversLease: Bool
}

/// A former leader's request that its chosen successor campaign at once.
public struct TimeoutNow: Hashable, Codable, Sendable {
    /// The term that the leader released. The receiver ignores the message unless this is its current term,
    /// so that a late message cannot unseat a newer leader.
    public var term: Term
}
