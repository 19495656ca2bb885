/// A member's current Raft role, together with the state that only this role needs.
///
/// A follower can become a candidate, a candidate can become the leader, and any role can become a follower.
/// The type holds no document, so it is not generic over the document type, which keeps `Raft.step` cheap.
public enum RaftRole: Hashable, Sendable {
    case follower(Follower)
    case candidate(Candidate)
    case leader(Leader)

    public struct Follower: Hashable, Sendable {
        /// The leader of the current term, including the nonce of its agent's current run. It is nil until
        /// this member has heard from that leader.
        public internal(set) var leader: Sender?
        /// The newest round of appends that this follower has received from the leader. When an entry reaches
        /// the disk later, the follower acknowledges the entry by answering this round again.
        var heard: ReceivedAppend?
        /// The earliest time at which this follower may campaign, including the random delay. The delay for
        /// its rank among the possible candidates is added to this time.
        var campaignFrom: Instant
        /// Whether the leader of this term has given up the term and chosen this member as its successor.
        var isHandedOver = false

        /// The sequence number and the lease duration of an append that a follower received.
        struct ReceivedAppend: Hashable, Sendable {
            var sequence: UInt64
            var lease: Duration
        }
    }

    public struct Candidate: Hashable, Sendable {
        /// Whether the candidate is still asking for pre-votes. Pre-votes come before real votes, so that a
        /// member that cannot win does not raise any member's term.
        public internal(set) var isPreVote: Bool
        /// The term in which the candidate wants to be the leader.
        public internal(set) var term: Term
        public internal(set) var granted: [MemberID] = []
        public internal(set) var refused: [MemberID] = []
        /// Whether a voter refused for a reason that usually disappears within moments, so that an early
        /// retry is worthwhile.
        var mayPassSoon = false
        /// The time at which the candidate gives up this election attempt.
        var deadline: Instant
        /// The time at which the candidate repeats its request to the voters that have not answered.
        var nextSend: Instant
    }

    public struct Leader: Hashable, Sendable {
        /// The earliest time from which the leader measures how long it has been without a majority. It is
        /// the time of the election, or of the last change to a shorter lease.
        var quorumCheckStart: Instant
        public internal(set) var leaseSentAt: Instant?
        public internal(set) var leaseEnd: Instant?
        /// The leader's view of all other members that receive the replicated document, sorted by name.
        var peers: [Peer] = []
        var newestSequence: UInt64 = 0
        /// The most recent rounds, oldest first. Their sequence numbers are consecutive.
        var rounds: [AppendRound] = []
        /// The newest round for which the leader's own promise counts toward its lease, or nil if there is
        /// none. A promise is a member's commitment not to help elect another leader for a while.
        var ownRound: AppendRound?
        var nextRound: Instant
        var announcement: PendingLeaseReduction?

        /// The maximum number of rounds that the leader remembers. If it sends more rounds within one lease,
        /// it does not count answers to the oldest ones toward the lease.
        static var roundLimit: Int { 64 }
        /// A member without a vote receives only one out of this many heartbeats.
        static var learnerRounds: UInt64 { 3 }
    }

    /// One broadcast of append messages from the leader to the other members.
    struct AppendRound: Hashable, Sendable {
        var sequence: UInt64
        var sentAt: Instant
        /// The lease duration that this round's append messages carried.
        var lease: Duration

        var leaseEnd: Instant { sentAt + lease }
    }

    /// The leader's record of what one other member has stored and acknowledged.
    struct Peer: Hashable, Sendable {
        var member: MemberID
        var instance: StateDirectoryID?
        /// The version that the member has on disk according to its newest answer, or nil before its first
        /// answer.
        var stored: Version?
        /// The sequence number of the newest round that the member has answered.
        var answered: UInt64 = 0
        /// The newest round that the member answered with a promise that covers the round's whole lease, or
        /// nil if there is none.
        var promised: AppendRound?
        /// The time from sending a round to receiving the member's answer, or nil before the first
        /// measurement. The value follows the fastest recent answers, because some answers are delayed by the
        /// member's disk.
        var roundTrip: Duration?
    }

    /// A pending change to a shorter lease duration. The leader already uses the shorter lease, but proposes
    /// the document that contains it only at `proposeAt`, when all promises for the longer lease have
    /// expired.
    struct PendingLeaseReduction: Hashable, Sendable {
        var lease: Duration
        var proposeAt: Instant
    }
}

extension Raft {
    public typealias Role = RaftRole
    typealias Follower = RaftRole.Follower
    typealias Candidate = RaftRole.Candidate
    typealias Leader = RaftRole.Leader
    typealias AppendRound = RaftRole.AppendRound
    typealias Peer = RaftRole.Peer
    typealias PendingLeaseReduction = RaftRole.PendingLeaseReduction
}

extension RaftRole.Leader {
    /// Records a new round. Forgets the rounds whose lease has expired, because an answer to them can no
    /// longer extend the lease, and the oldest rounds beyond `roundLimit`.
    mutating func remember(_ round: RaftRole.AppendRound) {
        while let first = rounds.first, first.leaseEnd <= round.sentAt || rounds.count >= Self.roundLimit {
            rounds.removeFirst()
        }
        newestSequence = round.sequence
        rounds.append(round)
    }

    func round(_ sequence: UInt64) -> RaftRole.AppendRound? {
        guard let first = rounds.first, sequence >= first.sequence else { return nil }
        let place = Int(sequence - first.sequence)
        return place < rounds.count ? rounds[place] : nil
    }

    func place(of member: MemberID) -> Int? { peers.firstIndex { $0.member == member } }

    /// Counts the leader's own promise for the newest round, but only if a lease at least as long as the
    /// round's is on disk. The wait after a reboot derives from the lease on disk, so otherwise this member
    /// could reboot and vote while the round's lease is still running.
    mutating func coverOwnRound(_ durable: DurableStateSummary) {
        guard let newest = rounds.last, durable.longestLease >= newest.lease else { return }
        ownRound = newest
    }
}
