public import Consensus

/// The sequence numbers of an agent's state file during one run of the agent. The sequence number increases
/// with every write of the file, and every message carries these values.
///
/// A member is *rolled back* if it was restored to an older state, such as a snapshot, and so may have
/// forgotten its votes. The member cannot detect this itself. Its peers can, because they remember the
/// highest sequence number that the member had reached (docs/internals/protocol.md, "Rolled back").
public struct StateSequence: Hashable, Codable, Sendable {
    /// The sequence number that the state file had when the agent started.
    public var began: UInt64
    /// The sequence number of the newest state that is on disk.
    public var reached: UInt64
}

/// The highest sequence number that a member's state file is known to have reached. `nonce` identifies the
/// run of that member's agent that reached the number.
public struct ObservedStateSequence: Hashable, Codable, Sendable {
    public var member: MemberID
    public var instance: StateDirectoryID
    public var nonce: BootNonce
    public var reached: UInt64
}

/// A message that tells an agent that it was rolled back: it started with an older state file than the one
/// that the sender knows it had before.
public struct RollbackNotice: Hashable, Codable, Sendable {
    /// The identifier of the agent run that this message is meant for. Any other run of that agent ignores
    /// the message.
    public var nonce: BootNonce
    public var reached: UInt64
    /// Whether the cluster has a Raft leader that can admit the rolled-back member again.
    public var isLed: Bool
    /// The sender's Raft term. A notice without it is ignored.
    public var term: Term?
}

extension Rule {
    static let rolledBackFence = Rule(
        name: "rolled-back-fence",
        why: "This member was restored to an older state (such as a snapshot). Its Postgres is "
            + "killed to prevent a split brain.",
        applies: { $0.rollback.isRolledBack && $0.fence.isPostgresAlive },
        action: { _ in
            .kill(
                "this member was restored to an older state (such as a snapshot), which risks a split brain")
        })

    static let rolledBack = Rule(
        name: "rolled-back",
        why: "A member that was restored to an older state (such as a snapshot) must be admitted "
            + "again by the leader.",
        remedy: Node.rollbackRemedy,
        applies: { $0.rollback.isRolledBack },
        action: { node in
            if node.isStopping { return node.finalShutdownAction }
            if node.rollback.verdict?.isLed == true { return .startOver }
            return .wait(
                "this member was restored to an older state (such as a snapshot). Only a leader can "
                    + "admit it to the cluster again, and there is no leader")
        })
}

/// Detects that this member or a peer was restored to an older state (docs/internals/protocol.md, "Rolled
/// back").
extension Node {
    fileprivate static let rollbackRemedy =
        "start the other members, so that they elect a leader. The leader then admits the "
        + "restored member automatically. If too few voters are left for an election, run "
        + "`matriarch quorum force`"

    /// Returns the highest known sequence number of the member's state file, or nil if none is known.
    public func highestSeenSequence(of member: MemberID) -> UInt64? {
        guard let instance = document?.instance(of: member) else { return nil }
        return rollback.furthest(of: member, instance)?.reached
    }

    /// Returns whether a received message may be processed further. Messages are dropped if the sender or
    /// this member was rolled back. This method also records the sender's sequence number, and notifies a
    /// sender that was rolled back.
    ///
    /// - Parameter isAtHome: whether the sender is at the address that the cluster document lists for it.
    mutating func passesRollbackCheck(
        _ envelope: PeerMessage, from sender: Sender, isAtHome: Bool, on channel: InboundLinkID?
    ) -> Bool {
        if case .rolledBack(let verdict) = envelope.body {
            handleRollbackVerdict(verdict, from: sender)
            return false
        }
        if case .consensus(let message) = envelope.body, raft.isOutdated(by: message) {
            if isMember(sender), isExcused(by: message) { endExclusion() }
            return !rollback.isRolledBack
        }
        let isAccused = envelope.life.map { isRolledBack(sender, $0) } ?? false
        if isAccused {
            tellRolledBack(sender, on: channel)
        } else if let life = envelope.life, isAtHome {
            // The sequence number is recorded only for a sender at its listed address. A copy of the
            // machine at another address could reach a higher number, which would make the original look
            // rolled back.
            recordSeenSequence(
                ObservedStateSequence(
                    member: sender.member, instance: sender.instance, nonce: sender.nonce,
                    reached: life.reached))
        }
        guard isAccused || rollback.isRolledBack else { return true }
        // The message is dropped, but without a leader its status report is still stored. The members must
        // know which others are reachable, so that `matriarch quorum force` includes them all.
        if let report = envelope.report, heardLeader == nil, isMember(sender) { hear(report, from: sender) }
        return false
    }

