internal import Platform
internal import Supervision
internal import Synchronization

/// One cleanup of a disk that is filling up. The cleanup removes files that are no longer needed, and reports
/// what uses the space (docs/operate/storage.md: When a disk fills).
struct DiskCleanup {
    let plan: DiskCleanupPlan

    /// The time between the two disk snapshots that are compared to find out what is growing.
    private static let interval = Duration.seconds(2)
    private static let checkpointTimeout = Duration.seconds(60)

    /// Returns whether a new clone from `plan.source` would fit on the full disk if the local data were
    /// removed first. The source's entire size is counted against that disk, even if some tablespaces are on
    /// other disks.
    func fitsClone(in context: OperationContext) throws -> Bool {
        guard let source = plan.source else { return false }
        // The data of a delayed standby must not be replaced, because the operator may need it to recover
        // from a mistake. The delay is read from the configuration files, because a stopped standby does not
        // report it.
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

    /// Frees disk space, and finds out what is filling the disk.
    ///
    /// - Parameter survey: Receives the description of the disk's contents. It is set as soon as it is known,
    ///   so that the caller has it even if a later step throws.
    func run(in context: OperationContext, survey: inout DiskSurvey?) throws {
        let instance = context.instance
        let session = try context.openSession()
        if let role = plan.onlyWriter {
            try ReadOnlyMode(context: context, session: session).terminateWriters(except: role)
        }
        try context.verified.cloneFiles.withLockIfAvailable { _ in
            // A clone stops Postgres. So if this session still answers, no clone has run since the cleanup
            // began, and the plan's view of the data is still valid.
            _ = try session.query("select", until: context.deadline)
            try Files.removeTree(instance.unfinishedDirectory)
            if plan.isDataValid { DataDirectory.releasePrevious(instance) }
        }
        let logs = try logPaths(session, in: context)
        let before = DiskContents(of: instance, onDiskOf: plan.path, logs: logs)
        Deadline.pause(Self.interval)
        let now = DiskContents(of: instance, onDiskOf: plan.path, logs: logs)
        survey = try DiskUsageReport(before: before, now: now, context: context, session: session).survey()
        // A checkpoint frees only WAL, and causes extra full-page writes. So it is run only if the WAL is
        // larger than a twentieth of the free space.
        guard plan.checkpoints, try UInt64(now.bytes[.wal] ?? 0) > Files.freeBytes(at: plan.path) / 20 else {
            return
        }
        try session.checkpoint(until: .after(Self.checkpointTimeout)) { !context.cancellation.isCancelled }
    }

    /// Returns the places to which Postgres' log may go: `log_directory`, the file that is its stderr, and
    /// the system's log directory. A place that lies within another is left out.
    private func logPaths(_ session: Connection, in context: OperationContext) throws -> [String] {
        let instance = context.instance
        let setting = try session.query("show log_directory", until: context.deadline).value ?? "log"
        let output = Postmaster.find(instance).map { ["/proc/\($0.entry.pid)/fd/2"] } ?? []
        let places = [setting.hasPrefix("/") ? setting : instance.data(setting), "/var/log"] + output
        let data = (Files.resolved(instance.dataDirectory) ?? "") + "/"
        let paths = Set(places.compactMap(Files.resolved)).filter { !data.hasPrefix($0 + "/") }
        return paths.filter { path in !paths.contains { path.hasPrefix($0 + "/") } }.sorted()
    }
}
