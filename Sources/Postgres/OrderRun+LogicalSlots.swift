internal import Consensus
internal import Platform
internal import Supervision

/// Copies of the primary's logical slots on a standby (protocol: Logical slots).
extension OrderRun {
    /// Of sessions that may take long: unlike those of the agent itself, a promotion ends them.
    private static let applicationName = "matriarchd-slots"
    private static let sourcePatience = Duration.seconds(3)
    private static let advancePatience = Duration.seconds(30)
    private static let checkpointPatience = Duration.seconds(600)
    /// A decoder's snapshot lists transactions: kilobytes.
    static let snapshotBytes = 16 << 20
    /// How often a slot may move on while it is read.
    private static let readAttempts = 3

    private func openLongSession(database: String) throws(PostgresError) -> Session {
        var parameters = site.localParameters
        parameters["dbname"] = database
        parameters["application_name"] = Self.applicationName
        return try Session.open(parameters, until: deadline)
    }

    // MARK: a round

    func tendCopies(_ session: Session, _ care: SlotCare) throws {
        var record = try SlotRecord.read(site)
        if record.copies.isEmpty { return }
        for mark in care.marks where record.copies[mark.slot] != nil {
            record.note(mark.slot, provenIn: mark.provenIn)
        }
        try record.write()
        for name in care.drop where record.copies[name] != nil {
            try dropCopy(session, name)
            note("the copy of the logical slot \(name) is dropped: it is not needed here any more")
        }
        let trouble = advance(care.advance)
        record.keepOnly(
            try session.query(
                "select slot_name from pg_replication_slots where slot_type = 'logical'", until: deadline
            ).cells.compactMap { $0[0] })
        try record.write()
        if record.copies.isEmpty { _ = try session.query("select pg_reload_conf()", until: deadline) }
        if let trouble { throw trouble }
    }

    private func dropCopy(_ session: Session, _ name: String) throws(PostgresError) {
        _ = try session.query(
            """
            select pg_terminate_backend(active_pid, 5000) from pg_replication_slots
            where slot_name = $1 and active_pid is not null
            """, [name], until: deadline)
        _ = try session.query(
            """
            select pg_drop_replication_slot(slot_name) from pg_replication_slots
            where slot_name = $1 and slot_type = 'logical'
            """, [name], until: deadline)
    }

    /// - Returns: what stood in the way of the first that could not be moved; the others are.
    private func advance(_ steps: [SlotCare.Advance]) -> PostgresError? {
        var trouble: PostgresError?
        for step in steps {
            do {
                let session = try openLongSession(database: step.database)
                _ = try session.query(
                    "select pg_replication_slot_advance($1, $2::pg_lsn)", [step.slot, step.to.description],
                    until: Deadline.after(Self.advancePatience))
            } catch {
                trouble = trouble ?? error
                // Ended, perhaps by a promotion, which waits for the end of this round.
                guard case .server(let state) = error.kind, state.category != "57" else { return trouble }
            }
        }
        return trouble
    }

    // MARK: what is there

    /// First what is held back for standbys, then the slots: a copy counts as proven by a slot that was read
    /// after that.
    func slotReport(_ session: Session, isStandby: Bool) throws -> SlotReport {
        if isStandby {
            let copies = try SlotRecord.read(site).copies
            let slots = try logicalSlots(session).map { slot in
                var slot = slot
                slot.copy = copies[slot.name]
                return slot
            }
            return SlotReport(era: nil, logical: slots)
        }
        let era = try session.query(
            """
            select left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) || '/'
                || extract(epoch from pg_postmaster_start_time())
            """, until: deadline
        ).value
        let held = try session.query(
            """
            select slot_name, catalog_xmin from pg_replication_slots
            where slot_type = 'physical' and catalog_xmin is not null and starts_with(slot_name, 'matriarch_')
            order by slot_name
            """, until: deadline
        ).cells.compactMap { row -> HeldCatalog? in
            guard let slot = row[0], let xmin = row[1].flatMap({ TransactionID($0) }) else { return nil }
            return HeldCatalog(slot: slot, xmin: xmin)
        }
        let slots = try logicalSlots(session).filter { !$0.isLost }
        var report = SlotReport(era: era, held: slots.isEmpty ? [] : held, logical: slots)
        report.oldestLog = try oldestLog(session)
        return report
    }

