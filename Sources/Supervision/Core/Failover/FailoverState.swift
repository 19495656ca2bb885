import Consensus

/// The state that every member keeps in memory about failovers. This state is kept across Raft terms, unlike
/// `PromotionProgress`, which only the leader has and which lasts for one term.
struct FailoverState: Sendable {
    /// A freeze request that this member has to answer. With a freeze request, the Raft leader asks a member
    /// to stop receiving WAL and to report where its WAL ends.
    struct PendingFreezeRequest: Sendable {
        let leader: MemberID
        let term: Term
        /// The verdict that was last sent to the leader; nil when an answer is due whatever the verdict is.
        fileprivate(set) var lastSent: FreezeAnswer.Verdict?
    }

    /// The maximum number of entries in `transfers`.
    private static let transferLimit = 16
    /// How long a member declares itself unfit to be primary after its promotion has failed, so that another
    /// member is tried.
    private static let standBackTime = Duration.seconds(60)

    /// The latest freeze request; nil if there was none, or once a primary of that term or a later one is
    /// committed.
    private(set) var owedFreeze: PendingFreezeRequest?
    /// The time until which this member must not become primary, because its last promotion failed.
    private(set) var unfitUntil = Instant.zero
    /// The committed `matriarch pause`, and the time at which this agent learned of it, on the agent's own
    /// clock. Nil while the cluster is not paused.
    private(set) var pause: (pause: FailoverPause, at: Instant)?
    /// The members to which this member has handed the Raft leadership, each with the time, the newest last.
    private var transfers: [(member: MemberID, at: Instant)] = []
    /// The term and the time of the last handover in which this member was the primary and its successor did
    /// not need it as a standby in order to accept writes. Nil if there was no such handover.
    private(set) var dispensable: (term: Term, at: Instant)?
    /// When this member last sent the cluster document to the members that `matriarch quorum force` excluded.
    private var toldLeftBehindAt: Instant?

    init(pause: FailoverPause?, now: Instant) { self.pause = pause.map { ($0, now) } }

    /// Whether this member has handed the Raft leadership to `member` within the last `time`.
    func wasTransferred(to member: MemberID, within time: Duration, at now: Instant) -> Bool {
        transfers.contains { $0.member == member && now - $0.at < time }
    }

    mutating func freezeAsked(by leader: MemberID, in term: Term) {
        if owedFreeze?.term != term { owedFreeze = PendingFreezeRequest(leader: leader, term: term) }
    }

    mutating func freezeAnswered(_ verdict: FreezeAnswer.Verdict) { owedFreeze?.lastSent = verdict }
    /// Causes the answer to the freeze request to be sent again, because the last answer may have been lost
    /// or never sent.
    mutating func repeatFreezeAnswer() { owedFreeze?.lastSent = nil }

    /// Forgets the freeze request once a primary is committed for the request's term or a later term.
    mutating func primaryOpened(in epoch: Term) {
        if let owed = owedFreeze, epoch >= owed.term { owedFreeze = nil }
    }

    mutating func transferred(to member: MemberID, at now: Instant) {
        transfers.append((member, now))
        if transfers.count > Self.transferLimit { transfers.removeFirst() }
    }

    mutating func releasedAsDispensable(_ term: Term, at now: Instant) { dispensable = (term, now) }

    mutating func promotionFailed(at now: Instant) { unfitUntil = now + Self.standBackTime }

    /// Stores the pause of a newly committed cluster document.
    ///
    /// - Returns: whether `new` differs from the pause that was stored before.
    mutating func committed(pause new: FailoverPause?, at now: Instant) -> Bool {
        guard new != pause?.pause else { return false }
        pause = new.map { ($0, now) }
        return true
    }

    /// Returns whether it is time to send the cluster document again to the members that `matriarch quorum
    /// force` excluded, and if so records the time. The result is true at most once a second.
    mutating func takeTurnToTellLeftBehind(at now: Instant) -> Bool {
        if let toldLeftBehindAt, now - toldLeftBehindAt < .seconds(1) { return false }
        toldLeftBehindAt = now
        return true
    }

    /// Forgets all handovers of the leadership. This is used on a copy of the node, to predict the result of
    /// a failover.
    mutating func forgetTransfers() { transfers = [] }

    func checkInvariants(term: Term) {
        invariant(
            owedFreeze?.term ?? 0 <= term,
            "a request to stop replication is pending "
                + "for a term later than the current term \(term)")
    }
}
