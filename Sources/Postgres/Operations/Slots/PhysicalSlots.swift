internal import Supervision

/// Creates, advances and drops the physical replication slots that this member keeps for the other members
/// (protocol: Slots).
struct PhysicalSlots {
    let context: OperationContext

    private static let prefix = "matriarch_"

    private struct Slot {
        var name: String
        var isLost: Bool
        var activePID: String?
        var restart: LSN?
        /// Whether the slot has an `xmin`, which keeps vacuum from removing dead rows that the standby's
        /// queries may need.
        var keepsRows: Bool
    }

    /// Creates the `wanted` slots that are missing or invalidated, and drops all other physical slots whose
    /// names begin with `matriarch_`.
    ///
    /// The slot that retains unarchived WAL (`ArchiveSlot`) is dropped only if `wanted` is empty. This member
    /// is then the only data member, and the periodic maintenance would no longer advance that slot.
    func reconcileSlots(_ session: Connection, _ wanted: [String]) throws {
        var present: Set<String> = []
        for slot in try ownSlots(session) {
            if wanted.contains(slot.name), !slot.isLost {
                present.insert(slot.name)
            } else if slot.name != ArchiveSlot.name || wanted.isEmpty {
                try drop(session, slot)
            }
        }
        for name in wanted where !present.contains(name) { try create(session, name) }
    }

    /// Ends the streams that hold a member's slot under the name of an earlier incarnation. Such a stream
    /// comes from the machine that the member has left, and would keep its new machine from streaming.
    func endStreamsOfFormerCopies(_ session: Connection, _ configuration: ManagedConfiguration) throws {
        guard !configuration.copyNames.isEmpty else { return }
        let statement = """
            select pg_terminate_backend(pid) from pg_stat_replication
            join pg_replication_slots on active_pid = pid
            where slot_name = any (string_to_array($1, ' ')) and starts_with(application_name, $2)
              and not exists (select from string_to_table($3, ' ') name
                              where starts_with(application_name || ':', name || ':'))
            """
        let values = [
            configuration.slots.joined(separator: " "), Member.synchronousPrefix,
            configuration.copyNames.joined(separator: " "),
        ]
        _ = try session.query(statement, values, until: context.deadline)
    }

    func maintainPhysical(_ session: Connection, _ goals: [PhysicalSlotTarget]) throws {
        let slots = try ownSlots(session)
        for goal in goals {
            // The slot can be missing if the session was lost between dropping and recreating the slot.
            guard let slot = slots.first(where: { $0.name == goal.slot }) else {
                try create(session, goal.slot)
                continue
            }
            if slot.isLost {
                try drop(session, slot)
                try create(session, slot.name)
            } else if slot.activePID == nil, let reached = goal.reached {
                try move(session, slot, to: reached, goal)
            }
        }
        try renewSlotsOverLimit(session, goals.map(\.slot))
    }

    /// Recreates those of the members' slots `names` that are unused and retain more WAL than `SlotLimits`
    /// allows a member. The next checkpoint can then remove that WAL.
    private func renewSlotsOverLimit(_ session: Connection, _ names: [String]) throws {
        let question = """
            select slot_name from pg_replication_slots
            where slot_name = any (string_to_array($1, ' ')) and not active
              and restart_lsn < (select redo_lsn from pg_control_checkpoint())
              and case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_lsn() end
                  - restart_lsn > (\(DefaultSettings.memberSlotLimit))::numeric
            """
        let over = try session.query(question, [names.joined(separator: " ")], until: context.deadline)
        for name in over.firstColumn {
            _ = try session.query("select pg_drop_replication_slot($1)", [name], until: context.deadline)
            try create(session, name)
            context.note(
                "the replication slot \(name) has released its WAL, because its member is too far behind. "
                    + "That member will catch up from the backup repository, or be cloned")
        }
    }

