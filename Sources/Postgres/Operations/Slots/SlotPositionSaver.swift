internal import Platform
internal import Supervision

/// Preserves the confirmed positions of logical slots when a primary stops, so that their consumers do not
/// receive changes a second time (docs/internals/slots.md).
struct SlotPositionSaver {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// The timeout for each query that runs before the stop. It is short because clients are already waiting
    /// at that point.
    private static let stopTimeout = Duration.seconds(2)

    /// Stops Postgres by calling `stop`, and makes sure that each logical slot on disk has the last position
    /// that its consumer confirmed.
    ///
    /// - Returns: The final state of the primary's slots. The result is nil if Postgres was a standby or was
    ///   not running, or if the slots could not be read.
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
        // The files show that there are no logical slots, so no session is needed. The report's `era`
        // normally identifies the primary's current run. That run is ending, so a fixed word is used instead.
        guard try SlotFiles(instance: instance).present().contains(where: \.isLogical) else {
            return SlotReport(era: "stopped")
        }
        let session = try instance.openSession(until: .after(Self.stopTimeout))
        let report = try SlotInventory(context: context).primarySlots(
            session, until: .after(Self.stopTimeout))
        guard !session.version.has(.slotPositionsSavedAtShutdown) else { return report }
        // A consumer keeps confirming changes while Postgres shuts down. Before Postgres 17, its position is
        // saved only when it passes a running-transactions WAL record. The checkpoint writes such a record
        // after the last commit.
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

    /// Gives each slot the later of two confirmed positions: the one that was queried before the stop, and
    /// the one in the slot's state file after the stop. The state file is rewritten if it is behind.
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
