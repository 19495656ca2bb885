internal import Platform
internal import Supervision
internal import Synchronization

/// One round of the care for a disk that fills (docs/operate/storage.md: When a disk fills).
struct MakeRoom {
    let plan: RoomPlan

    /// The time between the two looks that show what grows.
    private static let interval = Duration.seconds(2)
    private static let checkpointTimeout = Duration.seconds(60)

    /// Whether a clone would have room if the local data were removed. All of the source counts against the
    /// full disk, wherever its tablespaces lie.
    func fitsClone(in context: OperationContext) throws -> Bool {
        guard let source = plan.source else { return false }
        // A stopped standby reports no delay, and its data may be the operator's way back.
        let isDelayed = try StartSettings(context: context).settingAtStart("recovery_min_apply_delay") != "0"
        let advice =
            "this standby is short of disk space: enlarge the disk. The agent will not free space by "
            + "replacing the data with a new clone, because the standby is delayed (recovery_min_apply_delay)"
        context.note(isDelayed ? advice : nil, ifNewAbout: "delayed clone")
        if isDelayed { return false }
        let instance = context.instance
        let spaces = try Tablespace.linked(from: instance.dataDirectory)
        let needed = try Clone.bytes(of: source, with: spaces, in: context) + Clone.spareBytes
        let freed = DiskContents(of: instance, onDiskOf: plan.path).dataBytes
        return try Files.freeBytes(at: plan.path) + freed >= needed
    }

    /// - Parameter survey: set as soon as it is known, even if the rest fails.
    func run(in context: OperationContext, survey: inout String?) throws {
        let instance = context.instance
        let session = try context.openSession()
        if let role = plan.onlyWriter {
            try ReadOnlyMode(context: context, session: session).endWriters(except: role)
        }
        try context.verified.cloneFiles.withLockIfAvailable { _ in
            // A session that still answers proves that no clone has run since the round began.
            _ = try session.query("select", until: context.deadline)
            try Files.removeTree(instance.unfinishedDirectory)
            if plan.isDataValid { DataDirectory.releasePrevious(instance) }
        }
        let before = DiskContents(of: instance, onDiskOf: plan.path)
        Deadline.pause(Self.interval)
        let now = DiskContents(of: instance, onDiskOf: plan.path)
        survey = try DiskSurvey(before: before, now: now, context: context, session: session).text()
        // Each checkpoint costs full-page writes, and frees nothing but WAL.
        guard plan.checkpoints, try UInt64(now.bytes[.wal] ?? 0) > Files.freeBytes(at: plan.path) / 20 else {
            return
        }
        try session.checkpoint(until: .after(Self.checkpointTimeout)) { !context.cancellation.isCancelled }
    }
}
