internal import Platform
internal import Supervision

/// The slots that Patroni or repmgr kept for its standbys on an adopted primary. Each holds the WAL that its
/// standby needs until that standby streams as a member.
///
/// The mark is a file in the slot's own directory. Postgres removes it with the slot, and no base backup has
/// it.
package struct FormerSlots {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    static let markName = "matriarch.former"

    private var directory: String { instance.data("pg_replslot") }
    private func markFile(_ slot: String) -> String { "\(directory)/\(slot)/\(Self.markName)" }

    /// Postgres must be stopped.
    ///
    /// - Parameter certain: the slots that can't be a user's, each with its standby's name as it would be
    ///   written in a slot's. Their mark holds how many slots there were, and that name.
    package func mark(_ slots: [String], certain: [String: String]) throws {
        for slot in slots where certain[slot] != nil || !Files.exists(markFile(slot)) {
            let text = certain[slot].map { "\(slots.count) \($0)\n" } ?? ""
            try Files.replaceDurably(markFile(slot), Array(text.utf8))
        }
    }

    /// Postgres must be stopped. If this gets no further than the new name, Postgres removes the rest.
    package func remove(_ slot: String) throws {
        let doomed = "\(directory)/\(slot).tmp"
        try Files.removeTree(doomed)
        try Files.renameDurably("\(directory)/\(slot)", to: doomed)
        try Files.removeTree(doomed)
    }

    /// Drops each marked slot that is unused and whose standby has become a member.
    ///
    /// Where the standbys have other names as members, their slots go when there are as many members as
    /// unused slots.
    func dropUnneeded(_ session: Connection, _ goals: [SlotGoal], in context: OperationContext) throws {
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
                members.contains { Self.isNamesake($0.slot, of: name) }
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

    /// A member's slot is called `matriarch_NAME_HASH`.
    private static func isNamesake(_ member: String, of standby: String) -> Bool {
        let start = "matriarch_\(standby)_"
        return member.hasPrefix(start) && !member.dropFirst(start.count).contains("_")
    }
}
