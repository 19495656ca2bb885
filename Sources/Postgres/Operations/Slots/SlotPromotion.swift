internal import Platform
internal import Supervision

/// Prepares a standby's copies of the primary's logical slots for use by consumers when the standby is
/// promoted (docs/internals/slots.md).
struct SlotPromotion {
    let context: OperationContext

    /// The timeout for advancing all slot copies. It applies once before the promotion and once after it.
    private static let catchUpTimeout = Duration.seconds(5)

    /// Drops the slot copies that must not be used, and advances the others to the positions in `list`, the
    /// previous primary's last list of slots.
    ///
    /// A copy is dropped if the previous primary no longer had the slot, or if vacuum may have removed
    /// catalog rows that the copy needs. A consumer notices a missing slot, but might not notice that changes
    /// are decoded with incomplete catalogs.
    ///
    /// This function runs twice. The first run is before the promotion, while no consumer can connect. The
    /// second is after the promotion, for the slots that Postgres synced and for WAL that had not been
    /// replayed yet. An error is only reported, and does not stop the promotion.
    func settleSlotCopies(_ session: Connection, _ list: PrimarySlotList?) {
        do {
            let isPromoted = !Files.exists(context.instance.standbySignal)
            let copies = try SlotInventory(context: context).standbySlots(session, isPromoted: isPromoted)
                .filter { $0.copy != nil }
            if copies.isEmpty { return }
            let care = list?.care(atPromotionOf: copies) ?? SlotMaintenancePlan([])
            let synced = copies.filter { $0.isSynced == true }.map(\.name)
            let unproven = copies.filter { $0.copy?.provenIn == nil && !care.drop.contains($0.name) }.map(
                \.name)
            try drop(
                care.drop.filter { !synced.contains($0) }, session,
                "they no longer existed on the previous primary")
            try drop(
                unproven.filter { !synced.contains($0) }, session,
                "the catalog rows that they need may have been vacuumed away")
            let steps = care.advance.filter { !unproven.contains($0.slot) }
            if isPromoted { return try catchUp(steps, session) }
            try catchUp(steps.filter { !synced.contains($0.slot) }, session)
            try prepareCatchUp(after: list, session)
        } catch {
            context.note(
                "the logical slots could not be brought up to date at the promotion. Their consumers may "
                    + "receive changes a second time, and a dropped slot may reappear. Cause: \(error)"
            )
        }
    }

    private func drop(_ names: [String], _ session: Connection, _ reason: String) throws {
        for name in names { try SlotCopies(context: context).dropSlotCopy(session, name) }
        if !names.isEmpty {
            context.note("the logical slots \(SlotCopies.list(names)) were dropped: \(reason)")
        }
    }

    private func catchUp(_ steps: [SlotMaintenancePlan.SlotAdvance], _ session: Connection) throws {
        let end = try session.query("select pg_last_wal_replay_lsn()", until: context.deadline).value ?? "0/0"
        // Skip any slot whose consumer has already confirmed a position at or beyond the end of the old
        // timeline.
        let behind = try session.query(
            "select slot_name from pg_replication_slots where confirmed_flush_lsn < $1::pg_lsn", [end],
            until: context.deadline
        ).firstColumn
        let steps = steps.filter { behind.contains($0.slot) }
        for step in steps { try SlotCopies(context: context).terminateSlotUser(of: step.slot, session) }
        if let failure = SlotCopies(context: context).advance(steps, until: .after(Self.catchUpTimeout)) {
            throw failure
        }
    }

    /// Saves the list of slot copies, and clears `synchronized_standby_slots` if failover slots must be
    /// advanced after the promotion. On a primary, advancing a failover slot waits for the standbys in that
    /// setting, and no standby is following yet. The new primary's first slot maintenance restores the
    /// setting.
    private func prepareCatchUp(after list: PrimarySlotList?, _ session: Connection) throws {
        let copies = try SlotInventory(context: context).standbySlots(session).filter { $0.copy != nil }
        var record = try SlotCopyRegistry.read(context.instance)
        for slot in copies { record.note(slot.name, provenIn: slot.copy?.provenIn) }
        try record.write()
        if list?.care(atPromotionOf: copies.filter { $0.isFailover == true }).advance.isEmpty == false {
            try SlotSettings(context: context).suspendStandbySlots(session)
        }
    }
}
