internal import Platform
internal import Supervision

/// Fetches WAL segments from the other members (the *siblings*) so that this primary can archive them. The
/// primary may lack a segment of a former primary if it was cloned or rewound after the segment was written.
struct PeerWALFetcher {
    let siblings: [Upstream]
    let primary: PrimaryArchiveSnapshot
    let context: OperationContext

    /// The siblings that are replaying this primary's timeline; nil until the siblings have been queried.
    private var followers: [Upstream]?

    private static let timeout = Duration.seconds(2)

    init(_ siblings: [Upstream], of primary: PrimaryArchiveSnapshot, in context: OperationContext) {
        (self.siblings, self.primary, self.context) = (siblings, primary, context)
    }

    /// Copies the segment `name` from a sibling into the local `pg_wal`.
    ///
    /// - Returns: Whether the segment is in `pg_wal` now.
    mutating func fetch(_ name: String) throws -> Bool {
        let sources = try followers ?? siblings.compactMap(following)
        followers = sources
        if sources.isEmpty { return false }
        let fetcher = WALFetcher(
            instance: context.instance, wal: context.wal, sources: sources,
            systemIdentifier: primary.systemIdentifier, segmentBytes: primary.inherited.segmentBytes,
            cancellation: context.cancellation)
        do { try fetcher.fetch([name]) } catch is PermanentFailure { return false }
        // Mark the segment `.done`, because a checkpoint would mark a segment without a status file `.ready`,
        // and so hand it to Postgres' archiver.
        try ArchiveStatusFiles(context.wal).addDone(name)
        return true
    }

    /// Checks whether a sibling is replaying this primary's timeline. Only such a sibling is a safe source: a
    /// member that lags, or is on an abandoned timeline, may have only the first part of a segment.
    ///
    /// - Returns: The sibling's connection settings, with the password that the sibling accepts; nil if the
    ///   sibling is not a safe source or can't be queried.
    private func following(_ sibling: Upstream) throws -> Upstream? {
        try context.cancellation.check("archiving")
        let source = UpstreamPasswordProbe(instance: context.instance).settled(sibling)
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
