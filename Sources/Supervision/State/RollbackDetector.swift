import Consensus

/// How far each peer's state file was seen to get, and whether this node's own was rolled back
/// (protocol: Rolled back).
struct RollbackDetector: Sendable {
    /// Sorted by member. It is saved along with whatever else is written to the state file.
    private(set) var seen: [SeenSequence]
    /// Set once a peer has found that this node runs with an older state than it once had. It stays set
    /// until a quorum is forced.
    private(set) var verdict: RollbackVerdict?

    init(seen: [SeenSequence]) { self.seen = seen }

    var isRolledBack: Bool { verdict != nil }

    func furthest(of member: MemberID, _ instance: Instance) -> SeenSequence? {
        seen.first { $0.member == member && $0.instance == instance }
    }

    /// Keeps the furthest sequence of each member.
    mutating func observe(_ sequence: SeenSequence) {
        if let known = furthest(of: sequence.member, sequence.instance) {
            let isOtherBoot = known.nonce != sequence.nonce && sequence.reached == known.reached
            guard sequence.reached > known.reached || isOtherBoot else { return }
        }
        seen.removeAll { $0.member == sequence.member }
        seen.append(sequence)
        seen.sort { $0.member < $1.member }
    }

    /// No vote or promise of an earlier generation counts, so it does not matter who has forgotten one.
    mutating func generationChanged() { (seen, verdict) = ([], nil) }

    /// A later verdict updates only whether the cluster has a leader.
    mutating func accept(_ new: RollbackVerdict) {
        if verdict == nil { verdict = new }
        verdict?.isLed = new.isLed
    }
}
