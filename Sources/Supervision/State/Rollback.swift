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
}

extension Rule {
    static let rolledBackFence = Rule(
        name: "rolled-back-fence",
        why: "A member restored to an older state may have forgotten its votes, so its Postgres is killed.",
        applies: { $0.rollback.isRolledBack && $0.isAlive },
        action: { _ in .kill("this member was restored to an older state") })

    static let rolledBack = Rule(
        name: "rolled-back",
        why: "A member that was restored to an older state must rejoin as a new instance.",
        remedy: "start the other members: their leader admits this one again",
        applies: { $0.rollback.isRolledBack },
        action: { node in
            if node.isStopping { return node.farewell }
            if node.rollback.verdict?.isLed == true { return .startOver }
            return .wait(
                "this member was restored to an older state, and there is no leader to admit it again")
        })
}

/// Detects that a member came back with an older state (protocol: Rolled back).
extension Node {
    /// How far the member's state file was seen to get; nil when it was never heard.
    public func witnessed(of member: MemberID) -> UInt64? {
        guard let instance = document?.instance(of: member) else { return nil }
        return rollback.furthest(of: member, instance)?.reached
    }

    /// Whether this boot of the sender runs with an older state than the sender once had. If not, records its
    /// sequence.
    ///
    /// Late messages from a boot that has ended look the same. Dropping them is harmless, and the next boot
    /// ignores the verdict.
    mutating func isRolledBack(_ sender: Sender, _ life: StateSequence) -> Bool {
        guard isMember(sender), sender.member != me else { return false }
        if let known = rollback.furthest(of: sender.member, sender.instance), known.nonce != sender.nonce,
            life.began < known.reached
        {
            return true
        }
        witness(
            SeenSequence(
                member: sender.member, instance: sender.instance, nonce: sender.nonce, reached: life.reached))
        return false
    }

    /// Records a sequence that this or another member saw. The highest one counts.
    mutating func witness(_ seen: SeenSequence) {
        guard seen.member != me, document?.instance(of: seen.member) == seen.instance else { return }
        rollback.observe(seen)
    }

    mutating func tellRolledBack(_ sender: Sender, on channel: Channel?) {
        let verdict = RollbackVerdict(
            nonce: sender.nonce, reached: rollback.furthest(of: sender.member, sender.instance)?.reached ?? 0,
            isLed: raft.leader != nil && raft.leader != sender.member && !rollback.isRolledBack)
        let destination = channel.map { Destination.channel($0) } ?? .member(sender.member)
        send(.rolledBack(verdict), to: destination)
    }

    /// A peer has seen a newer state of this member than the one that it started with.
    mutating func takeVerdict(_ verdict: RollbackVerdict, from sender: Sender) {
        guard isMember(sender), verdict.nonce == nonce, verdict.reached > store.ledger.began else { return }
        if rollback.isRolledBack { return rollback.accept(verdict) }
        drive(.stepDown)
        rollback.accept(verdict)
        record(
            .rolledBack, .alarm,
            "\(sender.member) has seen version \(verdict.reached) of this member's state file, but it "
                + "started with version \(store.ledger.began): it was restored to an older state, and must "
                + "not vote with it"
        )
        persist()
    }

    /// Asks the other members again whether there is a leader that can admit this one.
    mutating func seekVerdict() {
        guard rollback.verdict?.isLed == false, let document else { return }
        for member in document.members where member.id != me {
            send(.news, to: .member(member.id))
        }
    }
}
