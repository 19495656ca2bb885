internal import Platform
internal import Supervision

/// Compares the local WAL with another server's WAL byte by byte, to find out how much history the two share
/// (protocol: Comparing histories).
///
/// The other server's WAL is read through the replication protocol. So the comparison works with any role
/// that may stream WAL, even on a server that Matriarch does not manage.
struct CompareWAL {
    /// The position where the local WAL ends.
    let own: WALPosition
    let context: OperationContext

    /// The most bytes of one segment that are compared before a position. A walsender sends this much WAL in
    /// one message.
    private static let mostBytes: UInt64 = 128 << 10
    /// The least number of bytes to compare. If a segment has less WAL than this before the position, the
    /// previous segment is compared too.
    private static let leastBytes: UInt64 = 8 << 10
    private static let timeout = Duration.seconds(15)

    func run(with upstream: Upstream, of system: UInt64) throws -> WALComparison {
        let answer = try SourceClusterProbe.ask(upstream, from: context.instance)
        guard answer.server.systemIdentifier == system else {
            throw PostgresError.refused(
                "comparing WAL with \(upstream.address)",
                "that server has a different system identifier")
        }
        return try run(
            with: answer, history: try answer.session.timelineHistory(of: answer.server.position.timeline))
    }

    /// Compares the local WAL with the WAL of the server that gave `answer`. The session in `answer` can't be
    /// used afterwards.
    ///
    /// - Parameter history: the history of the other server's current timeline.
    func run(with answer: SourceClusterProbe.ProbedHost, history theirs: TimelineHistory) throws
        -> WALComparison
    {
        let size = try ControlData.read(context.instance).segmentBytes
        let ours = try context.wal.history(own.timeline) ?? TimelineHistory(parsing: "")
        let end = answer.server.position
        var unused: Connection? = answer.session
        func theirBytes(_ range: Range<UInt64>) throws -> [UInt8]? {
            let session =
                try unused.take() ?? SourceClusterProbe.ask(answer.upstream, from: context.instance).session
            let timeline = theirs.timeline(
                of: range.lowerBound / size, segmentBytes: size, newest: end.timeline)
            let start = WALPosition(timeline: timeline, lsn: LSN(range.lowerBound))
            return try session.readWAL(from: start, count: range.count, until: .after(Self.timeout))
        }
        return try WALComparison(
            own: WALHistory(end: own, forks: ours.forks(leadingTo: own.timeline)),
            theirs: WALHistory(end: end, forks: theirs.forks(leadingTo: end.timeline))
        ) { position in
            var (upper, compared) = (position.lsn.bytes, UInt64(0))
            while compared < Self.leastBytes, let (range, bytes) = try ownBytes(before: upper, ours, size) {
                if !range.isEmpty {
                    guard let other = try theirBytes(range) else { break }
                    if other != bytes { return false }
                }
                (upper, compared) = ((upper - 1) / size * size, compared + UInt64(range.count))
            }
            return compared > 0 ? true : nil
        }
    }

    /// Returns the local WAL that immediately precedes the LSN `upper`, limited to one segment and to
    /// `mostBytes`. The result is nil if this member does not have that segment.
    private func ownBytes(before upper: UInt64, _ history: TimelineHistory, _ size: UInt64) throws
        -> (range: Range<UInt64>, bytes: [UInt8])?
    {
        guard upper > 0 else { return nil }
        let number = (upper - 1) / size
        let timeline = history.timeline(of: number, segmentBytes: size, newest: own.timeline)
        let name = WALNames.segment(LSN(number * size), timeline: timeline, segmentBytes: size)
        let path = "\(context.wal.path)/\(name)"
        guard try Files.isPresent(path) else { return nil }
        // After a WAL switch, the rest of a segment is zeros, which would match any other history. So at a
        // segment boundary the comparison stops at the end of the segment's last record.
        let files = WALEndFinder(wal: context.wal, timeline: timeline, segmentBytes: size)
        guard let end = upper % size == 0 ? try files.read(inSegment: number)?.bytes : upper else {
            return nil
        }
        let range = max(number * size, end - min(end, Self.mostBytes))..<end
        return (range, try Files.read(path, at: range.lowerBound % size, count: range.count))
    }
}
