internal import Consensus
internal import Platform
internal import Supervision

/// Rewinds a data directory whose WAL has diverged from the primary's, with pg_rewind (protocol: Rejoining;
/// docs/internals/rejoin.md). The primary is called the source.
///
/// The data is not changed until the real run of pg_rewind, so a failure before that run can be retried. A
/// failure during or after that run leaves unusable data, which only a clone can replace.
struct Rewind {
    let plan: RewindPlan
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }
    private var target: RewindTarget { RewindTarget(instance: instance) }
    private var doing: String { "rewinding to \(plan.source.member)" }

    func run() throws {
        try context.requireStopped(doing)
        try UnconnectableStandby(instance: instance).forget()
        if try Files.isPresent(instance.tornMarker) {
            throw PermanentFailure("\(doing): an earlier rewind was interrupted")
        }
        let lock = try Files.lockDirectory(instance.dataDirectory)
        defer { withExtendedLifetime(lock) {} }
        let control = try checkTarget()
        let source = try context.openSession(at: plan.source)
        try checkCheckpoint(source)
        // If the two servers differ in a property such as data checksums, pg_rewind would mix the source's
        // control file and blocks with incompatible local blocks.
        if let difference = control.properties.differences(from: try DataProperties(askedOf: source)).first {
            throw PermanentFailure(difference.text(on: plan.member.name, and: plan.source.member.name))
        }
        try checkSourceFiles(source)
        let store = DivergedWAL(instance: instance, segmentBytes: control.segmentBytes)
        context.note(try store.save(plan.divergence, of: plan.member).note)
        func fetcher() -> WALFetcher {
            WALFetcher(
                instance: instance, wal: context.wal, sources: [plan.source] + plan.siblings,
                repositories: plan.repositories, systemIdentifier: plan.systemIdentifier,
                segmentBytes: control.segmentBytes, renewal: context.renewal)
        }
        let begin: LSN
        do {
            try dryRun(fetcher())
            try target.prepare(keepingWALBefore: plan.divergence.fork.lsn, segmentBytes: control.segmentBytes)
            begin = try WALFetcher.position(of: plan.source, by: source)
            try context.cancellation.check(doing)
        } catch {
            try target.remove()
            throw error
        }
        try Files.replaceDurably(instance.tornMarker, [])
        do {
            let prefetch = WALPrefetch(
                instance: instance, plan: plan, segmentBytes: control.segmentBytes, renewal: context.renewal)
            try prefetch.during { try target.withDataMovedIn { _ = try runRewind(from: source) } }
            try complete(fetcher(), since: begin)
            try becomeStandby()
            try target.remove()
            try Files.removeDurably(instance.tornMarker)
        } catch {
            throw PermanentFailure("\(error)")
        }
    }

    /// Runs pg_rewind, which reaches the source through a `RewindSourceProxy`.
    ///
    /// - Returns: the lines of pg_rewind's output.
    private func runRewind(from source: Connection, isDryRun: Bool = false) throws -> [String] {
        try RewindSourceProxy.serving(source, in: instance.runtimeDirectory) { filter in
            let arguments =
                [
                    "--target-pgdata", target.path, "--source-server", filter, "--no-ensure-shutdown",
                    "--progress",
                ]
                + (isDryRun ? ["--dry-run"] : [])
            return try TransferProgramRunner(context: context).run(
                "pg_rewind", arguments, from: plan.source, doing, isDryRun: isDryRun)
        }
    }

    // MARK: checks before the data is changed

    /// Reads the local control file, and throws unless it shows a clean shutdown with the system identifier
    /// and timeline that the plan expects. pg_rewind relies on the control file, so the file must agree with
    /// the cluster's shared state, from which the plan was made.
    private func checkTarget() throws -> ControlData {
        let control = try ControlData.read(instance)
        guard control.systemIdentifier == plan.systemIdentifier else {
            throw PermanentFailure(
                "\(doing): the local data has a different system identifier, \(control.systemIdentifier)")
        }
        guard control.state == .shutDown || control.state == .shutDownInRecovery else {
            throw PostgresError.refused(doing, "the local Postgres was not shut down cleanly")
        }
        guard control.checkpointTimeline == plan.divergence.end.timeline else {
            throw PermanentFailure(
                "\(doing): the last local checkpoint is on timeline \(control.checkpointTimeline), but the "
                    + "local WAL ends on timeline \(plan.divergence.end.timeline)")
        }
        return control
    }

    /// Throws unless the source reports that its last checkpoint is on its current timeline. Before that
    /// checkpoint, pg_rewind wrongly reports that no rewind is required.
    private func checkCheckpoint(_ session: Connection) throws {
        var timeline = try checkpointTimeline(session)
        // The source of a standby cluster is at another site, so no heartbeat announces its checkpoint. The
        // rewind waits for the checkpoint here, because repeated failures would lead to a clone.
        while plan.source.usesSourceRole, timeline < plan.source.timeline {
            try context.cancellation.check(doing)
            context.tell(.progress("waiting for the primary's first checkpoint on its new timeline"))
            Deadline.pause(.seconds(1))
            timeline = try checkpointTimeline(session)
        }
        guard timeline == plan.source.timeline else {
            throw PostgresError.refused(
                doing,
                "pg_rewind needs a checkpoint on timeline \(plan.source.timeline), but the primary's last "
                    + "checkpoint is still on timeline \(timeline)")
        }
    }

    private func checkpointTimeline(_ session: Connection) throws -> Timeline {
        let row =
            try session.query(
                """
                select s.system_identifier, c.timeline_id, pg_is_in_recovery()
                from pg_control_system() s, pg_control_checkpoint() c
                """, until: .after(.seconds(15))
            ).first ?? []
        guard row.count == 3, row[0] == String(plan.systemIdentifier), row[2] == "f",
            let timeline = row[1].flatMap({ Timeline($0) })
        else {
            throw PostgresError.refused(doing, "\(plan.source.member) is not the primary of this cluster")
        }
        return timeline
    }

    /// Throws if the source's Postgres can't read one of the files that pg_rewind would copy, such as a file
    /// that root has left there. An unreadable file would make pg_rewind fail after it has begun to change
    /// the data.
    private func checkSourceFiles(_ session: Connection) throws {
        let question = SourceFileQueries.openingAll(major: session.version.major)
        do { try session.stream(question, until: context.cancellation) { _ in } } catch let error
            as PostgresError
        {
            throw PostgresError.refused(doing, "some files on the primary can't be read: \(error.message)")
        }
    }

    /// Runs `pg_rewind --dry-run` until it succeeds, and fetches each WAL segment that it reports as missing.
    ///
    /// The dry run is stopped when it begins to copy files, because it would otherwise transfer as much data
    /// as the real run.
    private func dryRun(_ fetcher: WALFetcher) throws {
        let fork = plan.divergence.fork
        for _ in 0..<WALFetcher.limit {
            do {
                try target.prepareDryRun()
                let source = try context.openSession(at: plan.source)
                let output = try runRewind(from: source, isDryRun: true)
                return try checkDivergence(output.joined(separator: "\n"), fork)
            } catch let error as PostgresError {
                guard error.kind == .refused, let name = Self.missingSegment(error.message) else {
                    throw error
                }
                guard let missing = WALNames.segment(name, segmentBytes: fetcher.segmentBytes),
                    missing.number < fork.lsn.bytes / fetcher.segmentBytes
                else { throw PermanentFailure("\(doing): the local WAL segment \(name) was removed") }
                context.note("fetching WAL segment \(name) from another member, because the rewind needs it")
                try fetcher.fetch([name])
            }
        }
        throw PermanentFailure(
            "\(doing): more than \(WALFetcher.limit) WAL segments that the rewind needs were removed")
    }

    /// Throws unless the output of the dry run confirms that a rewind is required and agrees with `fork`.
    /// `fork` is the point where the timelines diverged according to the cluster's shared state, which is
    /// authoritative. If pg_rewind disagrees, it is not run on the data.
    private func checkDivergence(_ output: String, _ fork: WALPosition) throws {
        let pattern = #/servers diverged at WAL location ([0-9A-F]+\/[0-9A-F]+) on timeline (\d+)/#
        guard let match = output.firstMatch(of: pattern), let lsn = LSN(String(match.1)),
            Timeline(match.2) == fork.timeline, lsn <= fork.lsn, !output.contains("no rewind required")
        else {
            throw PermanentFailure(
                "\(doing): pg_rewind did not confirm the agent's finding that a rewind is required and that "
                    + "the timelines diverged at \(fork). Output of pg_rewind: \(output)")
        }
    }

    private static func missingSegment(_ message: String) -> String? {
        message.firstMatch(of: #/could not open file ".*pg_wal\/([0-9A-F]{24})"/#).map { String($0.1) }
    }

    // MARK: steps after pg_rewind

    /// Runs `step`, and retries it every second for as long as the source is unreachable. After pg_rewind has
    /// run, a failure would force a clone, so waiting is cheaper. The agent cancels the rewind if another
    /// member becomes the primary.
    private func retryingDuringOutages(_ step: () throws -> Void) throws {
        while true {
            do { return try step() } catch let error as PostgresError
                where error.isOutage
            {
                try context.cancellation.check(doing)
                context.tell(.progress("retrying to fetch WAL from \(plan.source.member): \(error)"))
                Deadline.pause(.seconds(1))
            }
        }
    }

    /// Fetches all WAL from the start of replay to the minimum recovery point, so that the rewound standby
    /// can start and report its position without any other member.
    private func complete(_ fetcher: WALFetcher, since begin: LSN) throws {
        let control = try ControlData.read(instance)
        guard control.state == .inRecovery, control.minimumRecovery.timeline == plan.source.timeline else {
            throw PostgresError.refused(
                doing,
                "after pg_rewind, the data directory is not set up to recover to the primary's timeline "
                    + "\(plan.source.timeline)")
        }
        // Timeline 1 has no history file. The source can still be on timeline 1, when an adopted standby that
        // had been promoted is rewound.
        let history = try context.wal.history(plan.source.timeline)
        guard let label = try Files.readTextIfPresent(instance.data("backup_label")),
            let match = label.firstMatch(of: #/START WAL LOCATION: ([0-9A-F]+\/[0-9A-F]+)/#),
            let start = LSN(String(match.1)), history != nil || plan.source.timeline == 1
        else {
            throw PostgresError.refused(
                doing,
                "the result of pg_rewind is incomplete: the WAL start position in backup_label or the "
                    + "timeline history file is missing")
        }
        try retryingDuringOutages { try fetcher.awaitFlush(of: plan.source, control.minimumRecovery.lsn) }
        let size = fetcher.segmentBytes
        let last = control.minimumRecovery.lsn.bytes / size
        try target.returnKeptWAL(before: last, segmentBytes: size)
        for number in start.bytes / size...max(start.bytes / size, last) {
            try context.cancellation.check(doing)
            let timeline =
                history?.timeline(of: number, segmentBytes: size, newest: plan.source.timeline) ?? 1
            let name = WALNames.segment(LSN(number * size), timeline: timeline, segmentBytes: size)
            if try Files.isPresent("\(context.wal.path)/\(name)") { continue }
            context.tell(
                .progress("\(((last + 1 - min(number, last)) * size).byteSize) of WAL are left to fetch"))
            // A segment written since the rewind began is fetched only from the primary, because the other
            // standbys may not have all of it yet.
            try retryingDuringOutages {
                try fetcher.fetch([name], from: number >= begin.bytes / size ? [plan.source] : nil)
            }
        }
        try markAsReceived(before: last, segmentBytes: size)
    }

    /// Marks the complete WAL segments as archived (`.done`), as a walreceiver does. Without the marks,
    /// Postgres would archive the segments again after a promotion.
    private func markAsReceived(before last: UInt64, segmentBytes: UInt64) throws {
        let marks = ArchiveStatusFiles(context.wal)
        for name in try Files.list(context.wal.path)
        where WALNames.segment(name, segmentBytes: segmentBytes).map({ $0.number < last }) == true {
            try marks.addDone(name)
        }
    }

    private func becomeStandby() throws {
        // With `standby.signal`, the directory cannot start as a primary, even if a later step fails.
        try Files.replaceDurably(instance.standbySignal, [])
        // pg_rewind has removed the replication slots, which refer to WAL that was discarded. The slot copies
        // that were fetched for the next start are removed too.
        try SlotFiles(instance: instance).discardFetched()
        try context.gate.close()
    }
}
