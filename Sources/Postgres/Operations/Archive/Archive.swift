internal import Consensus
internal import Platform
internal import Supervision

/// Archives the WAL that a former primary has left unarchived (docs/internals/postgres.md: Stopping).
///
/// A standby archives nothing, and no other member has these files marked as ready. Without this step the
/// archive would have a gap at each switchover, and no restore would get past it.
struct Archive {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Other members may be waiting for this standby, so files that take longer are reported and left.
    private static let archiveTimeout = Duration.seconds(3)

    func archiveRest() {
        do {
            let marked = try Files.list(context.wal.path + "/archive_status").filter {
                $0.hasSuffix(".ready")
            }
            .sorted()
            // In mode `always` the standby goes on by itself.
            guard !marked.isEmpty, try setting("archive_mode") == "on" else { return }
            let command = try setting("archive_command")
            let end = Deadline.after(Self.archiveTimeout)
            for (index, mark) in marked.enumerated() {
                try context.cancellation.check("archiving")
                let name = String(mark.dropLast(".ready".count))
                guard !command.isEmpty, try archive(name, by: command, until: end) else {
                    let left =
                        "\(marked.count - index) WAL files are not in the archive, from \(name) on"
                    return context.note(
                        "\(left): take a new base backup, since point-in-time recovery cannot pass this gap")
                }
                let status = "\(context.wal.path)/archive_status/\(name)"
                try Files.renameDurably(status + ".ready", to: status + ".done")
            }
            context.note("\(marked.count) remaining WAL files were archived")
        } catch {
            Log.warning("the remaining WAL files can't be archived", [("error", "\(error)")])
        }
    }

    /// Runs `archive_command` as the server's archiver does: by a shell in the data directory.
    private func archive(_ name: String, by command: String, until end: Int64) throws -> Bool {
        let expanded = command.replacing("%%", with: "\0").replacing("%p", with: "pg_wal/\(name)")
            .replacing("%f", with: name).replacing("\0", with: "%")
        let (exit, _, error) = try ChildProcess.run(
            "/bin/sh", ["-c", expanded], environment: PostgresInstance.plainEnvironment,
            workingDirectory: instance.dataDirectory, until: end)
        if !exit.isSuccess { Log.warning("archive_command fails", [("file", name), ("error", error)]) }
        return exit.isSuccess
    }

    /// Reads a setting from the files, because Postgres is not running.
    private func setting(_ name: String) throws -> String {
        try instance.run(
            "postgres", ["-D", instance.dataDirectory] + context.settings.arguments + ["-C", name], limit: 10
        )
        .trimmed
    }

    /// Archives the placeholder history files of unused timelines, because a restore looks for history files
    /// in an unbroken sequence.
    ///
    /// Postgres's own archiver is not told of them. A timeline that was used after all has its real history
    /// in the archive and must keep it. The placeholder would be refused for ever and hold up all later
    /// files.
    func archivePlaceholders() {
        do {
            let left = try context.wal.historyTimelines().filter { timeline in
                !Files.exists(doneMark(timeline)) && context.wal.history(timeline)?.branches.isEmpty == true
            }
            guard !left.isEmpty, let archiver = try Archiver(context.openSession()) else { return }
            let end = Deadline.after(Self.archiveTimeout)
            for timeline in left where !Deadline.isPast(end) {
                try archivePlaceholder(timeline, archiver, until: end)
            }
        } catch {
            Log.warning(
                "timeline history files can't be archived: recovery may stop at the last promotion",
                [("error", "\(error)")])
        }
    }

    private func doneMark(_ timeline: Timeline) -> String {
        "\(context.wal.path)/archive_status/\(WALNames.history(timeline)).done"
    }

    private func archivePlaceholder(_ timeline: Timeline, _ archiver: Archiver, until end: Int64) throws {
        let refusal = context.verified.refusal(of: timeline)
        // The archive has accepted nothing since the last refusal, so it is unavailable.
        if refusal?.taken == archiver.taken { return }
        let isTaken = try archive(WALNames.history(timeline), by: archiver.command, until: end)
        // The file was refused twice while all others were accepted, so the timeline's real history is there.
        let isThere = refusal?.failed == archiver.failed && !Deadline.isPast(end)
        if isTaken || isThere { return try Files.replaceDurably(doneMark(timeline), []) }
        context.verified.note(archiver, refused: timeline)
    }
}

/// The server's own archiver: its command, and how many files it has archived and failed to archive.
struct Archiver: Hashable, Sendable {
    let command: String
    let taken: String
    let failed: String

    /// Returns nil where archiving is off.
    init?(_ session: Session) throws(PostgresError) {
        let row = try session.query(
            """
            select current_setting('archive_command'), archived_count, failed_count from pg_stat_archiver
            where current_setting('archive_mode') <> 'off'
            """, until: Deadline.after(.seconds(5))
        ).first
        guard let row, let command = row[0], !command.isEmpty, let taken = row[1], let failed = row[2] else {
            return nil
        }
        (self.command, self.taken, self.failed) = (command, taken, failed)
    }
}

extension String {
    fileprivate var trimmed: String {
        String(drop { $0.isWhitespace }.reversed().drop { $0.isWhitespace }.reversed())
    }
}
