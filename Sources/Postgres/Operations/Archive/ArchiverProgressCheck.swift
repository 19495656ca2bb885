internal import Platform

/// Checks the progress of Postgres' archiver on the WAL that the primary wrote on its own timeline.
struct ArchiverProgressCheck {
    /// The state of Postgres' archiver and of its queue at one moment.
    struct ArchiverStatus {
        /// The number of the first unarchived segment on the primary's timeline.
        var firstUnarchived: UInt64
        /// The names of the WAL files that are marked `.ready`, on any timeline.
        var ready: [String]
        /// The reason why the archiver is failing or hanging; nil if it is doing neither.
        var failure: String?
        /// The name of a file of another timeline on which the archiver keeps failing, possibly because the
        /// archive already has the file. The value is nil if there is no such file.
        var blocker: String?
        /// The number of segments of the primary's timeline that wait to be archived, and the number of
        /// seconds for which the oldest of them has waited.
        var queue = (segments: 0, seconds: Int64(0))
    }

    let primary: PrimaryArchiveSnapshot
    let context: OperationContext

    func survey(_ memory: inout ArchiveRunState, timeout: Duration) throws -> ArchiverStatus {
        let marks = ArchiveStatusFiles(context.wal)
        var survey = ArchiverStatus(firstUnarchived: try firstUnarchived(marks), ready: try marks.ready())
        let failures = try primary.archiver.failures()
        let isInherited = failures.lastFile.map(primary.inherited.includes) ?? false
        memory.saw(failures, isOnOwnFile: !isInherited)
        let before = memory.head
        memory.head = survey.ready.first.map {
            ($0, $0 == before?.name ? before?.since ?? .zero : BootClock.now())
        }
        guard let head = memory.head else { return survey }
        let own = survey.ready.filter { $0.utf8.count == 24 && !primary.inherited.includes($0) }
        survey.queue = (own.count, own.lazy.compactMap(marks.secondsWaited).first ?? 0)
        if let name = failures.lastFile, survey.ready.contains(name) {
            let means = primary.subject.library.isEmpty ? "archive_command" : "archive_library"
            let cause = isInherited ? nil : try cause(ofFailureOn: name, &memory)
            survey.failure = "\(means) fails on \(name)" + (cause.map { ": \($0)" } ?? "")
            if isInherited { survey.blocker = name }
        } else if head.since.elapsed >= timeout {
            survey.failure =
                "WAL archiving hangs: \(head.name) has been waiting to be archived for \(timeout) or more"
        }
        // The queue has not moved. After repeated failures the archiver sleeps for a minute, so wake it to
        // retry now.
        if head.name == before?.name { try primary.archiver.wake() }
        return survey
    }

    /// Returns the reason why the archiver fails on the file `name`; nil if the reason is unknown.
    ///
    /// The archiver's error goes to the server log, which the agent can't read. The agent's own
    /// `archive_command` (`ArchivePushScript`) saves its last error in a file. An operator's command is run
    /// once more, while the archiver is idle, to capture its error. The agent can't call an
    /// `archive_library`, so for a library the text only says where the log is.
    private func cause(ofFailureOn name: String, _ memory: inout ArchiveRunState) throws -> String? {
        let (subject, script) = (primary.subject, context.instance.pushScript)
        guard subject.library.isEmpty else { return "see `journalctl -u matriarch-guard`" }
        if subject.command == script.archiveCommand {
            // The archiver retries at least once a minute, and pgBackRest's own timeout is another minute.
            return script.lastError(within: .seconds(150))
                ?? "the latest attempt has not reported an error yet"
        }
        let isKnown = memory.cause.map { $0.name == name && !$0.until.isPast } ?? false
        if !isKnown, try primary.archiver.isArchiverIdle() {
            let command = ArchiveCommand(text: subject.command, context: context, limit: memory.fileLimit)
            let text = try command.failure(on: name)
            if text == nil { try ArchiveStatusFiles(context.wal).markDone(name) }
            memory.cause = text.map { (name, $0, Deadline.after(.seconds(60))) }
        }
        return memory.cause?.text
    }

    /// Returns the number of the first unarchived segment on the primary's timeline. A segment that is no
    /// longer in `pg_wal` counts as archived, because Postgres removes a segment only after archiving it.
    private func firstUnarchived(_ marks: ArchiveStatusFiles) throws -> UInt64 {
        var first = primary.segment
        for name in try Files.list(context.wal.path) {
            guard let segment = WALNames.segment(name, segmentBytes: primary.inherited.segmentBytes),
                segment.timeline == primary.subject.timeline, segment.number < primary.segment,
                !marks.isDone(name)
            else { continue }
            // The archiver and a checkpoint may be changing these files right now. To miss no state, check in
            // the order in which a segment passes through the states: `.ready`, `.done`, removed.
            if !marks.isReady(name) {
                if marks.isDone(name) || !Files.exists("\(context.wal.path)/\(name)") { continue }
                // The segment has no status file, because Postgres crashed just after completing it or
                // because archiving was off. Postgres would create the `.ready` file only when it wants to
                // remove the segment, and the slot that retains unarchived WAL prevents that.
                try marks.markReady(name)
            }
            first = min(first, segment.number)
        }
        return first
    }
}
