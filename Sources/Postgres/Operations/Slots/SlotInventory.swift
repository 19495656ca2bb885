internal import Platform
internal import Supervision

/// Queries the replication slots of the local Postgres, and builds the `SlotReport` that describes them
/// (protocol: Logical slots).
struct SlotInventory {
    let context: OperationContext

    /// A query for a hash of all logical slots. The hash changes when a logical slot is created, dropped or
    /// advanced, and is null while there is no logical slot.
    static let slotDigest = """
        select sum(hashtext(concat(slot_name, datoid, plugin, two_phase, confirmed_flush_lsn)))
        from pg_get_replication_slots() where slot_type = 'logical' and not temporary
        """

    func slotReport(_ session: Connection, isStandby: Bool) throws -> SlotReport {
        guard isStandby else {
            var report = try primarySlots(session, until: context.deadline)
            report.oldestLog = try oldestWAL(session)
            return report
        }
        var report = SlotReport(era: nil, logical: try standbySlots(session))
        let syncs = "select current_setting('sync_replication_slots', true)"
        if try !report.logical.isEmpty && session.query(syncs, until: context.deadline).value == "on" {
            report.syncsSlots = true
        }
        return report
    }

    /// Returns the local logical slots. The property `copy` is set on each slot that is a copy of a slot on
    /// the primary. A slot that Postgres created through `sync_replication_slots` always counts as a copy.
    func standbySlots(_ session: Connection, isPromoted: Bool = false) throws -> [LogicalSlot] {
        let copies = try SlotCopyRegistry.read(context.instance).copies
        return try logicalSlots(session, isStandby: !isPromoted, until: context.deadline).map { slot in
            var slot = slot
            slot.copy =
                copies[slot.name]
                ?? (slot.isSynced == true ? SlotCopyState(provenIn: SlotCopyRegistry.synced) : nil)
            return slot
        }
    }

    /// Returns the primary's logical slots, and the `catalog_xmin` that each standby's physical slot retains.
    ///
    /// The order of the queries matters. A standby's copy of a logical slot is proven safe from vacuum by
    /// comparing it with the original slot as it was *after* the retention had been observed. So the physical
    /// slots are read first.
    func primarySlots(_ session: Connection, until limit: Deadline) throws -> SlotReport {
        let era = try session.query(
            """
            select left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) || '/'
                || extract(epoch from pg_postmaster_start_time())
            """, until: limit
        ).value
        let held = try session.query(
            """
            select slot_name, catalog_xmin from pg_replication_slots
            where slot_type = 'physical' and catalog_xmin is not null and starts_with(slot_name, 'matriarch_')
            order by slot_name
            """, until: limit
        ).cells.compactMap { row -> RetainedCatalogXmin? in
            guard let slot = row[0], let xmin = row[1].flatMap({ TransactionID($0) }) else { return nil }
            return RetainedCatalogXmin(slot: slot, xmin: xmin)
        }
        let slots = try logicalSlots(session, isStandby: false, until: limit).filter { !$0.isLost }
        return SlotReport(era: era, held: slots.isEmpty ? [] : held, logical: slots)
    }

    /// Returns the LSN at which the oldest segment in `pg_wal` begins; nil if there is no segment.
    ///
    /// Segment names have a fixed length, so the smallest name, ignoring the timeline, is that of the oldest
    /// segment. Recycled segments do not interfere, because they are renamed to future segment numbers.
    func oldestWAL(_ session: Connection) throws -> LSN? {
        let row = try session.query(
            """
            select min(substr(name, 9)), pg_size_bytes(current_setting('wal_segment_size'))
            from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'
            """, until: context.deadline
        ).first
        guard let name = row?[0], let bytes = row?[1].flatMap({ UInt64($0) }),
            let segment = WALNames.segment("00000000" + name, segmentBytes: bytes)
        else { return nil }
        return LSN(segment.number * bytes)
    }

    /// Reads the logical slots from `pg_replication_slots`, except for any slot that is still being created.
    /// Columns that older Postgres versions lack are read through `to_jsonb`, so that one query works on all
    /// versions.
    private func logicalSlots(
        _ session: Connection, isStandby: Bool, until limit: Deadline
    ) throws -> [LogicalSlot] {
        try session.query(
            """
            select slot_name, database, plugin, confirmed_flush_lsn, catalog_xmin,
                   restart_lsn is null or wal_status = 'lost' or database is null or catalog_xmin is null
                   or coalesce(j->>'conflicting', 'false') = 'true' or j->>'invalidation_reason' is not null,
                   two_phase, j->>'failover', j->>'synced'
            from pg_replication_slots s, to_jsonb(s) j
            where slot_type = 'logical' and not temporary order by slot_name
            """, until: limit
        ).cells.compactMap { row in
            guard let name = row[0], let plugin = row[2], let confirmed = row[3].flatMap({ LSN($0) }) else {
                return nil
            }
            var slot = LogicalSlot(
                name: name, database: row[1] ?? "", plugin: plugin, confirmed: confirmed,
                catalogXmin: row[4].flatMap { TransactionID($0) } ?? TransactionID(0), isLost: row[5] == "t")
            (slot.isTwoPhase, slot.isFailover) = (row[6] == "t", row[7] == "true")
            // The `synced` flag stays set after a promotion, but has no meaning on a primary.
            if isStandby, row[8] == "true" { slot.isSynced = true }
            return slot
        }
    }
}
