/// The Raft values that must never decrease. `checkInvariants` compares them after each step with their
/// values after the previous step.
struct MonotonicRaftState: Hashable, Sendable {
    var term: Term
    var accepted: Version
    var committed: Version
}

extension Raft {
    mutating func checkInvariants() {
        let reached = MonotonicRaftState(
            term: hard.term, accepted: register.accepted, committed: register.committed)
        invariant(
            reached.term >= floor.term,
            "the Raft term went back from \(floor.term) to \(reached.term)")
        invariant(
            reached.accepted >= floor.accepted,
            "the accepted Raft version went back from \(floor.accepted)")
        invariant(
            reached.committed >= floor.committed,
            "the committed Raft version went back from \(floor.committed)")
        invariant(
            reached.committed <= reached.accepted,
            "Raft version \(reached.committed) was committed but not accepted")
        invariant(
            reached.accepted.term <= hard.term,
            "Raft version \(reached.accepted) is newer than the current term \(hard.term)")
        invariant(
            reached.accepted == .none || Generation(of: reached.accepted.term) == generation,
            "Raft version \(reached.accepted) is not of the generation of term \(hard.term)")
        invariant(
            (promise?.term ?? 0) <= hard.term,
            "a Raft promise was made in a term after the current term \(hard.term)")
        floor = reached
        switch role {
        case .follower: break
        case .candidate(let candidate):
            invariant(
                candidate.isPreVote || hasOwnVote,
                "the Raft candidate of term \(hard.term) has not voted for itself")
        case .leader:
            invariant(
                hasOwnVote, "the Raft leader of term \(hard.term) has not voted for itself")
            invariant(
                releasedTerm < hard.term,
                "this node is still the Raft leader of term \(hard.term), which it gave up")
            invariant(
                reached.accepted.term == hard.term,
                "the Raft leader of term \(hard.term) has old version \(reached.accepted)"
            )
        }
    }

    var hasOwnVote: Bool {
        hard.votedFor?.candidate == identity.member && hard.votedFor?.nonce == identity.nonce
    }
}
