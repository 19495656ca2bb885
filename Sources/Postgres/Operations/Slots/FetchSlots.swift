internal import Platform
internal import Supervision

/// Fetches the files of the primary's logical slots for the next start (protocol: Logical slots).
struct FetchSlots {
    let plan: SlotFetchPlan

    private static let sourceTimeout = Duration.seconds(3)
    /// A decoder's snapshot lists transactions and usually takes kilobytes.
    static let snapshotBytes = 16 << 20
    /// How often a slot may move on while it is read.
    private static let readAttempts = 3

    /// Does all slow work ahead of the restart that loads the slots, including the checkpoint that the stop
    /// would make. A slot that is here already needs only that restart.
    func run(in context: OperationContext) throws {
        let files = SlotFiles(instance: context.instance)
        try files.discardFetched()
        let session = try plan.source.session(from: context.instance, until: .after(Self.sourceTimeout))
        let present = try files.present().map(\.name)
        var intake = try SlotLoading(context: context).intake(beside: present.count)
        var reasons: [String] = []
        for name in plan.slots where !present.contains(name) {
            do {
                let (slot, snapshot) = try read(name, session)
                try intake.admit(slot)
                try files.lay(slot, snapshot: snapshot)
            } catch {
                reasons.append("\(name): \(error)")
            }
        }
        guard reasons.count < plan.slots.count else {
            throw PostgresError.refused(
                "copying logical slots of \(plan.source.member)", SlotLoading.brief(reasons))
        }
        if !reasons.isEmpty {
            context.note(
                "some of the primary's logical slots could not be copied to this standby: "
                    + "\(SlotLoading.brief(reasons))")
        }
        try SlotCopies(context: context).openLongSession().checkpoint { !context.cancellation.isCancelled }
    }

    /// Reads the slot from the primary's disk, with the decoder's snapshot at its restart LSN.
    ///
    /// Without that snapshot a decoder waits for all transactions of that moment to end, and skips those that
    /// commit meanwhile.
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
            // Only a slot that has not moved since its creation has no snapshot, because Postgres keeps one
            // while a slot needs it.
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
