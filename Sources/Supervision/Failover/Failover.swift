import Consensus

/// What any member remembers of failovers. It outlives a term, which the leader's `Promotion` does not.
struct Failover: Sendable {
    /// The freeze that a leader has asked for, and the verdict that it was last sent.
    struct OwedFreeze: Sendable {
        let leader: MemberID
        let term: Term
        fileprivate(set) var lastSent: FreezeAnswer.Verdict?
    }

    private static let transferLimit = 16
    /// For this long after a failed promotion, a member leaves the primary role to the others.
    private static let standBackTime = Duration.seconds(60)

    private(set) var owedFreeze: OwedFreeze?
    private(set) var unfitUntil = Instant.zero
    /// The committed pause, and when this agent learned of it on its own clock.
    private(set) var pause: (pause: Pause, at: Instant)?
    /// The members to which this one has released its term, the newest last.
    private var transfers: [(member: MemberID, at: Instant)] = []
    /// When this member last released a term as a primary that its successor can open without.
    private(set) var dispensable: (term: Term, at: Instant)?
    private var toldLeftBehindAt: Instant?

    init(pause: Pause?, now: Instant) { self.pause = pause.map { ($0, now) } }

    func wasTransferred(to member: MemberID, within time: Duration, at now: Instant) -> Bool {
        transfers.contains { $0.member == member && now - $0.at < time }
    }

    mutating func freezeAsked(by leader: MemberID, in term: Term) {
        if owedFreeze?.term != term { owedFreeze = OwedFreeze(leader: leader, term: term) }
    }

    mutating func freezeAnswered(_ verdict: FreezeAnswer.Verdict) { owedFreeze?.lastSent = verdict }
    /// Makes the answer due again, because it may have been lost or never sent.
    mutating func repeatFreezeAnswer() { owedFreeze?.lastSent = nil }

    mutating func primaryOpened(in epoch: Term) {
        if let owed = owedFreeze, epoch >= owed.term { owedFreeze = nil }
    }

    mutating func transferred(to member: MemberID, at now: Instant) {
        transfers.append((member, now))
        if transfers.count > Self.transferLimit { transfers.removeFirst() }
    }

    mutating func releasedAsDispensable(_ term: Term, at now: Instant) { dispensable = (term, now) }

    mutating func promotionFailed(at now: Instant) { unfitUntil = now + Self.standBackTime }

    /// - Returns: whether the pause differs from the known one.
    mutating func committed(pause new: Pause?, at now: Instant) -> Bool {
        guard new != pause?.pause else { return false }
        pause = new.map { ($0, now) }
        return true
    }

    /// Returns whether the members that a forced quorum left behind are due to be told again.
    mutating func takeTurnToTellLeftBehind(at now: Instant) -> Bool {
        if let toldLeftBehindAt, now - toldLeftBehindAt < .seconds(1) { return false }
        toldLeftBehindAt = now
        return true
    }

    /// For predicting a failover on a copy of the node.
    mutating func forgetTransfers() { transfers = [] }

    func checkInvariants(term: Term) {
        invariant(
            owedFreeze?.term ?? 0 <= term,
            "a request to stop replication is pending "
                + "for a term later than the current term \(term)")
    }
}
