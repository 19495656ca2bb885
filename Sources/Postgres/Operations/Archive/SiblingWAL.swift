internal import Platform
internal import Supervision

/// Fetches segments of former primaries that this primary lacks, because it was cloned or rewound since.
struct SiblingWAL {
    let siblings: [Upstream]
    let primary: ArchivingPrimary
    let context: OperationContext

    /// The siblings that follow this primary; nil before they are asked.
    private var followers: [Upstream]?

    private static let timeout = Duration.seconds(2)

    init(_ siblings: [Upstream], of primary: ArchivingPrimary, in context: OperationContext) {
        (self.siblings, self.primary, self.context) = (siblings, primary, context)
    }

    /// - Returns: whether the segment is in `pg_wal` now.
    mutating func fetch(_ name: String) throws -> Bool {
        let sources = try followers ?? siblings.compactMap(following)
        followers = sources
        if sources.isEmpty { return false }
        let fetcher = WALFetcher(
            instance: context.instance, wal: context.wal, sources: sources,
            systemIdentifier: primary.systemIdentifier, segmentBytes: primary.inherited.segmentBytes,
            cancellation: context.cancellation)
        do { try fetcher.fetch([name]) } catch is Impossible { return false }
        // A checkpoint would give a segment without a mark to the archiver.
        try ArchiveMarks(context.wal).addDone(name)
        return true
    }

    /// A member that is behind or on a dead branch may have only the beginning of a segment.
    ///
    /// - Returns: the sibling with the password that it accepts, if it replays this primary's timeline.
    private func following(_ sibling: Upstream) throws -> Upstream? {
        try context.cancellation.check("archiving")
        let source = SourcePassword(instance: context.instance).settled(sibling)
        let (inherited, end) = (primary.inherited, Deadline.after(Self.timeout))
        do throws(PostgresError) {
            let session = try source.session(from: context.instance, until: end)
            let replayed = try session.query("select pg_last_wal_replay_lsn()", until: end).value
            guard let replayed = replayed.flatMap({ LSN($0) }), replayed > inherited.fork else { return nil }
            let name = WALNames.segment(
                LSN(replayed.bytes - 1), timeline: inherited.timeline, segmentBytes: inherited.segmentBytes)
            let size = try session.query(
                "select size from pg_stat_file($1, true)", ["pg_wal/" + name], until: end)
            return size.value == nil ? nil : source
        } catch {
            Log.info(
                "can't check whether another member has a WAL file",
                [("member", "\(source.member)"), ("error", "\(error)")])
            return nil
        }
    }
}
