// This file implements the voter's side of a Raft election (protocol: Election).

extension Raft {
    /// Answers whether this member would vote for `candidate`. It applies the same checks as for a real vote,
    /// but changes neither its term nor its recorded vote.
    mutating func answerPreVote(_ request: VoteRequest, from candidate: Sender) {
        let refusal = refusal(of: request, from: candidate, isPreVote: true)
        answer(request, refusal, isPreVote: true, to: candidate.member)
    }

    mutating func answerVote(_ request: VoteRequest, from candidate: Sender) {
        adoptIfHigher(request.term)
        let refusal = refusal(of: request, from: candidate, isPreVote: false)
        if refusal == nil {
            let vote = CastVote(candidate: candidate.member, nonce: candidate.nonce)
            if hard.votedFor != vote { changeHard { $0.votedFor = vote } }
            // After voting, this member postpones its own campaign, so that the candidate has time for a full
            // election attempt.
            campaign(notBefore: now + attemptTime, spreadOver: timings.electionSpread)
        }
        answer(request, refusal, isPreVote: false, to: candidate.member)
    }

    private mutating func answer(
        _ request: VoteRequest, _ refusal: VoteRefusal?, isPreVote: Bool, to candidate: MemberID
    ) {
        let isNewer = register.accepted > request.accepted
        let answer = VoteAnswer<Document>(
            term: hard.term, requestedTerm: request.term, isPreVote: isPreVote, refusal: refusal,
            newer: isNewer ? hard.accepted : nil, committed: register.committed)
        sendOnceDurable(.voteAnswer(answer), to: candidate)
    }

    /// Returns the reason why this member refuses to vote for `candidate`, or nil if it grants the vote.
    func refusal(of request: VoteRequest, from candidate: Sender, isPreVote: Bool) -> VoteRefusal? {
        if !isVoter(candidate) { return .notAVoter }
        if let refusal = refusalByTerm(request, candidate, isPreVote: isPreVote) { return refusal }
        switch standing {
        case .unknown: return .guardUnknown
        case .armed: return .guardArmed
        case .disarmed: break
        }
        if bootWaitEnd > now { return .bootWait }
        if promiseEnd(against: candidate, asking: request.term, released: request.releasedTerm) != nil {
            return .promised
        }
        // Refusing a candidate with an older entry ensures that the next leader has every committed entry.
        // Comparing with the entry on disk is enough: this member acknowledges only entries that are on its
        // disk, so no other entry of this member can have counted toward a commit.
        if request.accepted < durable.accepted { return .olderRegister }
        return nil
    }

    private func refusalByTerm(_ request: VoteRequest, _ candidate: Sender, isPreVote: Bool) -> VoteRefusal? {
        if isPreVote { return request.term > hard.term ? nil : .olderTerm }
        if request.term < hard.term { return .olderTerm }
        let vote = CastVote(candidate: candidate.member, nonce: candidate.nonce)
        return hard.votedFor == nil || hard.votedFor == vote ? nil : .votedAlready
    }
}