    /// Drops the slot through which another cluster replicated from this one, now that the roles are reversed
    /// and the other cluster is this cluster's source.
    ///
    /// The slot's name ends with a hash of the other cluster's identifier. That identifier is read from the
    /// replicated data (`AgentRoleComment`), so the slot of any third cluster is kept.
    func dropSlotOfSource(_ session: Connection) throws {
        let question = """
            select slot_name from pg_replication_slots
            where slot_type = 'physical' and not active and starts_with(slot_name, $1)
            """
        let unused = try session.query(question, [StandbySource.slotPrefix], until: context.deadline)
            .firstColumn
        if unused.isEmpty { return }
        let suffixes = try AgentRoleComment.all(by: session, until: context.deadline).compactMap(
            AgentRoleComment.cluster
        )
        .map(StandbySource.slotSuffix)
        for name in unused where suffixes.contains(where: name.hasSuffix) {
            _ = try session.query("select pg_drop_replication_slot($1)", [name], until: context.deadline)
            context.note(
                "the replication slot \(name) was dropped, because the standby cluster that used it is now "
                    + "this cluster's source"
            )
        }
    }

    private func move(_ session: Connection, _ slot: Slot, to reached: LSN, _ goal: PhysicalSlotTarget) throws
    {
        if slot.keepsRows, goal.streamsElsewhere, try renew(session, slot, for: reached) { return }
        guard let restart = slot.restart, reached > restart else { return }
        _ = try session.query(
            "select pg_replication_slot_advance($1, $2::pg_lsn)", [slot.name, reached.description],
            until: context.deadline)
    }

    /// Recreates a slot in order to clear its `xmin`, which advancing the slot does not do. A temporary slot
    /// reserves the WAL before the old slot is dropped, so that no WAL is removed that the standby still
    /// needs.
    ///
    /// - Returns: False if the slot was left unchanged, because no temporary slot could be created or because
    ///   a new slot would not retain the WAL from `reached` onwards.
    private func renew(_ session: Connection, _ slot: Slot, for reached: LSN) throws -> Bool {
        let probe = "matriarch_renewal"
        let hold = "select lsn from pg_create_physical_replication_slot($1, true, true)"
        let begin: LSN?
        do throws(PostgresError) {
            begin = try session.query(hold, [probe], until: context.deadline).value.flatMap { LSN($0) }
        } catch {
            // The server refused the temporary slot, typically because all slots are in use. The old slot
            // then keeps its `xmin`, and the maintenance continues with the other slots.
            guard case .server = error.kind else { throw error }
            return false
        }
        let isEarlyEnough = begin.map { $0 <= reached } ?? false
        if isEarlyEnough {
            try drop(session, slot)
            let copy = "select pg_copy_physical_replication_slot($1, $2, false)"
            _ = try session.query(copy, [probe, slot.name], until: context.deadline)
        }
        _ = try session.query("select pg_drop_replication_slot($1)", [probe], until: context.deadline)
        return isEarlyEnough
    }

    private func ownSlots(_ session: Connection) throws -> [Slot] {
        try session.query(
            """
            select slot_name, coalesce(wal_status, ''), active_pid, restart_lsn, xmin
            from pg_replication_slots
            where slot_type = 'physical' and not temporary and starts_with(slot_name, $1)
            """, [Self.prefix], until: context.deadline
        ).cells.compactMap { row in
            row[0].map { name in
                Slot(
                    name: name, isLost: row[1] == "lost", activePID: row[2],
                    restart: row[3].flatMap { LSN($0) }, keepsRows: row[4] != nil)
            }
        }
    }

    /// Creates a physical slot that reserves WAL immediately. Otherwise the slot would retain no WAL until
    /// its standby connects, and could not be advanced.
    private func create(_ session: Connection, _ name: String) throws {
        _ = try session.query(
            "select pg_create_physical_replication_slot($1, true)", [name], until: context.deadline)
    }

    private func drop(_ session: Connection, _ slot: Slot) throws {
        if let activePID = slot.activePID {
            _ = try session.query(
                "select pg_terminate_backend($1::int, 5000)", [activePID], until: context.deadline)
        }
        _ = try session.query("select pg_drop_replication_slot($1)", [slot.name], until: context.deadline)
    }
}
