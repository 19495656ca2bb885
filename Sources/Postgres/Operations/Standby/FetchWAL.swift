internal import Glibc
internal import Platform
internal import Supervision

/// Copies the next WAL segments that a running standby needs into its `pg_wal`, from the backup repository or
/// from the primary (docs/internals/rejoin.md: Clones from the repository).
struct FetchWAL {
    let plan: WALFetchPlan
    let context: OperationContext

    private static let roundBytes: UInt64 = 1 << 30
    private static let replayTimeout = Duration.seconds(15)
    private let doing = "fetching WAL"

    /// Whether the segments must come from the backup repository instead of from the primary.
    private var isArchived: Bool { plan.end.lsn < plan.oldest || plan.newest == nil }

    func run() throws {
        let postmaster = try RunningStandby(context: context).standbyPostmaster(doing)
        try fetchHistories()
        try UnconnectableStandby(instance: context.instance).forget()
        let control = try ControlData.read(context.instance)
        let fetcher = WALFetcher(
            instance: context.instance, wal: context.wal, sources: isArchived ? [] : [plan.source],
            repositories: plan.policies,
            systemIdentifier: control.systemIdentifier, segmentBytes: control.segmentBytes,
            cancellation: context.cancellation)
        // The first segment is the one in which the local WAL ends, and may contain nothing new. So a fetch
        // counts as successful only if it gets a second segment too.
        let names = try names(size: control.segmentBytes)
        guard !names.isEmpty else {
            throw PostgresError.refused(
                "there is nothing to fetch yet",
                "only whole WAL segments can be fetched, and the next WAL segment is not complete yet")
        }
        do { try fetcher.fetch(names, atLeast: 2) } catch let lack as PermanentFailure {
            throw PostgresError.refused(doing, lack.description)
        }
        guard isArchived else {
            // The segments are marked as archived, as a walreceiver would mark them. Otherwise Postgres would
            // archive them again after a promotion.
            for name in names where try fetcher.holds(name) {
                try ArchiveStatusFiles(context.wal).addDone(name)
            }
            return
        }
        context.note(
            "fetching WAL from the backup repository, because the primary has already removed "
                + "it", ifNewAbout: "archive")
        if try context.gate.retryQuickly() { try postmaster.signal(SIGHUP) }
        let goesOn = try Deadline.poll(for: Self.replayTimeout, every: .milliseconds(50)) {
            try context.cancellation.check(doing)
            guard let report = context.statusQuery.look() else { return false }
            return !report.hasReplayedAll || report.replayed ?? .zero > plan.end.lsn
        }
        guard goesOn else {
            throw PostgresError.refused(
                doing,
                "WAL was fetched from the backup repository, but Postgres has not replayed past "
                    + "\(plan.end)"
            )
        }
    }

    /// Returns the names of the segments to fetch now. Each name has the timeline that the primary's history
    /// gives to that segment, so WAL of an abandoned timeline is never fetched.
    ///
    /// A fetch from a repository goes up to and includes the primary's oldest segment, because a record from
    /// the previous segment may continue in that segment.
    private func names(size: UInt64) throws -> [String] {
        let room = min(Self.roundBytes, try Files.freeBytes(at: context.wal.path) / 4)
        let first = plan.end.lsn.bytes / size
        let end = isArchived ? plan.oldest.bytes / size + 1 : (plan.newest ?? .zero).bytes / size
        let history = try context.wal.history(plan.source.timeline) ?? TimelineHistory(parsing: "")
        return (first..<max(first, min(end, first + 1 + max(1, room / size)))).map { number in
            let owner = history.timeline(of: number, segmentBytes: size, newest: plan.source.timeline)
            return WALNames.segment(LSN(number * size), timeline: owner, segmentBytes: size)
        }
    }

    private func fetchHistories() throws {
        guard plan.end.timeline < plan.source.timeline else { return }
        let session = try context.openSession(at: plan.source)
        // The newest history file is written first. Postgres stops searching at the first missing history
        // file, so it sees none of the new timelines until all files are present.
        for timeline in (plan.end.timeline + 1...plan.source.timeline).reversed() {
            let name = WALNames.history(timeline)
            let bytes = try SymlinkedConfigFetcher.bytes(of: "pg_wal/\(name)", at: session)
            if bytes == nil, timeline == plan.source.timeline {
                throw PostgresError.refused(doing, "\(plan.source.member) does not have the WAL file \(name)")
            }
            try Files.replaceDurably(
                "\(context.wal.path)/\(name)", bytes ?? Array(WALDirectory.placeholder.utf8))
        }
    }
}