    /// Names of segments have one length: without the timeline the least is the oldest. Those that wait to be
    /// written have later ones.
    private func oldestLog(_ session: Session) throws -> LSN? {
        let row = try session.query(
            """
            select min(substr(name, 9)), pg_size_bytes(current_setting('wal_segment_size'))
            from pg_ls_waldir() where name ~ '^[0-9A-F]{24}$'
            """, until: deadline
        ).first
        guard let name = row?[0], let bytes = row?[1].flatMap({ UInt64($0) }),
            let segment = WALNames.segment("00000000" + name, segmentBytes: bytes)
        else { return nil }
        return LSN(segment.number * bytes)
    }

    /// Without those that Postgres 17 carries over itself; what older versions do not know is asked for as
    /// JSON.
    private func logicalSlots(_ session: Session) throws -> [LogicalSlot] {
        try session.query(
            """
            select slot_name, database, plugin, confirmed_flush_lsn, catalog_xmin,
                   restart_lsn is null or wal_status = 'lost'
                   or coalesce(to_jsonb(s)->>'conflicting', 'false') = 'true'
                   or to_jsonb(s)->>'invalidation_reason' is not null
            from pg_replication_slots s
            where slot_type = 'logical' and not temporary
                and coalesce(to_jsonb(s)->>'failover', 'false') = 'false'
            order by slot_name
            """, until: deadline
        ).cells.compactMap { row in
            guard let name = row[0], let database = row[1], let plugin = row[2],
                let confirmed = row[3].flatMap({ LSN($0) }), let xmin = row[4].flatMap({ TransactionID($0) })
            else { return nil }
            return LogicalSlot(
                name: name, database: database, plugin: plugin, confirmed: confirmed, catalogXmin: xmin,
                isLost: row[5] == "t")
        }
    }

    // MARK: fetching

    /// Everything that takes long comes before the start that loads them: also the checkpoint that the stop
    /// would make.
    func fetchSlots(_ plan: SlotFetchPlan) throws {
        let files = SlotFiles(site: site)
        try files.discardFetched()
        let session = try plan.source.session(from: site, until: Deadline.after(Self.sourcePatience))
        var reasons: [String] = []
        var laid: [String] = []
        for name in plan.slots {
            do {
                let (slot, snapshot) = try read(name, session)
                try checkWAL(for: slot)
                try files.lay(slot, snapshot: snapshot)
                laid.append(name)
            } catch {
                reasons.append("\(name): \(error)")
            }
        }
        guard !laid.isEmpty else {
            throw PostgresError.refused(
                "copying logical slots of \(plan.source.member)", reasons.joined(separator: "; "))
        }
        if !reasons.isEmpty {
            note("not all logical slots can be copied: \(reasons.joined(separator: "; "))")
        }
        let own = try openLongSession(database: "postgres")
        _ = try own.query("checkpoint", until: Deadline.after(Self.checkpointPatience))
    }

    /// The slot as the primary has it on its disk, and what its decoder knew where decoding begins.
    ///
    /// Without that snapshot a decoder waits for all transactions of that moment to end, and leaves out who
    /// commits meanwhile.
    private func read(_ name: String, _ session: Session) throws -> (SlotState, [UInt8]?) {
        let path = "pg_replslot/\(name)/state"
        for _ in 0..<Self.readAttempts {
            let slot = try SlotState(try file(path, session, limit: 4096) ?? [], from: path)
            guard slot.isLogical, slot.name == name else {
                throw PostgresError.refused("reading \(path)", "it is of another slot")
            }
            let snapshot = try file(
                "pg_logical/snapshots/\(SlotFiles.snapshotName(slot.restart))", session,
                limit: Self.snapshotBytes)
            if snapshot != nil { return (slot, snapshot) }
            // None is right for a slot that has not moved since it was made, and for no other: while a slot
            // needs one it is kept.
            let again = try SlotState(try file(path, session, limit: 4096) ?? [], from: path)
            if again.restart == slot.restart { return (slot, nil) }
        }
        throw PostgresError.refused("reading \(path)", "it moves on too fast")
    }

