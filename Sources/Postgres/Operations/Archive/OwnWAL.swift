internal import Platform

/// Finds how far Postgres' archiver has got with the WAL of the primary's own timeline.
struct OwnWAL {
    struct Survey {
        /// The number of the first segment of this timeline that is not archived.
        var firstUnarchived: UInt64
        /// The files of all timelines that wait for the archiver.
        var ready: [String]
        var failure: String?
        /// The file of another timeline that the archiver fails on. The archive may have it already.
        var blocker: String?
        /// The own segments that wait, and for how many seconds the oldest has.
        var queue = (segments: 0, seconds: Int64(0))
    }

    let primary: ArchivingPrimary
    let context: OperationContext

    func survey(_ memory: inout ArchiveMemory, timeout: Duration) throws -> Survey {
        let marks = ArchiveMarks(context.wal)
        var survey = Survey(firstUnarchived: try firstUnarchived(marks), ready: try marks.ready())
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
        // An archiver that has given up would sleep for a minute.
        if head.name == before?.name { try primary.archiver.wake() }
        return survey
    }

    /// The error of Postgres' archiver goes to the server log, which the agent can't read. The agents' own
    /// command keeps it, and an operator's is run again while the archiver rests. A library is out of reach.
    private func cause(ofFailureOn name: String, _ memory: inout ArchiveMemory) throws -> String? {
        let (subject, script) = (primary.subject, context.instance.pushScript)
        guard subject.library.isEmpty else { return "see `journalctl -u matriarch-guard`" }
        if subject.command == script.archiveCommand { return script.lastError }
        let isKnown = memory.cause.map { $0.name == name && !$0.until.isPast } ?? false
        if !isKnown, try primary.archiver.isResting() {
            let command = ArchiveCommand(text: subject.command, context: context, limit: memory.fileLimit)
            let text = try command.failure(on: name)
            if text == nil { try ArchiveMarks(context.wal).markDone(name) }
            memory.cause = text.map { (name, $0, Deadline.after(.seconds(60))) }
        }
        return memory.cause?.text
    }

    /// Postgres removes a segment only when it is archived, so one that is gone counts as archived.
    private func firstUnarchived(_ marks: ArchiveMarks) throws -> UInt64 {
        var first = primary.segment
        for name in try Files.list(context.wal.path) {
            guard let segment = WALNames.segment(name, segmentBytes: primary.inherited.segmentBytes),
                segment.timeline == primary.subject.timeline, segment.number < primary.segment,
                !marks.isDone(name)
            else { continue }
            // The archiver and a checkpoint may be at work, so the marks are read in the order of their life.
            if !marks.isReady(name) {
                if marks.isDone(name) || !Files.exists("\(context.wal.path)/\(name)") { continue }
                // A crash came between the segment's end and its mark, or archiving was off. Postgres would
                // make up for that only when it wants to remove the segment, which the hold prevents.
                try marks.markReady(name)
            }
            first = min(first, segment.number)
        }
        return first
    }
}
