import Consensus

/// How the leader's Postgres has fared as primary in this term.
struct PrimaryRun: Sendable {
    /// When Postgres began to take clients; nil before that, and again once it has died.
    private(set) var openedAt: Instant?
    /// When the first standby began to stream from this primary.
    private(set) var followedAt: Instant?
    /// Starts of Postgres since it was last open.
    private(set) var restarts = 0
    private(set) var diedAt: Instant?
    /// The round of heartbeats that told every member that Postgres has died.
    private(set) var closingRound: UInt64?
    /// When this primary was last seen to have the fault in `Health.primaryFault`.
    private(set) var lastFaultAt: Instant?
    /// The last checkpoint that was ordered in this term succeeded.
    private(set) var isCheckpointed = false
    /// Postgres ran on as primary from an earlier term.
    private(set) var isResumed = false
    /// Postgres was stopped for a major upgrade, and has not opened since.
    private(set) var isStoppedForUpgrade = false

    mutating func resumed() { isResumed = true }
    mutating func starting() { restarts += 1 }
    /// The start after an operator's restart does not count as a failed one.
    mutating func stoppingForRestart() { restarts -= 1 }
    mutating func stoppingForUpgrade() { isStoppedForUpgrade = true }
    mutating func opened(at now: Instant) { (openedAt, restarts, isStoppedForUpgrade) = (now, 0, false) }
    mutating func followed(at now: Instant) { followedAt = now }
    mutating func checkpointEnded(succeeded: Bool) { isCheckpointed = succeeded }
    mutating func died(at now: Instant) { (diedAt, openedAt) = (now, nil) }
    mutating func announcedDeath(in round: UInt64?) { closingRound = round }
    mutating func faultSeen(at now: Instant) { lastFaultAt = now }
    mutating func faultOver() { lastFaultAt = nil }

    func checkInvariants() {
        if let openedAt, let diedAt {
            invariant(diedAt <= openedAt, "Postgres is recorded as accepting writes, although it has exited")
        }
    }
}
