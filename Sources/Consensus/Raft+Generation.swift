// This file lets the surviving members continue after the majority of the voters is permanently lost
// (protocol: A new generation).
//
// The command `matriarch quorum force` starts a new *generation*, which is a new range of Raft terms with a
// new set of voters. Votes from different generations are never counted together.

/// A leader of an older generation whose heartbeats this member keeps receiving. A leader without a majority
/// steps down, so continued heartbeats show that this leader has a majority without this member.
struct OlderLeader: Hashable, Sendable {
    var sender: Sender
    var term: Term
    var since: Instant
    var last: Instant
}

extension Raft {
    public var generation: Generation { Generation(of: hard.term) }

    /// Whether this member knows that a leader was elected in the current generation and committed an entry.
    public var isGenerationCommitted: Bool { Generation(of: register.committed.term) == generation }

    /// How long a member must have heard no leader before it may start a new generation or join an
    /// uncommitted one. The time is long enough for the other members to elect a leader if they still have a
    /// majority.
    public var timeoutForLeader: Duration { timings.promise * 3 }

    /// Whether this member has heard no leader for `timeoutForLeader`. It then assumes that there is no
    /// leader, and no majority that could elect one.
    public var hasLeaderTimedOut: Bool { !isLeader && now - lastHeard >= timeoutForLeader }

    /// Starts a new generation with `document`, without the consent of the previous voters.
    ///
    /// This member only accepts the document. The voters that the document lists must then elect a leader,
    /// which commits it.
    mutating func force(_ document: Document) {
        guard hasLeaderTimedOut, register.accepted != .none else { return }
        adopt(generation.next(begunBy: identity.instance).firstTerm)
        let version = Version(term: hard.term, index: register.accepted.index + 1)
        changeHard { $0.accepted = Entry(version: version, document: document) }
        olderLeader = nil
        lastOffer = nil
        campaign(notBefore: now + timings.heartbeat, spreadOver: timings.electionSpread)
    }

    public func isOfThisGeneration(_ message: Message<Document>) -> Bool {
        Generation(of: message.term) == generation
    }

    public func isOutdated(by message: Message<Document>) -> Bool {
        Generation(of: message.term) > generation
    }

    /// Filters incoming messages by generation. A message from another generation is dropped, so that its
    /// vote or acknowledgement never counts. The only exception is a message that carries an entry of a later
    /// generation, which this member may adopt together with its term.
    ///
    /// - Returns: Whether the caller should process the message normally.
    mutating func admitsByGeneration(_ message: Message<Document>, from sender: Sender) -> Bool {
        if isOfThisGeneration(message) { return true }
        if Generation(of: message.term) < generation {
            tellGeneration(to: sender, after: message)
            return false
        }
        return adoptsGeneration(of: message, isForsaken: hasLeaderTimedOut)
    }

    /// Whether this member should join the later generation from which `message` comes.
    public func adoptsGeneration(of message: Message<Document>, isForsaken: Bool) -> Bool {
        guard let (entry, committed) = message.register,
            Generation(of: entry.version.term) == Generation(of: message.term)
        else { return false }
        // A member that may still have a leader joins only a committed generation. Otherwise it could abandon
        // a working majority for a generation that never commits.
        return committed >= entry.version || isForsaken || register.accepted == .none
    }

    /// Handles a message from an older generation. If the current generation is committed, replies with the
    /// committed entry so that the sender can join. If the message is a heartbeat, records its sender in
    /// `olderLeader`.
    private mutating func tellGeneration(to sender: Sender, after message: Message<Document>) {
        if isGenerationCommitted, let entry = hard.committed, durable.term == hard.term {
            let offer = Message.offer(term: hard.term, entry, committed: entry.version)
            effects.append(.send(offer, to: sender.member))
        }
        guard case .append(let append) = message else { return }
        var heard = OlderLeader(sender: sender, term: append.term, since: now, last: now)
        if let known = olderLeader, known.sender == sender, known.term == append.term,
            now - known.last < timings.promise
        {
            heard.since = known.since
        }
        olderLeader = heard
    }

    /// The leader of the generation that this member left, if leaving turned out to be unnecessary, and
    /// otherwise nil. Leaving was unnecessary if this member knows of no vote in the new generation, and the
    /// old leader's continued heartbeats show that it still has a majority.
    public var survivingOlderLeader: MemberID? {
        guard !isGenerationCommitted, hard.term == generation.firstTerm, let olderLeader,
            now - olderLeader.last < timings.promise,
            olderLeader.last - olderLeader.since >= timings.promise * 2
        else { return nil }
        return olderLeader.sender.member
    }
}

extension Message {
    public var term: Term {
        switch self {
        case .preVote(let request), .vote(let request): request.term
        case .voteAnswer(let answer): answer.term
        case .append(let append): append.term
        case .appendAnswer(let answer): answer.term
        case .timeoutNow(let request): request.term
        case .release(let term), .offer(let term, _, _): term
        }
    }

    /// The entry that this message carries, and the version that its sender knows to be committed. It is nil
    /// if the message is neither an offer nor an append with an entry.
    var register: (entry: Entry<Document>, committed: Version)? {
        switch self {
        case .append(let append): append.entry.map { ($0, append.committed) }
        case .offer(_, let entry, let committed): (entry, committed)
        case .preVote, .vote, .voteAnswer, .appendAnswer, .timeoutNow, .release: nil
        }
    }
}