    /// Returns whether the message ends this member's exclusion as rolled back. It does if Raft will adopt
    /// the message's generation (the range of terms that one `matriarch quorum force` starts), and that
    /// generation began after the rollback was detected. Forgotten votes do not matter in a new generation.
    private func isExcused(by message: Message<ClusterDocument>) -> Bool {
        guard let term = rollback.verdict?.term else { return false }
        return raft.adoptsGeneration(of: message, isForsaken: isForsaken)
            && Generation(of: term) < Generation(of: message.term)
    }

    /// Returns whether the given member is waiting to be admitted again because it was rolled back. For
    /// another member, the answer comes from its latest status report.
    func isWaitingAsRolledBack(_ member: MemberID) -> Bool {
        member == me ? rollback.isRolledBack : peers.report(of: member)?.report.rule == Rule.rolledBack.name
    }

    /// The reason and remedy that `matriarch explain` shows when there is no leader and a reachable voter was
    /// rolled back. It is nil in all other cases.
    var rollbackBlockage: ClusterExplanation.WriteBlocker? {
        let restored = (document?.voters.all ?? []).filter { isReachable($0) && isWaitingAsRolledBack($0) }
        guard heardLeader == nil, !restored.isEmpty else { return nil }
        let names = restored.map(\.name).joined(separator: ", ")
        return .init(
            reason:
                "\(names) can't vote after being restored to an older state (such as a snapshot). "
                + "The other members noticed that the agent's state file has gone back in time",
            remedy: Node.rollbackRemedy)
    }

    /// Returns whether the sender's agent started with an older state file than another run of that agent had
    /// written.
    ///
    /// A delayed message from an earlier run of the agent also matches this condition. That is harmless: the
    /// message is dropped, and the current run ignores a `RollbackNotice` that names another run.
    private func isRolledBack(_ sender: Sender, _ life: StateSequence) -> Bool {
        guard isMember(sender), sender.member != me,
            let known = rollback.furthest(of: sender.member, sender.instance)
        else { return false }
        return known.nonce != sender.nonce && life.began < known.reached
    }

    /// Records a peer's sequence number, whether this member saw it or the leader passed it on. Only the
    /// highest number of each peer is kept.
    mutating func recordSeenSequence(_ seen: ObservedStateSequence) {
        guard seen.member != me, document?.instance(of: seen.member) == seen.instance else { return }
        rollback.observe(seen)
    }

    private mutating func tellRolledBack(_ sender: Sender, on channel: InboundLinkID?) {
        let verdict = RollbackNotice(
            nonce: sender.nonce, reached: rollback.furthest(of: sender.member, sender.instance)?.reached ?? 0,
            isLed: raft.leader != nil && raft.leader != sender.member && !rollback.isRolledBack,
            term: raft.term)
        let destination = channel.map { MessageDestination.channel($0) } ?? .member(sender.member)
        send(.rolledBack(verdict), to: destination)
    }

    /// Handles a peer's notice that this member was rolled back. If the notice is valid, this member steps
    /// down, stops taking part in elections, and raises an alarm.
    private mutating func handleRollbackVerdict(_ verdict: RollbackNotice, from sender: Sender) {
        guard isMember(sender), verdict.nonce == nonce, verdict.reached > store.ledger.began,
            let term = verdict.term, Generation(of: term) >= raft.generation
        else { return }
        if rollback.isRolledBack { return rollback.accept(verdict) }
        stepRaft(.stepDown)
        rollback.accept(verdict)
        record(
            .rolledBack, .alarm,
            "this member was restored to an older state (such as a snapshot). It does not vote "
                + "until a leader admits it again, which is automatic. Its agent started with the state file "
                + "at write number \(store.ledger.began), but \(sender.member) has already seen number "
                + "\(verdict.reached)"
        )
        persist()
    }

    /// Sends this member's status to all other members while it is rolled back and knows of no leader. Peers
    /// answer with a new `RollbackNotice`, which says whether a leader can now admit this member again.
    mutating func seekVerdict() {
        guard rollback.verdict?.isLed == false, let document else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        for member in document.members where member.id != me { emit(.send(envelope, to: .member(member.id))) }
    }
}
