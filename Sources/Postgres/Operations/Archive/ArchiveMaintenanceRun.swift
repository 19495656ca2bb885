internal import Platform
internal import Supervision

/// One run (a *round*) of the primary's periodic archiving job. It archives the WAL that former primaries
/// left unarchived, and finds out up to which LSN the archive is complete (docs/internals/archive.md:
/// Archiving).
struct ArchiveMaintenanceRun {
    let plan: ArchivePlan
    /// The time budget of one round. When it is used up, the round does not start on another file.
    var length = Duration.seconds(10)
    /// The time after which Postgres' archiver is reported as hanging if it is still working on the same
    /// file.
    var failingTime = Duration.seconds(60)
    /// The bounds, in seconds, of the time for which a segment may wait before the archive is reported as too
    /// slow. Within these bounds, the allowed time is `archive_timeout`.
    private static let (shortestWait, longestWait): (Int64, Int64) = (20, 60)

    func run(in context: OperationContext) throws -> ArchiveOutcome {
        let session = try context.openSession()
        let primary = try PrimaryArchiveSnapshot(session, in: context)
        var memory = context.verified.archiveMemory(of: primary.subject)
        let own = try ArchiverProgressCheck(primary: primary, context: context).survey(
            &memory, timeout: failingTime)
        var backlog = ArchiveBacklog(primary, own, siblings: plan.siblings, memory: memory, in: context)
        try backlog.work(from: plan.from, until: .after(length))
        // The state is saved only after the work has succeeded. Otherwise a file could be remembered as
        // missing although the gap was never reported.
        context.verified.note(backlog.memory)

        let bytes = primary.inherited.segmentBytes
        let upTo = min(LSN(own.firstUnarchived * bytes), backlog.firstUnarchivedLSN ?? primary.written)
        let isBusy = !own.ready.isEmpty || backlog.hasWorkLeft
        var outcome = ArchiveOutcome(
            upTo: max(upTo, min(plan.from ?? .zero, primary.written)),
            nextAt: isBusy ? primary.written : LSN((primary.segment + 1) * bytes))
        outcome.failure = backlog.failure ?? own.failure ?? slowness(own, timeout: primary.timeout)
        // A restore can't get past unarchived WAL of a former primary, and the age of that WAL is unknown. So
        // in that case a timeout of 0 is passed, for which `ArchiveLag` states no recovery point objective.
        let timeout = backlog.firstUnarchivedLSN == nil ? primary.timeout : 0
        outcome.lag = ArchiveLag(
            segments: own.queue.segments, seconds: own.queue.seconds, archiveTimeout: timeout)
        outcome.missing = backlog.gap
        return outcome
    }

    /// Returns a failure message if the oldest unarchived segment has waited too long; otherwise nil. An
    /// archive can fall behind even if it accepts every file eventually.
    private func slowness(_ own: ArchiverProgressCheck.ArchiverStatus, timeout: Int64) -> String? {
        let (segments, seconds) = own.queue
        let allowed = timeout == 0 ? Self.longestWait : min(max(timeout, Self.shortestWait), Self.longestWait)
        guard seconds >= allowed else { return nil }
        return "the archive is too slow: \(segments) WAL segments are waiting, the oldest for \(seconds) s"
    }
}

/// The primary's archive settings, timeline and WAL position, as they were at the start of an
/// `ArchiveMaintenanceRun`.
struct PrimaryArchiveSnapshot {
    let archiver: Archiver
    let subject: ArchiveRunState.TimelineArchiveSettings
    let inherited: InheritedWAL
    let systemIdentifier: UInt64
    /// The LSN up to which the primary has flushed its WAL.
    let written: LSN
    /// The `restart_lsn` of the replication slot that retains unarchived WAL (`ArchiveSlot`); nil if that
    /// slot is missing or retains no WAL.
    let held: LSN?
    /// The value of `archive_timeout` in seconds; 0 means that it is turned off.
    let timeout: Int64

    /// The number of the WAL segment that the primary is writing.
    var segment: UInt64 { written.bytes / inherited.segmentBytes }

    init(_ session: Connection, in context: OperationContext) throws {
        let row = try session.query(
            """
            select lsn, left(pg_walfile_name(lsn), 8), pg_size_bytes(current_setting('wal_segment_size')),
                   current_setting('archive_command'), coalesce(current_setting('archive_library', true), ''),
                   (select restart_lsn from pg_replication_slots where slot_name = $1),
                   (select system_identifier from pg_control_system()),
                   extract(epoch from current_setting('archive_timeout')::interval)::bigint
            from pg_current_wal_flush_lsn() lsn where current_setting('archive_mode') <> 'off'
            """, [ArchiveSlot.name], until: context.deadline
        ).first
        guard let row, let written = row[0].flatMap({ LSN($0) }),
            let timeline = row[1].flatMap({ Timeline($0, radix: 16) }),
            let bytes = row[2].flatMap({ UInt64($0) }), let command = row[3], let library = row[4],
            let system = row[6].flatMap({ Int64($0) }),
            !library.isEmpty || !ArchiveCommand.doesNothing(command)
        else { throw PostgresError.refused("archiving", "WAL archiving is not configured in Postgres") }
        archiver = Archiver(context: context, session: session)
        subject = ArchiveRunState.TimelineArchiveSettings(
            timeline: timeline, command: command, library: library)
        let history = try context.wal.history(timeline) ?? TimelineHistory(parsing: "")
        inherited = InheritedWAL(timeline: timeline, history: history, segmentBytes: bytes)
        (self.written, systemIdentifier) = (written, UInt64(bitPattern: system))
        (held, timeout) = (row[5].flatMap { LSN($0) }, row[7].flatMap { Int64($0) } ?? 0)
    }
}
