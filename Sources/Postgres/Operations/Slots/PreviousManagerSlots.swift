internal import Platform
internal import Supervision

/// Tracks and eventually drops the replication slots that Patroni or repmgr created for standbys, on a
/// primary that Matriarch has adopted. Each slot must retain WAL for its standby until that standby streams
/// as a member of this cluster.
///
/// Such a slot is *marked* by a file in the slot's own directory under `pg_replslot`. Postgres removes the
/// file together with the slot, and base backups do not contain it.
package struct PreviousManagerSlots {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    static let markName = "matriarch.former"

    private var directory: String { instance.data("pg_replslot") }
    private func markFile(_ slot: String) -> String { "\(directory)/\(slot)/\(Self.markName)" }

    /// Marks the given slots as belonging to the previous HA manager. Postgres must be stopped.
    ///
    /// - Parameter certain: The slots that certainly belong to the HA manager and not to a user. Each maps to
    ///   the name of its standby, spelled as in a slot name. The marker file of such a slot contains the
    ///   total number of `slots` and that name. The marker files of the other slots are empty.
    package func mark(_ slots: [String], certain: [String: String]) throws {
        for slot in slots where certain[slot] != nil || !Files.exists(markFile(slot)) {
            let text = certain[slot].map { "\(slots.count) \($0)\n" } ?? ""
            try Files.replaceDurably(markFile(slot), Array(text.utf8))
        }
    }

    /// Removes a slot's directory. Postgres must be stopped. The directory is first renamed to `NAME.tmp`, so
    /// that Postgres removes the rest at its next start if the agent is interrupted.
    package func remove(_ slot: String) throws {
        let doomed = "\(directory)/\(slot).tmp"
        try Files.removeTree(doomed)
        try Files.renameDurably("\(directory)/\(slot)", to: doomed)
        try Files.removeTree(doomed)
    }

    /// Drops each marked slot that is inactive and whose standby has become a member. An inactive slot that
    /// certainly belonged to the HA manager is also dropped if it has lost its WAL.
    ///
    /// A standby may have joined under a different name. So the slots that certainly belonged to the HA
    /// manager are also dropped once the number of streaming members has reached the number of marked slots
    /// that are no longer in use.
    func dropUnneeded(_ session: Connection, _ goals: [PhysicalSlotTarget], in context: OperationContext)
        throws
    {
        let marked = try Files.list(directory).filter { Files.exists(markFile($0)) }
        if marked.isEmpty { return }
        let rows = try session.query(
            """
            select slot_name, active, wal_status = 'lost', state = 'streaming'
            from pg_replication_slots left join pg_stat_replication on pid = active_pid
            """, until: context.deadline
        ).cells
        func slots(_ column: Int) -> Set<String> {
            Set(rows.filter { $0[column] == "t" }.compactMap { $0[0] })
        }
        let (active, lost, caughtUp) = (slots(1), slots(2), slots(3))
        let members = goals.filter {
            $0.reached != nil && ($0.streamsElsewhere || caughtUp.contains($0.slot))
        }
        for slot in marked.sorted() where !active.contains(slot) {
            let words = try Files.readText(markFile(slot)).split(whereSeparator: \.isWhitespace)
            let (total, name) = (words.first.flatMap { Int($0) }, words.last.map(String.init) ?? slot)
            let hasJoined =
                members.contains { Self.isSlotOfMember($0.slot, of: name) }
                || total.map { members.count + active.intersection(marked).count >= $0 } == true
            guard hasJoined || (total != nil && lost.contains(slot)) else { continue }
            _ = try session.query("select pg_drop_replication_slot($1)", [slot], until: context.deadline)
            let why =
                hasJoined
                ? "the standby that used the slot is now a member of this cluster"
                : "the WAL that the slot retained has been removed"
            context.note("the previous HA manager's replication slot \(slot) was dropped: \(why)")
        }
    }

    /// Returns whether the slot name `member` belongs to a member that is named `standby`. The slot for a
    /// member is called `matriarch_NAME_HASH`.
    private static func isSlotOfMember(_ member: String, of standby: String) -> Bool {
        let start = "matriarch_\(standby)_"
        return member.hasPrefix(start) && !member.dropFirst(start.count).contains("_")
    }
}
