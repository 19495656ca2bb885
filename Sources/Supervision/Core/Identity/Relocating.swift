import Consensus

/// The rule by which a new leader commits the voters' changed addresses to the cluster document (the shared
/// state that Raft replicates). An address in that document is called the member's recorded address.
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

/// Leader election for the case that no majority of the voters is still at its recorded address (protocol:
/// Joining and voters).
///
/// Votes normally count only from recorded addresses, so no leader could be elected to record the new ones.
/// Instead, the members send each other *claims* of their current addresses. Each voter then makes a
/// *binding*: it chooses one agent process for each voter, and exchanges votes only with those processes. The
/// binding prevents cloned machines and their originals from electing two leaders.
extension Node {
    /// How long a member's address claim stays valid. For the same length of time, only one agent process
    /// must have used a voter's name before this member accepts that process for elections.
    private var listeningTime: Duration { max(raft.timings.promise, .seconds(3)) }

    /// Whether this member is the only voter, has changed its address, and is about to choose a new primary.
    /// A sole voter can elect itself from any address. It must still record its new address first, because
    /// the other members send their WAL positions to the recorded address.
    fileprivate var isMovedSoleVoter: Bool { hasMoved && isAlone && needsFreeze }

    private var possibleVoters: [MemberID] {
        Set([raft.hard.accepted?.document, document].flatMap { $0?.voters.all ?? [] }).sorted()
    }

    private var recordedAddresses: [PeerAddress] {
        possibleVoters.compactMap { document?.member($0)?.peerAddress }
    }

    func isElsewhere(_ member: Member) -> Bool {
        document?.member(member.id).map { $0.peerAddress != member.peerAddress } ?? false
    }

    /// The other members that recently sent an address claim, which a member does when it has no leader. The
    /// records are those from the claims, so they have the members' current addresses.
    var claimants: [Member] {
        relocation.claims.values.filter { now - $0.at < listeningTime }.map(\.claim.member)
            .sorted { $0.id < $1.id }
    }

    private var movedVoters: [Member] {
        (claimants + [ownRecord]).filter { isElsewhere($0) && possibleVoters.contains($0.id) }
    }

    /// Whether so many voters have changed their address that the remaining voters are not a majority. If
    /// this is false, the remaining voters can elect a leader in the normal way, and that leader records the
    /// new addresses.
    private var hasMajorityMoved: Bool {
        let moved = movedVoters.map(\.id)
        return raft.hard.accepted?.document.voters.isMajority { !moved.contains($0) } == false
    }

    fileprivate static func whereabouts(of members: [Member]) -> String {
        members.map { "\($0.id) is now at \($0.address) (peer_port \($0.peerPort))" }.joined(separator: ", ")
    }

    /// The reason why this member can't yet accept the agents at the voters' new addresses for an election,
    /// with a remedy for the operator. Nil if nothing prevents that.
    private var obstacleToBinding: ClusterExplanation.WriteBlocker? {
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
        // The agents at the new addresses could be clones whose originals still run. A voter that has kept
        // its address could form a majority with those originals. It therefore accepts a new address only if
        // the operator has listed that address in its `peers` setting.
        let unnamed = movedVoters.first { voter in !settings.seeds.contains { $0.host == voter.address } }
        guard let unnamed, !hasMoved else { return nil }
        return .init(
            reason: "\(me) does not confirm the change, because its peers setting does not list "
                + "\(unnamed.address), the new address of \(unnamed.id)",
            remedy: "first make sure that the machine at that address is \(unnamed.id) itself, not a "
                + "clone of its machine. Then add the address to peers on \(me), and restart "
                + "matriarchd on \(me)")
    }

    /// The explanation that `matriarch explain` prints while an address change prevents an election. Nil
    /// unless a voter has changed its address and this member has no leader.
    private var relocationBlockage: ClusterExplanation.WriteBlocker? {
        guard heardLeader == nil, !movedVoters.isEmpty else { return nil }
        let waiting = ClusterExplanation.WriteBlocker(
            reason: "The voters have not confirmed the change yet",
            remedy: "if this persists, run `matriarch explain` on the other voters")
        let blockage = raft.hasLeaderTimedOut ? obstacleToBinding ?? waiting : waiting
        return .init(
            reason: "no leader is known after an address change: \(Self.whereabouts(of: movedVoters)). "
                + "\(blockage.reason)",
            remedy: blockage.remedy)
    }

