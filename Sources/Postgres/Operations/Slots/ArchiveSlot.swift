internal import Supervision

/// Maintains the physical replication slot with which a member retains WAL that may not be archived yet. If
/// the primary fails, its successor can then still archive that WAL (docs/internals/archive.md: Archiving).
struct ArchiveSlot {
    let context: OperationContext
    let session: Connection

    /// The name of the slot. It can't collide with the slot for a member, because the names of those slots
    /// always end in a hash.
    static let name = "matriarch_archive"

    /// Creates, advances or drops the slot, as `hold` requests.
    ///
    /// - Parameter isLost: Is set to true if Postgres has removed WAL that the slot was meant to retain.
    func maintain(_ hold: ArchiveWALRetention, isStandby: Bool, isLost: inout Bool) throws {
        let status = try query(
            "select coalesce(wal_status, '') from pg_replication_slots where slot_name = $1")
        if status != nil, status == "lost" || hold == .release {
            _ = try query("select pg_drop_replication_slot($1)")
        }
        guard case .keep(let from) = hold else { return }
        // A primary retains its own unarchived WAL even without a slot. So on a primary, an invalidated slot
        // counts as a loss only if the WAL at `from` is really gone.
        if status == "lost" { isLost = try isStandby || !hasWAL(at: from) }
        if status == nil || status == "lost" {
            _ = try query("select pg_create_physical_replication_slot($1, true)")
        }
        guard let from else { return }
        let end = isStandby ? "pg_last_wal_replay_lsn()" : "pg_current_wal_flush_lsn()"
        _ = try query(
            """
            select pg_replication_slot_advance(slot_name, goal)
            from pg_replication_slots, least($2::pg_lsn, \(end)) goal
            where slot_name = $1 and restart_lsn < goal
            """, from.description)
    }

    private func hasWAL(at lsn: LSN?) throws -> Bool {
        guard let lsn, let oldest = try SlotInventory(context: context).oldestWAL(session) else {
            return false
        }
        return oldest <= lsn
    }

    private func query(_ statement: String, _ values: String...) throws -> String? {
        try session.query(statement, [Self.name] + values, until: context.deadline).value
    }
}
