import Consensus

/// The state of a replication slot that a user has created on the primary, measured against the limit
/// `max_slot_wal_keep_size`. Postgres invalidates a slot that exceeds the limit.
public struct ConsumerSlot: Hashable, Sendable {
    var name: String
    /// Whether a consumer is connected to the slot.
    var isActive: Bool
    /// The amount of WAL that the slot retains.
    var retainedBytes: UInt64
    /// How much more WAL may be written before the slot exceeds the limit.
    var safeBytes: UInt64
    /// Postgres' reason for invalidating the slot, such as `wal_removed`; nil while the slot is usable.
    var invalidation: String?

    public init(name: String, isActive: Bool, retainedBytes: UInt64, safeBytes: UInt64, invalidation: String?)
    {
        (self.name, self.isActive, self.invalidation) = (name, isActive, invalidation)
        (self.retainedBytes, self.safeBytes) = (retainedBytes, safeBytes)
    }

    /// The slot's problem, or nil if the slot has used less than half of the limit. The problem is a warning
    /// until three quarters are used. The alarm then stays active until the use falls below half.
    var problem: Problem? {
        let drop = "select pg_drop_replication_slot('\(name)')"
        if let invalidation {
            let why =
                invalidation == "wal_removed"
                ? "it needed more WAL than max_slot_wal_keep_size allows" : invalidation
            return .alarm(
                .slotLost, part: name,
                "Postgres has invalidated the replication slot \(name) (\(why)), so its consumer "
                    + "can't continue",
                remedy:
                    "drop the slot: \(drop). Then give the consumer a new slot and a full copy of the data")
        }
        guard retainedBytes >= safeBytes else { return nil }
        let consumer = isActive ? "its consumer is connected but behind" : "its consumer is not connected"
        let left = safeBytes == 0 ? "at the next checkpoint" : "after \(safeBytes.byteSize) more WAL"
        let problem = Problem.alarm(
            .slotAtRisk, part: name,
            "the replication slot \(name) retains \(retainedBytes.byteSize) of WAL, and \(consumer). "
                + "Postgres may invalidate the slot \(left)",
            remedy:
                "have the consumer catch up. If the disks have room, gain time with `matriarch config set "
                + "max_slot_wal_keep_size=SIZE`. Only if the consumer is gone for good: \(drop)")
        return retainedBytes / 3 >= safeBytes ? problem : problem.routine(for: nil)
    }
}

extension Node {
    /// The latest measurement of the users' slots on the local primary. It is nil if this member is not the
    /// primary, or if nothing has been measured since the primary began to accept clients.
    var consumerSlots: [ConsumerSlot]? { vacuumHorizon == nil ? nil : health.sample?.slots }

    var slotProblems: [Problem] { consumerSlots?.compactMap(\.problem) ?? [] }
}
