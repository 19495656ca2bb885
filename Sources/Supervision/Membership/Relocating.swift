import Consensus

extension Rule {
    static let relocate = Rule(
        name: "relocate",
        why: "After the voters' addresses change, the leader records the new ones before a primary "
            + "accepts writes.",
        applies: { $0.isLeader && ($0.relocation.isAgreed(by: $0.me) || $0.isMovedSoleVoter) },
        action: { node in
            guard node.raft.canPropose, let document = node.document else {
                return .wait("the new addresses of the voters are being committed")
            }
            let moved = node.relocation.binding?.members.filter(node.isElsewhere) ?? [node.ownRecord]
            return .propose(moved.reduce(document) { $0.moving($1) }, Node.whereabouts(of: moved))
        })
}

/// Elections when no majority of the voters is at its address on record (protocol: Joining and voters).
extension Node {
    /// A claim is valid for so long, and a name must have had one agent for so long.
    private var listeningTime: Duration { max(raft.timings.promise, .seconds(3)) }

    /// A sole voter needs no binding, but the others send their WAL positions to its address on record.
    fileprivate var isMovedSoleVoter: Bool { hasMoved && isSoleVoter && needsFreeze }

    private var possibleVoters: [MemberID] {
        Set([raft.hard.accepted?.document, document].flatMap { $0?.voters.all ?? [] }).sorted()
    }

    private var recordedAddresses: [PeerAddress] {
        possibleVoters.compactMap { document?.member($0)?.peerAddress }
    }

    func isElsewhere(_ member: Member) -> Bool {
        document?.member(member.id).map { $0.peerAddress != member.peerAddress } ?? false
    }

    /// The other members that have no leader either, as they describe themselves.
    var claimants: [Member] {
        relocation.claims.values.filter { now - $0.at < listeningTime }.map(\.claim.member)
            .sorted { $0.id < $1.id }
    }

    private var movedVoters: [Member] {
        (claimants + [ownRecord]).filter { isElsewhere($0) && possibleVoters.contains($0.id) }
    }

    /// Otherwise the others elect a leader, which records the new addresses.
    private var hasMajorityMoved: Bool {
        let moved = movedVoters.map(\.id)
        return raft.hard.accepted?.document.voters.isMajority { !moved.contains($0) } == false
    }

    fileprivate static func whereabouts(of members: [Member]) -> String {
        members.map { "\($0.id) is now at \($0.address) (peer_port \($0.peerPort))" }.joined(separator: ", ")
    }

    /// Why this member does not bind itself to the agents that it hears.
    private var obstacleToBinding: Explanation.Blockage? {
        let others = possibleVoters.filter { $0 != me }
        if let silent = others.first(where: { !claimants.map(\.id).contains($0) }) {
            return .init(
                reason: "\(silent) has not confirmed the change, and every voter must confirm it",
                remedy: "start \(silent) with the new addresses in its peers setting; if it is gone for "
                    + "good, run `matriarch quorum force`")
        }
        for voter in others {
            guard let voice = relocation.voices[voter], voice.agent == relocation.claims[voter]?.agent,
                now - voice.since >= listeningTime
            else {
                return .init(
                    reason: "The change can't be confirmed, because two different machines may be "
                        + "using the identity of member \(voter)",
                    remedy: "if this persists, one machine is a clone of the other (such as a cloned "
                        + "virtual machine): shut down the clone")
            }
        }
        // A member that has stayed could still make a majority with the originals of copies.
        let unnamed = movedVoters.first { voter in !settings.seeds.contains { $0.host == voter.address } }
        guard let unnamed, !hasMoved else { return nil }
        return .init(
            reason: "\(me) does not confirm the change, because its peers setting does not list "
                + "\(unnamed.address), the new address of \(unnamed.id)",
            remedy: "first make sure that the machine at that address is \(unnamed.id) itself, not a "
                + "clone of its machine. Then add the address to peers on \(me), and restart "
                + "matriarchd on \(me)")
    }

    /// For `explain`; nil unless a voter has moved and this member has no leader.
    var relocationBlockage: Explanation.Blockage? {
        guard heardLeader == nil, !movedVoters.isEmpty else { return nil }
        let waiting = Explanation.Blockage(
            reason: "The voters have not confirmed the change yet",
            remedy: "if this persists, run `matriarch explain` on the other voters")
        let blockage = raft.isForsaken ? obstacleToBinding ?? waiting : waiting
        return .init(
            reason: "no leader is known after an address change: \(Self.whereabouts(of: movedVoters)). "
                + "\(blockage.reason)",
            remedy: blockage.remedy)
    }

    /// A voter that has stayed can be reached by the original of a copy, so its binding outlives its agent.
    /// No vote of a moved voter counts without one.
    var storedBinding: Relocation.Binding? { hasMoved ? nil : relocation.binding }

    /// With each beat: binds this member if it can, and tells the others where it is.
    mutating func seekMovedVoters() {
        guard raft.isForsaken, isInCluster, !rollback.isRolledBack, raft.isGenerationCommitted,
            hasMoved || claimants.contains(where: isElsewhere)
        else { return }
        if possibleVoters.contains(me), hasMajorityMoved, obstacleToBinding == nil {
            let heard = possibleVoters.map { relocation.claims[$0] }
            let binding = Relocation.Binding(
                members: heard.map { $0?.claim.member ?? ownRecord },
                agents: heard.map { $0?.agent ?? nonce }, recorded: recordedAddresses)
            if relocation.bind(binding), storedBinding != nil { persist() }
        }
        // The next beat repeats the claim.
        guard storedBinding == nil || store.ledger.isClean else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.claim = AddressClaim(member: ownRecord, agents: relocation.binding?.agents)
        envelope.report = ownReport()
        emit(.send(envelope, to: .everyone))
        for channel in claimants.compactMap({ peers.channel(of: $0.id) }) {
            emit(.send(envelope, to: .channel(channel)))
        }
    }

    /// Any message shows that its agent lives, also an original's refusal of its copies.
    mutating func noteVoice(of sender: Sender, _ claim: AddressClaim?) {
        guard claim != nil || !relocation.claims.isEmpty, isMember(sender), sender.member != me else {
            return
        }
        relocation.heard(sender, claiming: claim?.member.id == sender.member ? claim : nil, at: now)
    }

    /// A bound member gives and counts votes only among the agents that all voters have agreed on.
    func isBarredByBinding(_ message: Message<ClusterDocument>, from sender: Sender) -> Bool {
        guard let binding = relocation.binding else { return false }
        switch message {
        case .preVote, .vote, .voteAnswer: return !binding.includes(sender) || !relocation.isAgreed(by: me)
        case .appendAnswer: return !binding.includes(sender)
        case .append, .timeoutNow, .release, .offer: return false
        }
    }

    /// Ends the binding once the addresses are recorded, a quorum is forced, or another agent leads.
    mutating func reviewBinding() {
        guard let binding = relocation.binding else { return }
        var isOver = binding.recorded != recordedAddresses || !raft.isGenerationCommitted
        if case .follower(let follower) = raft.role, let leader = follower.leader, !raft.isForsaken {
            isOver = isOver || !binding.includes(leader)
        }
        guard isOver else { return }
        relocation = Relocation()
        persist()
    }
}
