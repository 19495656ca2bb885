internal import Platform
internal import Supervision

/// Maintains a standby's copies of the primary's logical slots (protocol: Logical slots).
package struct SlotCopies {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// The application name of sessions that may take long. Unlike the agent's other sessions, a promotion
    /// ends them.
    private static let applicationName = "matriarchd-slots"
    private static let advanceTimeout = Duration.seconds(30)

    func openLongSession(database: String? = nil) throws(PostgresError) -> Connection {
        var parameters = instance.localParameters
        parameters["application_name"] = Self.applicationName
        guard let database else { return try instance.openSession(with: parameters, until: context.deadline) }
        return try Connection.open(parameters, inOneOf: [database], until: context.deadline)
    }

    func maintainSlotCopies(_ session: Connection, _ care: SlotCare) throws {
        var record = try SlotRecord.read(instance)
        let hadCopies = !record.copies.isEmpty
        for slot in try SlotInventory(context: context).standbySlots(session)
        where record.copies[slot.name] == nil {
            if let copy = slot.copy { record.note(slot.name, provenIn: copy.provenIn) }
        }
        if record.copies.isEmpty { return }
        for mark in care.marks where record.copies[mark.slot] != nil {
            record.note(mark.slot, provenIn: mark.provenIn)
        }
        try record.write()
        let obsolete = care.drop.filter { record.copies[$0] != nil }
        for name in obsolete { try dropSlotCopy(session, name) }
        if !obsolete.isEmpty {
            context.note(
                "dropped the copies of logical slots that are not needed any more: \(Self.list(obsolete))")
        }
        let failure = advance(care.advance)
        if care.renewsFeedback { try SlotSettings(context: context).renewFeedback(session) }
        record.keepOnly(try SlotInventory(context: context).standbySlots(session).map(\.name))
        try record.write()
        if record.copies.isEmpty == hadCopies {
            _ = try session.query("select pg_reload_conf()", until: context.deadline)
        }
        if let failure { throw failure }
    }

    func dropSlotCopy(_ session: Connection, _ name: String) throws(PostgresError) {
        try endUser(of: name, session)
        _ = try session.query(
            """
            select pg_drop_replication_slot(slot_name) from pg_replication_slots
            where slot_name = $1 and slot_type = 'logical'
            """, [name], until: context.deadline)
    }

    func endUser(of slot: String, _ session: Connection) throws(PostgresError) {
        _ = try session.query(
            """
            select pg_terminate_backend(active_pid, 5000) from pg_replication_slots
            where slot_name = $1 and active_pid is not null
            """, [slot], until: context.deadline)
    }

    /// Advances slot copies, never past the replayed WAL. That also holds after a promotion, where another
    /// timeline begins.
    ///
    /// - Parameter limit: the deadline for all steps together.
    /// - Returns: the error of the first slot that could not be advanced; the others are still tried.
    func advance(_ steps: [SlotCare.Advance], until limit: Deadline? = nil) -> PostgresError? {
        var failure: PostgresError?
        var open: (database: String, session: Connection)?
        for step in steps.sorted(by: { ($0.database, $0.slot) < ($1.database, $1.slot) }) {
            do throws(PostgresError) {
                let session: Connection
                if let open, open.database == step.database {
                    session = open.session
                } else {
                    session = try openLongSession(database: step.database)
                    open = (step.database, session)
                }
                let end = limit ?? Deadline.after(Self.advanceTimeout)
                // A statement that nobody waits for any more would keep the slot from its consumer.
                let milliseconds = max(1, end.remaining.milliseconds)
                _ = try session.query("set statement_timeout = \(milliseconds)", until: context.deadline)
                _ = try session.query(
                    """
                    select pg_replication_slot_advance(slot_name, goal)
                    from pg_replication_slots, least($2::pg_lsn, pg_last_wal_replay_lsn()) goal
                    where slot_name = $1 and confirmed_flush_lsn <= goal
                    """, [step.slot, step.to.description], until: end)
            } catch {
                failure = failure ?? error
                // The statement timed out or was ended, perhaps by a promotion, which waits for the end of
                // this round.
                guard case .server(let state) = error.kind, state.category != "57" else { return failure }
            }
        }
        return failure
    }

    /// Abridges a list of names for an event.
    package static func list(_ names: [String]) -> String { SlotList.abridged(names).joined(separator: ", ") }

    /// Turns the slot copies into this primary's own slots.
    func releaseSlotCopies(_ session: Connection) throws {
        var record = try SlotRecord.read(instance)
        if record.copies.isEmpty { return }
        for name in record.unproven { try dropSlotCopy(session, name) }
        record.keepOnly([])
        try record.write()
        _ = try session.query("select pg_reload_conf()", until: context.deadline)
    }
}
