public import Consensus

/// How far one boot of an agent has got with its state file. Every message carries it.
///
/// A member whose state was rolled back cannot detect that itself. Its peers can, because they remember how
/// far it had got (protocol: Rolled back).
public struct StateSequence: Hashable, Codable, Sendable {
    /// The sequence of the state that was found at this boot.
    public var began: UInt64
    /// The sequence of the newest state that is on disk.
    public var reached: UInt64
}

/// The highest sequence seen of a member's state file, and the boot that reached it.
public struct SeenSequence: Hashable, Codable, Sendable {
    public var member: MemberID
    public var instance: Instance
    public var nonce: BootNonce
    public var reached: UInt64
}

/// What peers send to a boot of an agent whose state is older than one that they have seen.
public struct RollbackVerdict: Hashable, Codable, Sendable {
    /// The boot that is meant. An earlier or later boot ignores the verdict.
    public var nonce: BootNonce
    public var reached: UInt64
    /// Whether there is a leader that can admit the member again.
    public var isLed: Bool
    /// The term of the member that gives the verdict; nil from an agent before release 0.6.
    public var term: Term?
}

extension Rule {
    static let rolledBackFence = Rule(
        name: "rolled-back-fence",
        why: "This member was restored to an older state (such as a snapshot). Its Postgres is "
            + "killed to prevent a split brain.",
        applies: { $0.rollback.isRolledBack && $0.isAlive },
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
            if node.isStopping { return node.farewell }
            if node.rollback.verdict?.isLed == true { return .startOver }
            return .wait(
                "this member was restored to an older state (such as a snapshot). Only a leader can "
                    + "admit it to the cluster again, and there is no leader")
        })
}

/// Detects that a member came back with an older state (protocol: Rolled back).
extension Node {
    fileprivate static let rollbackRemedy =
        "start the other members, so that they elect a leader. The leader then admits the "
        + "restored member automatically. If too few voters are left for an election, run "
        + "`matriarch quorum force`"

    /// How far the member's state file was seen to get; nil when it was never heard.
    public func witnessed(of member: MemberID) -> UInt64? {
        guard let instance = document?.instance(of: member) else { return nil }
        return rollback.furthest(of: member, instance)?.reached
    }

    /// Whether a message may reach the rules. It may not when its sender or this member was rolled back.
    mutating func passesRollbackCheck(
        _ envelope: Envelope, from sender: Sender, isAtHome: Bool, on channel: Channel?
    ) -> Bool {
        if case .rolledBack(let verdict) = envelope.body {
            takeVerdict(verdict, from: sender)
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
            // The sequence of a copy at another address would make its original look rolled back.
            witness(
                SeenSequence(
                    member: sender.member, instance: sender.instance, nonce: sender.nonce,
                    reached: life.reached))
        }
        guard isAccused || rollback.isRolledBack else { return true }
        // Without a leader the members must know of each other, so that a forced quorum includes them all.
        if let report = envelope.report, heardLeader == nil, isMember(sender) { hear(report, from: sender) }
        return false
    }

    /// Whether the message brings a generation that began after this member was found to be rolled back, and
    /// that Raft will adopt.
    private func isExcused(by message: Message<ClusterDocument>) -> Bool {
        guard let verdict = rollback.verdict else { return false }
        return raft.adoptsGeneration(of: message, isForsaken: isForsaken)
            && Generation(of: verdict.term ?? raft.term) < Generation(of: message.term)
    }

    /// Whether the member says that it waits because it was rolled back.
    func isWaitingAsRolledBack(_ member: MemberID) -> Bool {
        member == me ? rollback.isRolledBack : report(of: member)?.report.rule == Rule.rolledBack.name
    }

    /// For `explain`; nil unless a reachable voter was rolled back and there is no leader.
    var rollbackBlockage: Explanation.Blockage? {
        let restored = (document?.voters.all ?? []).filter { isReachable($0) && isWaitingAsRolledBack($0) }
        guard heardLeader == nil, !restored.isEmpty else { return nil }
        let names = restored.map(\.name).joined(separator: ", ")
        return .init(
            reason:
                "\(names) can't vote after being restored to an older state (such as a snapshot). "
                + "The other members noticed that the agent's state file has gone back in time",
            remedy: Node.rollbackRemedy)
    }

    /// Whether this boot of the sender runs with an older state than the sender once had.
    ///
    /// Late messages from a boot that has ended look the same. Dropping them is harmless, and the next boot
    /// ignores the verdict.
    private func isRolledBack(_ sender: Sender, _ life: StateSequence) -> Bool {
        guard isMember(sender), sender.member != me,
            let known = rollback.furthest(of: sender.member, sender.instance)
        else { return false }
        return known.nonce != sender.nonce && life.began < known.reached
    }

    /// Records a sequence that this or another member saw. The highest one counts.
    mutating func witness(_ seen: SeenSequence) {
        guard seen.member != me, document?.instance(of: seen.member) == seen.instance else { return }
        rollback.observe(seen)
    }

    private mutating func tellRolledBack(_ sender: Sender, on channel: Channel?) {
        let verdict = RollbackVerdict(
            nonce: sender.nonce, reached: rollback.furthest(of: sender.member, sender.instance)?.reached ?? 0,
            isLed: raft.leader != nil && raft.leader != sender.member && !rollback.isRolledBack,
            term: raft.term)
        let destination = channel.map { Destination.channel($0) } ?? .member(sender.member)
        send(.rolledBack(verdict), to: destination)
    }

    /// A peer has seen a newer state of this member than the one that it started with.
    private mutating func takeVerdict(_ verdict: RollbackVerdict, from sender: Sender) {
        guard isMember(sender), verdict.nonce == nonce, verdict.reached > store.ledger.began,
            Generation(of: verdict.term ?? raft.term) >= raft.generation
        else { return }
        if rollback.isRolledBack { return rollback.accept(verdict) }
        drive(.stepDown)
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

    /// Asks the other members again whether there is a leader that can admit this one.
    mutating func seekVerdict() {
        guard rollback.verdict?.isLed == false, let document else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        for member in document.members where member.id != me { emit(.send(envelope, to: .member(member.id))) }
    }
}
