public import Supervision

/// Reads from Postgres how close the users' replication slots are to being invalidated.
extension ConsumerSlot {
    /// The query for the five slots that are invalidated, or closest to `max_slot_wal_keep_size`. It returns
    /// no rows on a standby. Matriarch's own slots are excluded, because the agent recreates them.
    ///
    /// Postgres gives the reason for an invalidation from version 17. Before that, a primary invalidates a
    /// slot only by removing its WAL. In version 16, a slot may also have conflicted with recovery.
    public static let question = """
        select slot_name, active,
               greatest(pg_current_wal_lsn() - restart_lsn, 0)::bigint, greatest(safe_wal_size, 0),
               coalesce(j->>'invalidation_reason', case
                   when j->>'conflicting' = 'true' then 'it conflicted with recovery'
                   when wal_status = 'lost' then 'wal_removed' end) reason
        from pg_replication_slots s, to_jsonb(s) j
        where not pg_is_in_recovery() and not temporary and slot_name not like 'matriarch\\_%'
              and (wal_status = 'lost' or safe_wal_size is not null or j->>'invalidation_reason' is not null)
        order by safe_wal_size nulls first, slot_name limit 5
        """

    public init(row: [String?]) {
        self.init(
            name: row[0] ?? "", isActive: row[1] == "t", retainedBytes: row[2].flatMap { UInt64($0) } ?? 0,
            safeBytes: row[3].flatMap { UInt64($0) } ?? 0, invalidation: row[4])
    }
}
