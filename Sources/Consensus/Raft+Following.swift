// This file dispatches incoming Raft messages, and implements how a follower answers the leader's appends
// (protocol: Leases; The register). One numbered broadcast of appends is called a *round*.

extension Raft {
    mutating func receive(_ message: Message<Document>, from sender: Sender) {
        // A message under this member's own name comes from a second machine that uses the same name. The
        // connection layer already refuses such a peer, and its messages are ignored here as well.
        guard sender.member != identity.member, admitsByGeneration(message, from: sender) else { return }
        switch message {
        case .preVote(let request): answerPreVote(request, from: sender)
        case .vote(let request): answerVote(request, from: sender)
        case .voteAnswer(let answer): received(answer, from: sender)
        case .append(let append): received(append, from: sender)
        case .appendAnswer(let answer): received(answer, from: sender)
        case .timeoutNow(let request): receivedTimeoutNow(request, from: sender)
        case .release(let term): receivedRelease(of: term)
        case .offer(let term, let entry, let committed):
            receivedOffer(term, entry, committed: committed)
        }
    }

    private mutating func received(_ append: Append<Document>, from sender: Sender) {
        adoptIfHigher(append.term)
        guard append.term == hard.term else {
            // The append belongs to an older term, so the answer names round 0. Round numbers restart in each
            // term. If the sender now leads the current term, it could mistake the old number for one of its
            // new rounds.
            return send(answerTo: 0, lease: nil, sender.member)
        }
        guard follow(sender, append) else { return }
        givePromise(to: sender, lease: append.lease)
        if let entry = append.entry { _ = acceptIfNewer(entry) }
        learnCommit(append.committed)
        send(answerTo: append.sequence, lease: append.lease, sender.member)
    }

    /// Records `sender` as the leader of the current term, and becomes its follower. Returns false if this
    /// member already knows a different leader of the term, or is the leader itself.
    private mutating func follow(_ sender: Sender, _ append: Append<Document>) -> Bool {
        var follower: Follower
        switch role {
        case .follower(let current):
            guard current.leader == nil || current.leader == sender else { return false }
            follower = current
        case .candidate: follower = Follower(campaignFrom: now)
        case .leader: return false
        }
        follower.leader = sender
        if append.sequence >= follower.heard?.sequence ?? 0 {
            follower.heard = .init(sequence: append.sequence, lease: append.lease)
        }
        resumeFrom = nil
        // An append that was still in transit when its leader released (gave up) the term is no evidence of
        // an active leader, so it must not postpone the election.
        if append.term > releasedTerm { heardLeader(&follower, lease: append.lease) }
        role = .follower(follower)
        return true
    }

    private mutating func heardLeader(_ follower: inout Follower, lease: Duration) {
        lastHeard = now
        follower.isHandedOver = false
        follower.campaignFrom = promiseEnd(for: lease) + random.duration(upTo: timings.rankStep)
    }

    /// Sends `leader` the answer to the round with the number `sequence`. `lease` is the round's lease
    /// duration, or nil if the round belonged to an older term and this member promised nothing.
    ///
    /// The answer waits for the disk only if the current term has not been written yet. Otherwise a slow
    /// fsync on a voter could cost the leader its lease.
    private mutating func send(answerTo sequence: UInt64, lease: Duration?, _ leader: MemberID) {
        let covers = lease.map { durable.longestLease >= $0 } ?? false
        let answer = AppendAnswer(
            term: hard.term, sequence: sequence, stored: durable.accepted, coversLease: covers)
        if durable.term == hard.term {
            effects.append(.send(.appendAnswer(answer), to: leader))
        } else {
            flushWrites()
            effects.append(.sendWhenDurable(.appendAnswer(answer), to: leader))
        }
    }

    /// Answers the leader's latest round again after an entry has reached the disk, so that the leader can
    /// commit the entry without waiting for the next round.
    mutating func answerAgain(_ follower: Follower) {
        guard let leader = follower.leader, let heard = follower.heard else { return }
        send(answerTo: heard.sequence, lease: heard.lease, leader.member)
    }
}
