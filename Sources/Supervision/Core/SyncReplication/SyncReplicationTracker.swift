import Consensus

/// The state that the primary's agent keeps in memory about its synchronous standbys. The state is kept
/// across Raft terms.
struct SyncReplicationTracker: Sendable {
    /// The time since which too few synchronous standbys have been connected for any commit to be
    /// acknowledged; nil while there are enough.
    private(set) var shortOfStandbysSince: Instant?
    /// The value that was last passed to `changed(to:)`; nil before the first call.
    private var announced: SyncQuorum?

    mutating func observe(isShortOfStandbys: Bool, at now: Instant) {
        shortOfStandbysSince = isShortOfStandbys ? shortOfStandbysSince ?? now : nil
    }

    /// Stores `durability` as the latest known state of synchronous replication.
    ///
    /// - Returns: the previously stored state, or nil if there was none or it is the same.
    mutating func changed(to durability: SyncQuorum) -> SyncQuorum? {
        guard durability != announced else { return nil }
        defer { announced = durability }
        return announced
    }
}
