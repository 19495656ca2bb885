import Consensus

/// The history of the Raft leader's Postgres as the primary during the current term: when it started to
/// accept clients, when it died, and how often it was started.
struct PrimaryTermState: Sendable {
    /// When Postgres began to accept clients. Nil before that, and nil again after Postgres has died.
    private(set) var openedAt: Instant?
    /// When the first standby began to stream from this primary; nil until then.
    private(set) var followedAt: Instant?
    /// The number of times that Postgres was started since it last began to accept clients.
    private(set) var restarts = 0
    /// When Postgres last died in this term; nil if it has not died. The value is kept after a restart.
    private(set) var diedAt: Instant?
    /// The number of the Raft heartbeat round that announced the death of Postgres to the other members; nil
    /// if there was no such announcement.
    private(set) var closingRound: UInt64?
    /// Whether the last checkpoint that the agent requested in this term succeeded.
    private(set) var isCheckpointed = false
    /// Whether Postgres kept running as the primary from an earlier term into this one.
    private(set) var isResumed = false
    /// Whether Postgres was stopped for planned work, such as a major upgrade, and has not accepted clients
    /// since. That stop does not count as a failure.
    private(set) var isStoppedOnPurpose = false

    mutating func resumed() { isResumed = true }
    mutating func starting() { restarts += 1 }
    /// Lowers `restarts` in advance, so that the start after an operator's restart does not count as a failed
    /// start.
    mutating func stoppingForRestart() { restarts -= 1 }
    mutating func stoppingOnPurpose() { isStoppedOnPurpose = true }
    mutating func opened(at now: Instant) {
        openedAt = now
        restarts = 0
        isStoppedOnPurpose = false
    }
    mutating func followed(at now: Instant) { followedAt = now }
    mutating func checkpointEnded(succeeded: Bool) { isCheckpointed = succeeded }
    mutating func died(at now: Instant) {
        diedAt = now
        openedAt = nil
    }
    mutating func announcedDeath(in round: UInt64?) { closingRound = round }

    func checkInvariants() {
        if let openedAt, let diedAt {
            invariant(diedAt <= openedAt, "Postgres is recorded as accepting writes, although it has exited")
        }
    }
}
