internal import Platform
internal import Supervision

/// Maintains a standby's copies of the primary's logical replication slots, which let the slots' consumers
/// continue after a failover (protocol: Logical slots).
package struct SlotCopies {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// The `application_name` of the sessions that run slow statements, such as advancing a slot. A promotion
    /// terminates these sessions, but not the agent's other sessions.
    private static let applicationName = "matriarchd-slots"
    private static let advanceTimeout = Duration.seconds(30)

    func openLongSession(database: String? = nil) throws(PostgresError) -> Connection {
        var parameters = instance.localParameters
        parameters["application_name"] = Self.applicationName
        guard let database else { return try instance.openSession(with: parameters, until: context.deadline) }
        return try Connection.open(parameters, inOneOf: [database], until: context.deadline)
    }

    func maintainSlotCopies(_ session: Connection, _ care: SlotMaintenancePlan) throws {
        var record = try SlotCopyRegistry.read(instance)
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
        try terminateSlotUser(of: name, session)
        _ = try session.query(
            """
            select pg_drop_replication_slot(slot_name) from pg_replication_slots
            where slot_name = $1 and slot_type = 'logical'
            """, [name], until: context.deadline)
    }

    /// Terminates the process that is using the slot, if there is one, and waits up to 5 seconds for it to
    /// exit.
    func terminateSlotUser(of slot: String, _ session: Connection) throws(PostgresError) {
        _ = try session.query(
            """
            select pg_terminate_backend(active_pid, 5000) from pg_replication_slots
            where slot_name = $1 and active_pid is not null
            """, [slot], until: context.deadline)
    }

    /// Advances slot copies, but never past the last replayed LSN. That limit also applies after a promotion,
    /// because the WAL beyond that LSN belongs to a new timeline.
    ///
    /// - Parameter limit: The deadline for all steps together. If it is nil, each step gets `advanceTimeout`.
    /// - Returns: The first error, or nil if there was none. After an ordinary SQL error, the remaining slots
    ///   are still tried.
    func advance(_ steps: [SlotMaintenancePlan.SlotAdvance], until limit: Deadline? = nil) -> PostgresError? {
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
                // Set a timeout on the server too. A statement that kept running after the agent gave up on
                // it would keep the slot active, so that the consumer could not use the slot.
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
                // Stop if the connection failed, or if the statement timed out or was terminated (SQLSTATE
                // class 57). A promotion may have terminated it, and is then waiting for this maintenance to
                // end.
                guard case .server(let state) = error.kind, state.category != "57" else { return failure }
            }
        }
        return failure
    }

    /// Joins slot names into a comma-separated list for an event message. A long list is shortened.
    package static func list(_ names: [String]) -> String {
        PrimarySlotList.abridged(names).joined(separator: ", ")
    }

    /// Turns the slot copies into ordinary slots, now that this member is the primary. A copy that was never
    /// proven safe is dropped instead, because vacuum may have removed catalog rows that it needs.
    func releaseSlotCopies(_ session: Connection) throws {
        var record = try SlotCopyRegistry.read(instance)
        if record.copies.isEmpty { return }
        for name in record.unproven { try dropSlotCopy(session, name) }
        record.keepOnly([])
        try record.write()
        _ = try session.query("select pg_reload_conf()", until: context.deadline)
    }
}
