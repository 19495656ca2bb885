internal import Platform
internal import Supervision

/// Compares the local WAL with another server's by content (protocol: Comparing histories).
///
/// The server's WAL is read by the replication protocol, so any role that may stream can do this, also at a
/// server that Matriarch does not manage.
struct CompareWAL {
    let own: Position
    let context: OperationContext

    /// So much WAL before a position is compared. It is what a walsender sends in one message.
    private static let mostBytes: UInt64 = 128 << 10
    /// When a segment has less than this before the position, the segment before it is compared too.
    private static let leastBytes: UInt64 = 8 << 10
    private static let timeout = Duration.seconds(15)

    func run(with upstream: Upstream, of system: UInt64) throws -> WALComparison {
        let answer = try SurveySource.ask(upstream, from: context.instance)
        guard answer.server.systemIdentifier == system else {
            throw PostgresError.refused(
                "comparing WAL with \(upstream.address)",
                "that server has a different system identifier")
        }
        return try run(
            with: answer, history: try answer.session.timelineHistory(of: answer.server.position.timeline))
    }

    /// - Parameter history: that of the server's timeline. The answer's session can't be used afterwards.
    func run(with answer: SurveySource.Answer, history theirs: TimelineHistory) throws -> WALComparison {
        let size = try ControlData.read(context.instance).segmentBytes
        let ours = context.wal.history(own.timeline) ?? TimelineHistory(parsing: "")
        let end = answer.server.position
        var unused: Connection? = answer.session
        func theirBytes(_ range: Range<UInt64>) throws -> [UInt8]? {
            let session =
                try unused.take() ?? SurveySource.ask(answer.upstream, from: context.instance).session
            let timeline = theirs.timeline(
                of: range.lowerBound / size, segmentBytes: size, newest: end.timeline)
            let start = Position(timeline: timeline, lsn: LSN(range.lowerBound))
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

    /// The last local WAL before `upper` within one segment; nil when that segment is not here.
    private func ownBytes(before upper: UInt64, _ history: TimelineHistory, _ size: UInt64) throws
        -> (range: Range<UInt64>, bytes: [UInt8])?
    {
        guard upper > 0 else { return nil }
        let number = (upper - 1) / size
        let timeline = history.timeline(of: number, segmentBytes: size, newest: own.timeline)
        let name = WALNames.segment(LSN(number * size), timeline: timeline, segmentBytes: size)
        let path = "\(context.wal.path)/\(name)"
        guard Files.exists(path) else { return nil }
        // A switched segment ends with zeros, which are the same in every history.
        let files = WALEnd(wal: context.wal, timeline: timeline, segmentBytes: size)
        guard let end = upper % size == 0 ? try files.read(inSegment: number)?.bytes : upper else {
            return nil
        }
        let range = max(number * size, end - min(end, Self.mostBytes))..<end
        return (range, try Files.read(path, at: range.lowerBound % size, count: range.count))
    }
}
