internal import Platform
internal import Supervision

/// Copies the files of the primary's logical replication slots to this standby, which loads them at its next
/// start (protocol: Logical slots).
struct FetchSlots {
    let plan: SlotFetchPlan

    private static let sourceTimeout = Duration.seconds(3)
    /// The size limit, in bytes, for a logical decoding snapshot file. Such a file lists transaction IDs, and
    /// usually has only a few kilobytes.
    static let snapshotBytes = 16 << 20
    /// The number of attempts to read a slot. An attempt fails if the slot advances while its files are being
    /// read.
    private static let readAttempts = 3

    /// Fetches the planned slots, and then runs a checkpoint. All slow work is thus done before the restart
    /// that loads the slots, and the shutdown has little left to write. A slot whose files are already in
    /// `pg_replslot` is not fetched, because it needs only the restart.
    func run(in context: OperationContext) throws {
        let files = SlotFiles(instance: context.instance)
        try files.discardFetched()
        let session = try plan.source.session(from: context.instance, until: .after(Self.sourceTimeout))
        let present = try files.present().map(\.name)
        var intake = try SlotCopyLoader(context: context).intake(beside: present.count)
        var reasons: [String] = []
        for name in plan.slots where !present.contains(name) {
            do {
                let (slot, snapshot) = try read(name, session)
                try intake.admit(slot)
                try files.stageFetchedSlot(slot, snapshot: snapshot)
            } catch {
                reasons.append("\(name): \(error)")
            }
        }
        guard reasons.count < plan.slots.count else {
            throw PostgresError.refused(
                "copying logical slots of \(plan.source.member)", SlotCopyLoader.brief(reasons))
        }
        if !reasons.isEmpty {
            context.note(
                "some of the primary's logical slots could not be copied to this standby: "
                    + "\(SlotCopyLoader.brief(reasons))")
        }
        try SlotCopies(context: context).openLongSession().checkpoint { !context.cancellation.isCancelled }
    }

    /// Reads a slot's state file from the primary, together with the logical decoding snapshot for the slot's
    /// `restart_lsn`, if that snapshot exists.
    ///
    /// Without the snapshot, decoding would wait until all transactions that were running at that LSN have
    /// ended, and would skip the transactions that commit in the meantime.
    private func read(_ name: String, _ session: Connection) throws -> (SlotState, [UInt8]?) {
        let path = "pg_replslot/\(name)/state"
        for _ in 0..<Self.readAttempts {
            let slot = try SlotState(try file(path, session, limit: 4096) ?? [], from: path)
            guard slot.isLogical, slot.name == name else {
                throw PostgresError.refused(
                    "reading \(path) on the primary",
                    "the file does not describe a logical slot of this name")
            }
            let snapshot = try file(
                "pg_logical/snapshots/\(SlotFiles.snapshotName(slot.restart))", session,
                limit: Self.snapshotBytes)
            if snapshot != nil { return (slot, snapshot) }
            // Postgres keeps a snapshot for as long as a slot needs it. So either the slot has just advanced,
            // or it has never advanced since its creation and has no snapshot. Reading the slot again shows
            // which.
            let again = try SlotState(try file(path, session, limit: 4096) ?? [], from: path)
            if again.restart == slot.restart { return (slot, nil) }
        }
        throw PostgresError.refused(
            "reading \(path)",
            "the logical slot could not be copied, because its position changed during every attempt")
    }

    private func file(_ path: String, _ session: Connection, limit: Int) throws -> [UInt8]? {
        let bytes = try session.bytes(
            "select pg_read_binary_file($1, 0, $2, true)", [path, String(limit)],
            until: .after(Self.sourceTimeout))
        guard let bytes else { return nil }
        guard bytes.count < limit else {
            throw PostgresError.refused("reading \(path)", "the file is too large")
        }
        return bytes
    }
}
