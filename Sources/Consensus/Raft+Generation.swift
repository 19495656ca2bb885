// Going on without a majority that is gone for good (protocol: A new generation).

/// A leader of an older generation, as long as its rounds keep coming: it has a majority without this member.
struct OlderLeader: Hashable, Sendable {
    var sender: Sender
    var term: Term
    var since: Instant
    var last: Instant
}

extension Raft {
    public var generation: Generation { Generation(of: hard.term) }

    /// Whether somebody was elected in this generation and committed its register.
    public var isGenerationCommitted: Bool { Generation(of: register.committed.term) == generation }

    /// How long whoever heard a leader keeps out of a new generation: long enough for the others to elect
    /// one, if they can.
    public var timeoutForLeader: Duration { timings.promise * 3 }

    /// No leader was heard for so long that there is none, and no majority to elect one.
    public var isForsaken: Bool { !isLeader && now - lastHeard >= timeoutForLeader }

    /// Begins a generation with `document`, whatever the voters of before would say to it.
    ///
    /// It is accepted here and nothing more: its own voters elect who commits it.
    mutating func force(_ document: Document) {
        guard isForsaken, register.accepted != .none else { return }
        adopt(generation.next(begunBy: identity.instance).firstTerm)
        let version = Version(term: hard.term, index: register.accepted.index + 1)
        changeHard { $0.accepted = Entry(version: version, document: document) }
        (olderLeader, lastOffer) = (nil, nil)
        campaign(notBefore: now + timings.heartbeat, spreadOver: timings.electionSpread)
    }

    public func isOfThisGeneration(_ message: Message<Document>) -> Bool {
        Generation(of: message.term) == generation
    }

    public func isOutdated(by message: Message<Document>) -> Bool {
        Generation(of: message.term) > generation
    }

    /// Between generations no voice counts. What passes is the later register, together with its term.
    ///
    /// - Returns: whether the message is to be taken like any other.
    mutating func meets(_ message: Message<Document>, from sender: Sender) -> Bool {
        if isOfThisGeneration(message) { return true }
        if Generation(of: message.term) < generation {
            tellGeneration(to: sender, after: message)
            return false
        }
        return adoptsGeneration(of: message, isForsaken: isForsaken)
    }

    /// Whether this member takes over the later generation that the message comes from.
    public func adoptsGeneration(of message: Message<Document>, isForsaken: Bool) -> Bool {
        guard let (entry, committed) = message.register,
            Generation(of: entry.version.term) == Generation(of: message.term)
        else { return false }
        // Nobody leaves a leader for what may never be committed.
        return committed >= entry.version || isForsaken || register.accepted == .none
    }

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

    /// Who leads the generation that this member left, when it left it in vain: nobody voted in the new one,
    /// and a majority of the old one lives.
    public var leaderLeftInVain: MemberID? {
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

    /// The entry that it brings, and what its sender knows to be committed.
    var register: (entry: Entry<Document>, committed: Version)? {
        switch self {
        case .append(let append): append.entry.map { ($0, append.committed) }
        case .offer(_, let entry, let committed): (entry, committed)
        case .preVote, .vote, .voteAnswer, .appendAnswer, .timeoutNow, .release: nil
        }
    }
}
