// This file implements leadership transfer: a leader *releases* (gives up) its term, so that a successor can
// be elected without waiting for the lease to expire (protocol: Release).

extension Raft {
    /// Releases the current term, and asks `target`, if given, to campaign at once.
    ///
    /// A release cannot be undone: no member leads in that term again, and the members' promises to elect no
    /// other leader end. To prevent two primaries, the function does nothing unless the guard is disarmed,
    /// which means that the local Postgres may not run as the primary.
    mutating func release(to target: MemberID?) {
        guard isLeader, standing == .disarmed else { return }
        let term = hard.term
        let receivers = others
        releasedTerm = term
        leaveLeaderRole(term, .released)
        for member in receivers { effects.append(.send(.release(term: term), to: member)) }
        if let target, receivers.contains(target) {
            effects.append(.send(.timeoutNow(TimeoutNow(term: term)), to: target))
        }
    }

    mutating func receivedRelease(of term: Term) {
        adoptIfHigher(term)
        // Only a term's leader can release the term. If this member still leads that term, the message cannot
        // have come from a correct member of this cluster, so it is ignored.
        guard term > releasedTerm, !(isLeader && term == hard.term) else { return }
        releasedTerm = term
        guard term == hard.term, case .follower(var follower) = role else { return }
        if follower.isHandedOver { return }
        // Campaign early, but leave the chosen successor time to go first. The successor must write its new
        // term and its vote to disk before it can ask for votes.
        follower.campaignFrom = min(
            follower.campaignFrom, now + timings.electionSpread + random.duration(upTo: timings.rankStep))
        role = .follower(follower)
    }

    /// Handles a former leader's request to take over: this member campaigns at once and skips the pre-vote.
    /// The request is ignored unless the released term is still this member's current term, so that a late
    /// request cannot unseat a newer leader.
    mutating func receivedTimeoutNow(_ request: TimeoutNow, from sender: Sender) {
        guard request.term == hard.term, case .follower(var follower) = role,
            follower.leader == nil || follower.leader == sender,
            isVoter(identity), fitness.mayLead, bootWaitEnd <= now
        else { return }
        releasedTerm = max(releasedTerm, request.term)
        follower.isHandedOver = true
        follower.campaignFrom = now
        role = .follower(follower)
    }
}
