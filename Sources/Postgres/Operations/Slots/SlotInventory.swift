internal import Platform
internal import Supervision

/// Reads which logical slots exist on this server, for reports (protocol: Logical slots).
struct SlotInventory {
    let context: OperationContext

    /// Changes when a logical slot is created, dropped or advanced; null while there is none.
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

    /// The logical slots here, with what is known of those that are copies. Every synced slot is a copy.
    func standbySlots(_ session: Connection, isPromoted: Bool = false) throws -> [LogicalSlot] {
        let copies = try SlotRecord.read(context.instance).copies
        return try logicalSlots(session, isStandby: !isPromoted, until: context.deadline).map { slot in
            var slot = slot
            slot.copy =
                copies[slot.name] ?? (slot.isSynced == true ? SlotCopy(provenIn: SlotRecord.synced) : nil)
            return slot
        }
    }

    /// Reads the catalog horizons held for standbys first, and the slots afterwards, because only a slot that
    /// was read later proves a copy.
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
        ).cells.compactMap { row -> HeldCatalog? in
            guard let slot = row[0], let xmin = row[1].flatMap({ TransactionID($0) }) else { return nil }
            return HeldCatalog(slot: slot, xmin: xmin)
        }
        let slots = try logicalSlots(session, isStandby: false, until: limit).filter { !$0.isLost }
        return SlotReport(era: era, held: slots.isEmpty ? [] : held, logical: slots)
    }

    /// Segment names have a fixed length, so without the timeline the least name is the oldest. Recycled
    /// segments have later names.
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

    /// Columns that older versions lack are read through JSON. A slot that is being created is left out.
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
            // The mark stays after a promotion, and means nothing there.
            if isStandby, row[8] == "true" { slot.isSynced = true }
            return slot
        }
    }
}
