internal import Platform
internal import Supervision

/// Installs fetched logical slots before a standby starts (protocol: Logical slots).
struct SlotLoading {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// An event names this many of the slots that cannot be copied.
    private static let reasonsShown = 5

    static func brief(_ reasons: [String]) -> String {
        let rest = reasons.count - reasonsShown
        return reasons.prefix(reasonsShown).joined(separator: "; ") + (rest > 0 ? "; and \(rest) more" : "")
    }

    /// Which slots the next start of this standby can take.
    struct Intake {
        /// With more than `max_replication_slots` Postgres does not start.
        var room: Int
        let segmentBytes: UInt64
        let segments: Set<UInt64>

        mutating func admit(_ slot: SlotState) throws {
            let doing = "copying the slot"
            guard segments.contains(slot.restart.bytes / segmentBytes) else {
                throw PostgresError.refused(
                    doing,
                    "the slot's consumer is too far behind: it needs WAL from \(slot.restart), which this "
                        + "member no longer has"
                )
            }
            guard room > 0 else {
                throw PostgresError.refused(
                    doing, "all replication slots on this member are in use: raise max_replication_slots")
            }
            room -= 1
        }
    }

    func intake(beside present: Int) throws -> Intake {
        let most = max(
            try StartSettings(context: context).ownSize("max_replication_slots"), ManagedSettings.slots)
        let bytes = try ControlData.read(instance).segmentBytes
        let segments = try Files.list(context.wal.path).compactMap {
            WALNames.segment($0, segmentBytes: bytes)?.number
        }
        return Intake(room: most - present, segmentBytes: bytes, segments: Set(segments))
    }

    /// A copy that cannot be prepared is reported and left out: the standby is needed more than the slot.
    func prepareSlotCopies() throws {
        do { try loadFetchedSlots() } catch {
            context.note("this standby could not load its copies of the primary's logical slots: \(error)")
        }
        try SlotFiles(instance: instance).discardFetched()
        do { try assignFailoverCopies() } catch {
            context.note(
                "this standby's copies of the logical failover slots might fall behind the primary's slots: "
                    + "\(error)")
        }
    }

    /// Puts what was fetched where Postgres finds it.
    private func loadFetchedSlots() throws {
        let files = SlotFiles(instance: instance)
        guard Files.isDirectory(files.fetched) else { return }
        let present = try files.present().map(\.name)
        var intake = try intake(beside: present.count)
        var record = try SlotRecord.read(instance)
        var (admitted, reasons): ([SlotState], [String]) = ([], [])
        for slot in try files.fetchedSlots() where !present.contains(slot.name) {
            do {
                try intake.admit(slot)
                record.note(slot.name, provenIn: nil)
                admitted.append(slot)
            } catch {
                reasons.append("\(slot.name): \(error)")
            }
        }
        if !reasons.isEmpty {
            context.note("some copies of the primary's logical slots were not loaded: \(Self.brief(reasons))")
        }
        if admitted.isEmpty { return }
        try record.write()
        for slot in admitted { try files.install(slot) }
        context.note(
            "this standby is loading copies of the primary's logical slots "
                + "\(SlotCopies.list(admitted.map(\.name)))")
    }

    /// With `sync_replication_slots` Postgres advances the copies of failover slots, and it must find them
    /// marked as synced. Without it the agent does, which Postgres refuses for a slot with that mark.
    private func assignFailoverCopies() throws {
        let files = SlotFiles(instance: instance)
        var record = try SlotRecord.read(instance)
        let copies = try files.present().filter {
            $0.isSynced || ($0.isFailover && record.copies[$0.name] != nil)
        }
        if copies.isEmpty { return }
        for slot in copies where record.copies[slot.name] == nil {
            record.note(slot.name, provenIn: SlotRecord.synced)
        }
        try record.write()
        let syncs = try StartSettings(context: context).settingAtStart("sync_replication_slots") == "on"
        for slot in copies where slot.isSynced != (syncs && slot.isFailover) {
            try files.rewrite(slot.marked(synced: !slot.isSynced))
        }
    }

    /// A former primary's slots are no longer advanced by consumers, so they become slot copies.
    func adoptOwnSlots() throws {
        var record = try SlotRecord.read(instance)
        for slot in try SlotFiles(instance: instance).present() where slot.isLogical {
            record.note(slot.name, provenIn: SlotRecord.formerPrimary)
        }
        try record.write()
    }
}
