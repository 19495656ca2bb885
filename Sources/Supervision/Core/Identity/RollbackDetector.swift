import Consensus

/// The data for detecting that a member was rolled back, which means restored to an older state such as a
/// snapshot. It holds the highest known sequence number (write count) of each peer's state file, and whether
/// this node itself was rolled back (docs/internals/protocol.md, "Rolled back").
struct RollbackDetector: Sendable {
    /// The highest known sequence number of each peer, sorted by member. A change to this list causes no
    /// write of the state file; the list is saved with the next write that happens for another reason.
    private(set) var seen: [ObservedStateSequence]
    /// A peer's notice that this node was rolled back; nil if there has been none. The notice stays in force
    /// until `matriarch quorum force` is run.
    private(set) var verdict: RollbackNotice?

    init(seen: [ObservedStateSequence]) { self.seen = seen }

    var isRolledBack: Bool { verdict != nil }

    func furthest(of member: MemberID, _ instance: StateDirectoryID) -> ObservedStateSequence? {
        seen.first { $0.member == member && $0.instance == instance }
    }

    /// Records a peer's sequence number, unless a higher number is already known for that peer.
    mutating func observe(_ sequence: ObservedStateSequence) {
        if let known = furthest(of: sequence.member, sequence.instance) {
            let isOtherBoot = known.nonce != sequence.nonce && sequence.reached == known.reached
            guard sequence.reached > known.reached || isOtherBoot else { return }
        }
        seen.removeAll { $0.member == sequence.member }
        seen.append(sequence)
        seen.sort { $0.member < $1.member }
    }

    /// Forgets all sequence numbers and the rollback notice after `matriarch quorum force` has started a new
    /// generation of Raft terms. Votes and promises from earlier generations no longer count, so a member
    /// that has forgotten them is no danger.
    mutating func generationChanged() {
        seen = []
        verdict = nil
    }

    /// Stores a peer's notice that this node was rolled back. If a notice is already stored, only its `isLed`
    /// (whether the cluster has a leader) is updated.
    mutating func accept(_ new: RollbackNotice) {
        if verdict == nil { verdict = new }
        verdict?.isLed = new.isLed
    }
}
