internal import Glibc
internal import Platform

/// Monitors Postgres' own archiver process on a running primary, and makes it archive single files.
struct Archiver {
    let context: OperationContext
    let session: Connection

    /// The number of times that Postgres' archiver tries to archive a file, one second apart, before it
    /// pauses.
    private static let attempts = 3

    /// The values of `failed_count` and `last_failed_wal` in `pg_stat_archiver`.
    struct FailureCounters: Hashable, Sendable {
        var count = 0
        var lastFile: String?
    }

    /// Reads the archiver's failure counters. On Postgres 14 the query waits for the statistics collector,
    /// and the result can be up to half a second old.
    func failures() throws -> FailureCounters {
        let question = "select failed_count, last_failed_wal from pg_stat_archiver"
        let row = try session.query(question, until: context.deadline).first
        return FailureCounters(count: row?[0].flatMap { Int($0) } ?? 0, lastFile: row?[1])
    }

    /// Returns whether the archiver is idle, so that it is neither running an archive command nor about to
    /// retry one.
    func isArchiverIdle() throws -> Bool {
        let question = "select wait_event from pg_stat_activity where backend_type = 'archiver'"
        let waits = try session.query(question, until: context.deadline).cells
        // No row also counts as idle, because the archiver exits when its shell can't find a program. Between
        // two attempts on a file the archiver has no wait event, and so counts as busy.
        return waits.allSatisfy { $0[0] == WaitEvent.archiverMain.rawValue }
    }

    /// Signals the archiver to check for `.ready` files now. Without a signal it checks only once a minute.
    func wake() throws {
        let question = "select pid from pg_stat_activity where backend_type = 'archiver'"
        guard let pid = try session.query(question, until: context.deadline).value.flatMap({ Int32($0) }),
            let entry = ProcessTable.entry(pid), ProcessTable.isIn(context.instance.dataDirectory, pid)
        else { return }
        try ProcessHandle(entry)?.signal(SIGUSR1)
    }

    /// Makes Postgres' archiver archive the file `name`, by marking the file `.ready`. This is the only way
    /// in which the agent can use an `archive_library`.
    ///
    /// The `.ready` mark is removed even if archiving fails. The archiver never skips a file, so the file
    /// would otherwise block all later WAL.
    func archive(_ name: String, within limit: Duration) throws -> ArchiveAttemptResult {
        let marks = ArchiveStatusFiles(context.wal)
        let before = try failures()
        try marks.markReady(name)
        let verdict = Result { try awaitVerdict(on: name, after: before, until: .after(limit)) }
        try marks.markDone(name)
        return try verdict.get()
    }

    private func awaitVerdict(on name: String, after before: FailureCounters, until end: Deadline) throws
        -> ArchiveAttemptResult
    {
        try wake()
        let began = BootClock.now()
        while ArchiveStatusFiles(context.wal).isReady(name) {
            try context.cancellation.check("archiving")
            let now = try failures()
            // Wait for the archiver's last attempt, because only then is the archiver free for the next file.
            if now.count >= before.count + Self.attempts {
                return now.lastFile == name ? .refused : .failed("archive_library fails")
            }
            if end.isPast { throw ArchiveCommand.TimedOut() }
            Deadline.pause(
                Deadline.growingPollInterval(since: began, within: .milliseconds(5) ... .milliseconds(50)))
        }
        return .archived
    }
}
