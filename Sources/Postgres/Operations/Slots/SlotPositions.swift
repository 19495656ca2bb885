internal import Platform
internal import Supervision

/// Preserves the positions of logical slots when a primary stops (docs/internals/slots.md).
struct SlotPositions {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// The timeout of each query before a stop, when clients are waiting already.
    private static let stopTimeout = Duration.seconds(2)

    /// Runs `stop` so that each logical slot stays at the last position that its consumer confirmed.
    ///
    /// - Returns: the slots as a primary left them; nil for a standby, and when Postgres did not tell.
    func keepingSlotPositions(_ stop: () throws -> Void) throws -> SlotReport? {
        var last: SlotReport?
        do { last = try slotsBeforeStop() } catch {
            Log.warning(
                "the logical slots could not be listed before Postgres was stopped", [("error", "\(error)")])
        }
        try stop()
        do { return try last.map(slotsAfterStop) } catch {
            Log.warning(
                "the final positions of the logical slots could not be read after Postgres was stopped",
                [("error", "\(error)")])
            return nil
        }
    }

    private func slotsBeforeStop() throws -> SlotReport? {
        guard !Files.exists(instance.standbySignal), try context.guardEndpoint.state().postmaster != nil
        else {
            return nil
        }
        // No session is needed to tell that there are none, and no era is in force any more.
        guard try SlotFiles(instance: instance).present().contains(where: \.isLogical) else {
            return SlotReport(era: "stopped")
        }
        let session = try instance.openSession(until: .after(Self.stopTimeout))
        let report = try SlotInventory(context: context).primarySlots(
            session, until: .after(Self.stopTimeout))
        guard !session.version.has(.slotPositionsSavedAtShutdown) else { return report }
        // A consumer confirms more while Postgres stops. These versions save that only when it passes a
        // record of running transactions, so one must follow the last commit.
        do throws(PostgresError) {
            let active = "select 1 from pg_replication_slots where slot_type = 'logical' and active limit 1"
            if try session.query(active, until: .after(Self.stopTimeout)).value != nil {
                try session.checkpoint(until: .after(Self.stopTimeout))
            }
        } catch {
            Log.warning(
                "the positions of the logical slots could not be saved before the shutdown, so their "
                    + "consumers may receive the last changes a second time",
                [("error", "\(error)")])
        }
        return report
    }

    /// Takes the later of the two positions, in memory before the stop and on disk after it, and saves it.
    private func slotsAfterStop(_ before: SlotReport) throws -> SlotReport {
        let files = SlotFiles(instance: instance)
        let saved = Dictionary(try files.present().map { ($0.name, $0) }) { first, _ in first }
        var report = before
        report.logical = try before.logical.compactMap { slot in
            guard let state = saved[slot.name] else { return nil }
            if state.confirmed < slot.confirmed { try files.rewrite(state.confirming(slot.confirmed)) }
            var slot = slot
            slot.confirmed = max(slot.confirmed, state.confirmed)
            return slot
        }
        return report
    }
}
