internal import Platform
internal import Supervision

/// Archives what former primaries did not, and finds how far the archive is complete
/// (docs/internals/archive.md: Archiving).
struct ArchiveRound {
    let plan: ArchivePlan
    /// No further file is begun after this time.
    var length = Duration.seconds(10)
    /// An archiver that spends this long on one file hangs.
    var failingTime = Duration.seconds(60)
    /// In seconds. A segment may wait for `archive_timeout`, within these bounds.
    private static let (shortestWait, longestWait): (Int64, Int64) = (20, 60)

    func run(in context: OperationContext) throws -> ArchiveOutcome {
        let session = try context.openSession()
        let primary = try ArchivingPrimary(session, in: context)
        var memory = context.verified.archiveMemory(of: primary.subject)
        let own = try OwnWAL(primary: primary, context: context).survey(&memory, timeout: failingTime)
        var backlog = ArchiveBacklog(primary, own, siblings: plan.siblings, memory: memory, in: context)
        try backlog.work(from: plan.from, until: .after(length))
        // Only now, because what is settled as missing must also be reported.
        context.verified.note(backlog.memory)

        let bytes = primary.inherited.segmentBytes
        let upTo = min(LSN(own.firstUnarchived * bytes), backlog.firstOpen ?? primary.written)
        let isBusy = !own.ready.isEmpty || backlog.hasWorkLeft
        var outcome = ArchiveOutcome(
            upTo: max(upTo, min(plan.from ?? .zero, primary.written)),
            nextAt: isBusy ? primary.written : LSN((primary.segment + 1) * bytes))
        outcome.failure = backlog.failure ?? own.failure ?? slowness(own, timeout: primary.timeout)
        // No restore gets past a former primary's WAL that is missing, and nobody knows how old that is.
        let timeout = backlog.firstOpen == nil ? primary.timeout : 0
        outcome.lag = ArchiveLag(
            segments: own.queue.segments, seconds: own.queue.seconds, archiveTimeout: timeout)
        outcome.missing = backlog.gap
        return outcome
    }

    /// An archive that takes each file in the end may still fall behind.
    private func slowness(_ own: OwnWAL.Survey, timeout: Int64) -> String? {
        let (segments, seconds) = own.queue
        let allowed = timeout == 0 ? Self.longestWait : min(max(timeout, Self.shortestWait), Self.longestWait)
        guard seconds >= allowed else { return nil }
        return "the archive is too slow: \(segments) WAL segments are waiting, the oldest for \(seconds) s"
    }
}

/// What a round needs to know of the primary, as of its beginning.
struct ArchivingPrimary {
    let archiver: Archiver
    let subject: ArchiveMemory.Subject
    let inherited: InheritedWAL
    let systemIdentifier: UInt64
    let written: LSN
    /// Where the hold on WAL begins.
    let held: LSN?
    /// `archive_timeout` in seconds; 0 is off.
    let timeout: Int64

    /// The number of the segment that is being written.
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
        subject = ArchiveMemory.Subject(timeline: timeline, command: command, library: library)
        let history = context.wal.history(timeline) ?? TimelineHistory(parsing: "")
        inherited = InheritedWAL(timeline: timeline, history: history, segmentBytes: bytes)
        (self.written, systemIdentifier) = (written, UInt64(bitPattern: system))
        (held, timeout) = (row[5].flatMap { LSN($0) }, row[7].flatMap { Int64($0) } ?? 0)
    }
}
