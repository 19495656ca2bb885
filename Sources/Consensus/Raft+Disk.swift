/// A summary of the persistent Raft state (`HardState`) as one write puts it on disk. `Raft.durable` holds
/// the summary of the last completed write (protocol: What is on disk).
public struct DurableStateSummary: Hashable, Sendable {
    public var term: Term = 0
    public var accepted: Version = .none
    public var committed: Version = .none
    /// The nonce of the candidate for which this member voted in `term`, or nil if the written state contains
    /// no vote.
    var votedNonce: BootNonce?
    /// The longer of the lease durations in the accepted and the committed document. After a reboot, the
    /// member waits out this duration before it votes.
    var longestLease: Duration = .zero
}

/// Tracks the writes of the persistent Raft state that were requested but are not yet confirmed, oldest
/// first.
struct WriteQueue: Hashable, Sendable {
    struct Write: Hashable, Sendable {
        var token: UInt64
        var mark: DurableStateSummary
    }

    /// The maximum number of pending writes that are tracked separately. Beyond this limit, a new write
    /// replaces the newest tracked one. The replaced write then counts as durable later than it really is,
    /// but never earlier.
    static let limit = 64

    private(set) var known = DurableStateSummary()
    private(set) var pending: [Write] = []
    private var newest: UInt64 = 0
    /// Whether the persistent state has changed since the last write was requested.
    var isStale = false

    /// Whether every change of the persistent state is on disk.
    var isSettled: Bool { pending.isEmpty && !isStale }

    mutating func start(at mark: DurableStateSummary) { known = mark }

    mutating func order(_ mark: DurableStateSummary) -> UInt64 {
        newest += 1
        isStale = false
        if pending.count == WriteQueue.limit { pending.removeLast() }
        pending.append(Write(token: newest, mark: mark))
        return newest
    }

    mutating func done(_ token: UInt64) {
        invariant(
            token <= newest,
            "Raft write \(token) was reported as on disk, but the last request is \(newest)")
        while let first = pending.first, first.token <= token {
            known = first.mark
            pending.removeFirst()
        }
    }
}

extension Raft {
    /// Applies `change` to the persistent state, and marks that state as needing a write. All changes must go
    /// through this function, so that each is written to disk before another member can rely on it.
    mutating func changeHard(_ change: (inout HardState<Document>) -> Void) {
        change(&hard)
        writes.isStale = true
        let isViewStale =
            hard.acceptedVersion != register.accepted || hard.committedVersion != register.committed
        if isViewStale { viewRegister() }
    }

    /// A summary of the state that a write would put on disk if it were requested now.
    var mark: DurableStateSummary {
        DurableStateSummary(
            term: hard.term, accepted: register.accepted, committed: register.committed,
            votedNonce: hard.votedFor?.nonce, longestLease: register.longestLease)
    }

    /// Requests a write of the persistent state if that state has changed since the last request.
    mutating func flushWrites() {
        guard writes.isStale else { return }
        effects.append(.persist(writes.order(mark)))
    }

    /// Sends `message` only once the current term and this member's vote in that term are on disk. Otherwise
    /// a member that crashed could forget its vote, and vote twice in one term.
    mutating func sendOnceDurable(_ message: Message<Document>, to member: MemberID) {
        if durable.term == hard.term, durable.votedNonce == hard.votedFor?.nonce {
            effects.append(.send(message, to: member))
        } else {
            flushWrites()
            effects.append(.sendWhenDurable(message, to: member))
        }
    }

    mutating func persisted(_ token: PersistToken) {
        let before = durable
        writes.done(token)
        guard durable != before else { return }
        switch role {
        case .follower(let follower):
            if durable.accepted != before.accepted { answerAgain(follower) }
        case .candidate(let candidate):
            countVotes(candidate)
        case .leader(var leader):
            leader.coverOwnRound(durable)
            role = .leader(leader)
            extendLease()
            commitWhatMajorityHolds()
        }
    }
}