    /// The binding (the agent processes with which this member may exchange votes) to save in the state file.
    /// Nil if there is no binding, or if this member has changed its own address.
    ///
    /// A voter that has kept its address must remember the binding across a restart, because it could
    /// otherwise vote with the original of a cloned machine. A voter that has moved need not, because its
    /// votes do not count without a binding.
    var storedBinding: VoterAddressChange.ElectionParticipants? { hasMoved ? nil : relocation.binding }

    /// Runs periodically, and acts while this member has no leader and some member's address has changed.
    /// Chooses the agent processes with which to hold an election (the binding) if that is safe, and sends
    /// this member's current address to the other members.
    mutating func seekMovedVoters() {
        guard raft.hasLeaderTimedOut, isInCluster, !rollback.isRolledBack, raft.isGenerationCommitted,
            hasMoved || claimants.contains(where: isElsewhere)
        else { return }
        if possibleVoters.contains(me), hasMajorityMoved, obstacleToBinding == nil {
            let heard = possibleVoters.map { relocation.claims[$0] }
            let binding = VoterAddressChange.ElectionParticipants(
                members: heard.map { $0?.claim.member ?? ownRecord },
                agents: heard.map { $0?.agent ?? nonce }, recorded: recordedAddresses)
            if relocation.bind(binding), storedBinding != nil { persist() }
        }
        // A binding that must survive a restart is announced only when it is on disk. Skipping the claim is
        // harmless, because the next periodic call sends it.
        guard storedBinding == nil || store.ledger.isClean else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.claim = AddressClaim(member: ownRecord, agents: relocation.binding?.agents)
        envelope.report = ownReport()
        emit(.send(envelope, to: .everyone))
        for channel in claimants.compactMap({ peers.channel(of: $0.id) }) {
            emit(.send(envelope, to: .channel(channel)))
        }
    }

    /// Records which agent process sent a message under a member's name, and the address claim in the
    /// message, if any. Every message counts as proof that its agent is running. That includes the message in
    /// which an original machine rejects its clone.
    mutating func noteSenderProcess(of sender: Sender, _ claim: AddressClaim?) {
        guard claim != nil || !relocation.claims.isEmpty, isMember(sender), sender.member != me else {
            return
        }
        relocation.heard(sender, claiming: claim?.member.id == sender.member ? claim : nil, at: now)
    }

    /// Returns whether a Raft message must be ignored because of this member's binding. A member with a
    /// binding grants and counts votes only among the agent processes that all voters have agreed on, so that
    /// clones and their originals can't elect two leaders.
    func isBarredByBinding(_ message: Message<ClusterDocument>, from sender: Sender) -> Bool {
        guard let binding = relocation.binding else { return false }
        switch message {
        case .preVote, .vote, .voteAnswer: return !binding.includes(sender) || !relocation.isAgreed(by: me)
        case .appendAnswer: return !binding.includes(sender)
        case .append, .timeoutNow, .release, .offer: return false
        }
    }

    /// Discards this member's binding when the binding is no longer needed: the new addresses are recorded,
    /// `matriarch quorum force` was used, or an agent outside the binding has become the leader.
    mutating func reviewBinding() {
        guard let binding = relocation.binding else { return }
        var isOver = binding.recorded != recordedAddresses || !raft.isGenerationCommitted
        if case .follower(let follower) = raft.role, let leader = follower.leader, !raft.hasLeaderTimedOut {
            isOver = isOver || !binding.includes(leader)
        }
        guard isOver else { return }
        relocation = VoterAddressChange()
        persist()
    }

    /// Whether this member's configured address or peer port differs from the one that the cluster document
    /// records for the member.
    var hasMoved: Bool { myRecord.map { $0.peerAddress != settings.member.peerAddress } ?? false }

    /// Explains why no leader is elected if the cause is a duplicate machine, a member that was restored to
    /// an older state, or voters at new addresses. Nil if it is none of these.
    var identityBlockage: ClusterExplanation.WriteBlocker? {
        duplicateBlockage ?? rollbackBlockage ?? relocationBlockage
    }
}