    private func file(_ path: String, _ session: Session, limit: Int) throws -> [UInt8]? {
        let bytes = try session.bytes(
            "select pg_read_binary_file($1, 0, $2, true)", [path, String(limit)],
            until: Deadline.after(Self.sourcePatience))
        guard let bytes else { return nil }
        guard bytes.count < limit else { throw PostgresError.refused("reading \(path)", "it is too long") }
        return bytes
    }

    private func checkWAL(for slot: SlotState) throws {
        let segmentBytes = try ControlData.read(site).segmentBytes
        let number = slot.restart.bytes / segmentBytes
        let isHere = try Files.list(wal.path).contains {
            WALNames.segment($0, segmentBytes: segmentBytes)?.number == number
        }
        guard isHere else {
            throw PostgresError.refused(
                "copying the slot",
                "its consumer is so far behind that WAL from \(slot.restart) on is gone here")
        }
    }

    // MARK: around a start

    /// Puts what was fetched where Postgres finds it. What can't be loaded is said and left out: the standby
    /// is needed more than the slot.
    func loadFetchedSlots() throws {
        let files = SlotFiles(site: site)
        guard Files.isDirectory(files.fetched) else { return }
        var record = try SlotRecord.read(site)
        var loaded: [String] = []
        do {
            let present = try files.present().map(\.name)
            for slot in try files.fetchedSlots() where !present.contains(slot.name) {
                guard present.count + loaded.count < ManagedSettings.slots else {
                    throw PostgresError.refused("loading slots", "more than max_replication_slots")
                }
                try checkWAL(for: slot)
                record.note(slot.name, provenIn: nil)
                try record.write()
                try files.install(slot)
                loaded.append(slot.name)
            }
        } catch {
            note("a copy of a logical slot is not loaded: \(error)")
        }
        try files.discardFetched()
        if !loaded.isEmpty { note("loads the primary's logical slots \(loaded.joined(separator: ", "))") }
    }

    /// Who was primary has slots that nobody moves any more: from now on they are copies.
    func adoptOwnSlots() throws {
        var record = try SlotRecord.read(site)
        for slot in try SlotFiles(site: site).present() where slot.isLogical {
            record.note(slot.name, provenIn: SlotRecord.formerPrimary)
        }
        try record.write()
    }

    /// Before a promotion: a slot that is missing is noticed, one that decodes with catalogs that are not
    /// whole may not be.
    func dropUnprovenCopies(_ session: Session) {
        do {
            for name in try SlotRecord.read(site).unproven {
                try dropCopy(session, name)
                note(
                    "the logical slot \(name) is dropped: nothing proves that what it needs is whole here")
            }
        } catch {
            note("unproven copies of logical slots could not be dropped: \(error)")
        }
    }

    /// The copies are the primary's slots now.
    func releaseCopies(_ session: Session) throws {
        var record = try SlotRecord.read(site)
        if record.copies.isEmpty { return }
        for name in record.unproven { try dropCopy(session, name) }
        record.keepOnly([])
        try record.write()
        _ = try session.query("select pg_reload_conf()", until: deadline)
    }

    /// What people want; but with a logical slot Postgres starts with `logical` only, and standbys need more
    /// than `minimal`.
    func walLevel() throws -> [(String, String)] {
        let arguments = ["-D", site.dataDirectory] + settings.arguments + ["-C", "wal_level"]
        // Settings that can't be read are told by the start that comes next.
        let wanted = (try? site.run("postgres", arguments, limit: 10)) ?? ""
        if wanted.filter({ !$0.isWhitespace }) == "logical" { return [] }
        let slots = try SlotFiles(site: site).present().filter(\.isLogical).map(\.name)
        if slots.isEmpty { return [("wal_level", "replica")] }
        note("wal_level stays logical: there are logical slots (\(slots.joined(separator: ", ")))")
        return [("wal_level", "logical")]
    }
}
