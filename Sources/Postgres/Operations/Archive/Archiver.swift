internal import Glibc
internal import Platform

/// Postgres' own archiver process, on a running primary.
struct Archiver {
    let context: OperationContext
    let session: Connection

    /// The archiver tries a file this often in a row, a second apart.
    private static let attempts = 3

    struct Failures: Hashable, Sendable {
        var count = 0
        var lastFile: String?
    }

    /// Postgres 14 answers this only when its statistics collector has, and up to half a second behind.
    func failures() throws -> Failures {
        let question = "select failed_count, last_failed_wal from pg_stat_archiver"
        let row = try session.query(question, until: context.deadline).first
        return Failures(count: row?[0].flatMap { Int($0) } ?? 0, lastFile: row?[1])
    }

    /// Whether it runs no command now.
    func isResting() throws -> Bool {
        let question = "select wait_event from pg_stat_activity where backend_type = 'archiver'"
        let waits = try session.query(question, until: context.deadline).cells
        // It exits when its shell can't find a program. Between two attempts it waits for no event.
        return waits.allSatisfy { $0[0] == WaitEvent.archiverMain.rawValue }
    }

    /// Without this the archiver looks for marks once a minute.
    func wake() throws {
        let question = "select pid from pg_stat_activity where backend_type = 'archiver'"
        guard let pid = try session.query(question, until: context.deadline).value.flatMap({ Int32($0) }),
            let entry = ProcessTable.entry(pid), ProcessTable.isIn(context.instance.dataDirectory, pid)
        else { return }
        try ProcessHandle(entry)?.signal(SIGUSR1)
    }

    /// Has the archiver archive one file, which is the only way to reach an `archive_library`.
    ///
    /// The mark is taken back unless the file is accepted, because the archiver never passes over a file.
    func archive(_ name: String, within limit: Duration) throws -> ArchiveVerdict {
        let marks = ArchiveMarks(context.wal)
        let before = try failures()
        try marks.markReady(name)
        let verdict = Result { try awaitVerdict(on: name, after: before, until: .after(limit)) }
        try marks.markDone(name)
        return try verdict.get()
    }

    private func awaitVerdict(on name: String, after before: Failures, until end: Deadline) throws
        -> ArchiveVerdict
    {
        try wake()
        let began = BootClock.now()
        while ArchiveMarks(context.wal).isReady(name) {
            try context.cancellation.check("archiving")
            let now = try failures()
            // After its last attempt the archiver is free for the next file.
            if now.count >= before.count + Self.attempts {
                return now.lastFile == name ? .refused : .failed("archive_library fails")
            }
            if end.isPast { throw ArchiveCommand.TimedOut() }
            Deadline.pause(Deadline.rest(since: began, within: .milliseconds(5) ... .milliseconds(50)))
        }
        return .archived
    }
}
