// This file implements the candidate's side of a Raft election (protocol: Election).
//
// The *guard* is the process that stops the local primary when the lease expires. It is *armed* while it lets
// Postgres run as the primary.

extension Raft {
    /// How long a candidate waits for votes before it gives up an election attempt. It gives up sooner if too
    /// many voters refuse.
    var attemptTime: Duration { timings.electionSpread * 2 }

    /// The delay that lets better candidates campaign first. Each better candidate adds one `rankStep`, and
    /// the total stays below `electionSpread`.
    private var rankDelay: Duration {
        min(timings.rankStep * max(0, fitness.rank), timings.electionSpread - timings.rankStep)
    }

    /// The time at which this follower may start a campaign. It is nil if this member is not a follower, or
    /// must first wait for an event, such as a completed disk write.
    var campaignAt: Instant? {
        guard case .follower(let follower) = role else { return nil }
        guard isVoter(identity), writes.isSettled, standing != .unknown else { return nil }
        let bound =
            promiseEnd(against: identity, asking: hard.term + 1, released: releasedTerm)
            ?? .zero
        if let resumeFrom, isGuardArmed {
            // A member whose primary is still running under an armed guard skips the wait after a reboot. It
            // only asks for votes, and the other voters still apply their own checks.
            return max(resumeFrom, bound)
        }
        guard fitness.mayLead else { return nil }
        if follower.isHandedOver { return follower.campaignFrom }
        return max(follower.campaignFrom + rankDelay, bound, bootWaitEnd)
    }

    mutating func fireCampaign() {
        guard let campaignAt, campaignAt <= now else { return }
        guard case .follower(let follower) = role, follower.isHandedOver else { return startPreVote() }
        startVote()
    }

    /// Schedules this follower's next campaign for `earliest` plus a random delay of up to `spread`. Does
    /// nothing if this member is not a follower.
    mutating func campaign(notBefore earliest: Instant, spreadOver spread: Duration) {
        guard case .follower(var follower) = role else { return }
        follower.campaignFrom = earliest + random.duration(upTo: spread)
        role = .follower(follower)
    }

    private mutating func startPreVote() {
        var candidate = newCandidate(term: hard.term + 1, isPreVote: true)
        candidate.granted = [identity.member]
        role = .candidate(candidate)
        ask(candidate)
        countVotes(candidate)
    }

    private mutating func startVote() {
        let vote = CastVote(candidate: identity.member, nonce: identity.nonce)
        changeHard {
            $0.term += 1
            $0.votedFor = vote
        }
        let candidate = newCandidate(term: hard.term, isPreVote: false)
        role = .candidate(candidate)
        ask(candidate)
    }

    private mutating func newCandidate(term: Term, isPreVote: Bool) -> Candidate {
        Candidate(
            isPreVote: isPreVote, term: term,
            deadline: now + attemptTime + random.duration(upTo: timings.rankStep),
            nextSend: now + timings.heartbeat)
    }

    /// Sends the vote or pre-vote request to every other voter that has not answered yet.
    private mutating func ask(_ candidate: Candidate) {
        let request = VoteRequest(
            term: candidate.term, accepted: durable.accepted, releasedTerm: releasedTerm)
        for member in register.voters?.all ?? [] where member != identity.member {
            if candidate.granted.contains(member) || candidate.refused.contains(member) { continue }
            sendOnceDurable(candidate.isPreVote ? .preVote(request) : .vote(request), to: member)
        }
    }

    mutating func received(_ answer: VoteAnswer<Document>, from voter: Sender) {
        adoptIfHigher(answer.term)
        if let newer = answer.newer, acceptIfNewer(newer) { abandonCandidacy() }
        learnCommit(answer.committed)
        guard case .candidate(var candidate) = role, isVoter(voter),
            answer.requestedTerm == candidate.term, answer.isPreVote == candidate.isPreVote,
            !candidate.granted.contains(voter.member), !candidate.refused.contains(voter.member)
        else { return }
        if let refusal = answer.refusal {
            candidate.refused.append(voter.member)
            candidate.mayPassSoon = candidate.mayPassSoon || refusal.passesSoon
        } else {
            candidate.granted.append(voter.member)
        }
        role = .candidate(candidate)
        countVotes(candidate)
    }

    /// Counts the answers. With a majority, the candidate advances from the pre-vote to the vote, or from the
    /// vote to leadership. It gives up as soon as the refusals make a majority impossible.
    mutating func countVotes(_ candidate: Candidate) {
        guard let voters = register.voters else { return }
        var granted = candidate.granted
        if !candidate.isPreVote, hasOwnVote, durable.term == hard.term, durable.votedNonce == identity.nonce {
            granted.append(identity.member)
        }
        if voters.isMajority({ granted.contains($0) }) {
            return candidate.isPreVote ? startVote() : becomeLeader()
        }
        if !voters.isMajority({ !candidate.refused.contains($0) }) { giveUp(candidate) }
    }

    mutating func fireCandidate(_ candidate: Candidate) {
        if !isResuming && !fitness.mayLead || standing == .unknown || candidate.deadline <= now {
            return giveUp(candidate)
        }
        guard candidate.nextSend <= now else { return }
        var asking = candidate
        asking.nextSend = now + timings.heartbeat
        role = .candidate(asking)
        // While a write is pending, the first request may still be waiting for a slow disk, so it is not
        // repeated.
        if writes.isSettled { ask(asking) }
    }

    private mutating func giveUp(_ candidate: Candidate) {
        role = .follower(Follower(campaignFrom: now))
        if isResuming {
            resumeFrom = now + timings.rankStep / 2 + random.duration(upTo: timings.rankStep)
        }
        if candidate.mayPassSoon {
            campaign(notBefore: now + timings.rankStep / 2, spreadOver: timings.rankStep)
        } else {
            campaign(notBefore: now + timings.rankStep, spreadOver: timings.electionSpread)
        }
    }

    /// Turns a candidate back into a follower that campaigns again soon. This is necessary when the candidate
    /// accepts a newer document, because that document may list different voters.
    private mutating func abandonCandidacy() {
        guard case .candidate = role else { return }
        role = .follower(Follower(campaignFrom: now))
        campaign(notBefore: now, spreadOver: timings.rankStep)
    }

    /// Postpones this member's next campaign until at least `end`, and abandons a pre-vote that is in
    /// progress.
    mutating func standBack(until end: Instant) {
        if case .candidate(let candidate) = role, candidate.isPreVote { abandonCandidacy() }
        guard case .follower(let follower) = role, follower.campaignFrom < end else { return }
        campaign(notBefore: end, spreadOver: timings.rankStep)
    }

    /// Whether this member is trying to be re-elected because its primary is still running under an armed
    /// guard.
    public var isResuming: Bool { resumeFrom != nil && isGuardArmed }

    /// Starts campaigning for a higher term, so that a restarted agent can keep the primary that is still
    /// running under its armed guard (protocol: Resume).
    mutating func resume() {
        if !isLeader { resumeFrom = now }
    }
}

extension VoteRefusal {
    /// Whether the voter is likely to answer the same request differently within a fraction of a lease.
    var passesSoon: Bool {
        switch self {
        case .promised, .bootWait, .guardUnknown, .olderRegister, .olderTerm: true
        case .votedAlready, .guardArmed, .notAVoter: false
        }
    }
}
