internal import Platform
internal import Supervision

/// Finds out where the WAL of a running standby ends, and whether replay can reach that end
/// (docs/internals/wal.md: The end of WAL). An instance serves one postmaster.
///
/// Postgres reports only how much it has received and replayed. It waits in the same way at the end of the
/// WAL and at a damaged record, so the files decide.
struct StandbyWALInspector {
    /// The state of WAL replay, as the startup process's wait event shows it.
    enum ReplayState {
        /// The process waits for its walreceiver, and may not have noticed the latest WAL yet.
        case awaitingStream
        /// The process has found no further record in pg_wal, and will look again.
        case retrying
        /// Replay is blocked by a conflict with a session, for example over a lock or a snapshot.
        case heldUp
        case underWay

        var seemsExhausted: Bool { self == .awaitingStream || self == .retrying }
    }

    /// What follows the last replayed record.
    private enum NextRecord {
        case intact(end: WALPosition)
        /// Nothing follows, or the beginning of a record whose rest has not arrived.
        case absent
        case unreplayable(upTo: WALPosition, mayBeTorn: Bool = false)
    }

    /// How long Postgres may keep failing to read a record whose checksum matches, before that record counts
    /// as damaged. Postgres checks more than the checksum, for example the headers of the pages.
    private static let refusalTimeout = Duration.seconds(3)

    private let wal: WALDirectory
    private var listed: (stamp: Files.FileVersionStamp, timelines: [Timeline])?
    private var lastReplayed: LSN?
    private var checked: (received: LSN?, next: NextRecord)?
    private var refusedSince: Instant?
    private var stuckAt: WALPosition?
    /// It is read once, because the WAL can't be reset while Postgres runs.
    private var origin: LSN??
    private var filesWarning = ThrottledWarning()

    init(_ instance: PostgresInstance) { wal = WALDirectory(instance.dataDirectory) }

    /// Whether replay had made no progress before an intact record at the last check.
    var isStalled: Bool { if case .intact = checked?.next { true } else { false } }

    /// Adds the WAL positions to a `report` that already has the state of the gate.
    mutating func describe(_ facts: ServerStatusRow, _ replay: ReplayState?, in report: inout PostgresReport)
        throws
    {
        guard let end = [facts.received, facts.replayed].compactMap({ $0 }).max() else { return }
        let isClosed = report.gate == .closed
        var position = try position(at: end, facts, histories: isClosed ? nil : histories())
        report.hasReplayedAll = isClosed && replay?.seemsExhausted == true
        switch try nextRecord(facts, replay, isClosed: isClosed) {
        case nil: break
        case .intact?: report.hasReplayedAll = false
        case .absent?: report.hasReplayedAll = isClosed
        case .unreplayable(let last, let mayBeTorn)?:
            let start = try stuckAt ?? positionOfReplay(at: facts.replayed ?? end, facts)
            stuckAt = start
            report.unreplayable = UnreplayableWAL(start: start, end: last, wasReceived: end > start.lsn)
            report.unreplayable?.mayBeTorn = mayBeTorn
            if isClosed { (position, report.hasReplayedAll) = (start, true) }
        }
        report.position = position
        guard isClosed else { return }
        if origin == nil { origin = .some(try wal.origin(segmentBytes: facts.segmentBytes)) }
        report.walOrigin = origin ?? nil
        // If the standby has received nothing since it started, pg_wal may hold WAL beyond `end`, unless
        // replay has got to the end.
        guard facts.received != nil || report.hasReplayedAll else {
            return report.endInFiles = endInFiles(on: position.timeline, facts.segmentBytes, atLeast: end)
        }
        let timeline = position.timeline
        report.finalWALPosition = position
        report.forks = try wal.recentForks(leadingTo: timeline)
        report.timelinesAhead = try wal.timelines(after: timeline)
        guard report.hasReplayedAll, let whole = facts.replayed else { return }
        let lastWhole = WALPosition(timeline: timeline, lsn: whole)
        report.begunRecordEnd = try PartialWALRecord(
            at: lastWhole, in: wal, segmentBytes: facts.segmentBytes)?.end
    }

    /// Reads the end of the WAL from the files in pg_wal. Returns nil if the end can't be determined.
    ///
    /// - Parameter least: The replay LSN, which is a lower bound for the result. After a WAL switch, it lies
    ///   beyond the end of the last record.
    mutating func endInFiles(on timeline: Timeline, _ segmentBytes: UInt64, atLeast least: LSN)
        -> WALPosition?
    {
        do {
            let end = try WALEndFinder(wal: wal, timeline: timeline, segmentBytes: segmentBytes).read()
            return end.map { WALPosition(timeline: timeline, lsn: max($0.lsn, least)) }
        } catch {
            filesWarning.log("the end of the WAL can't be read from pg_wal", [("error", "\(error)")])
            return nil
        }
    }

    /// Returns what follows the last replayed record, if replay seems to have stopped with WAL left over.
    /// Returns nil at other times, so that a standby that keeps up costs no read.
    private mutating func nextRecord(_ facts: ServerStatusRow, _ replay: ReplayState?, isClosed: Bool) throws
        -> NextRecord?
    {
        let isUnchanged = facts.replayed == lastReplayed
        if !isUnchanged { (lastReplayed, checked, refusedSince, stuckAt) = (facts.replayed, nil, nil, nil) }
        let isAtRest = isClosed && replay?.seemsExhausted == true
        guard let replayed = facts.replayed,
            facts.received.map({ $0 > replayed && (isUnchanged || isAtRest) }) ?? isAtRest
        else { return nil }
        if checked == nil || !isStalled && checked?.received != facts.received {
            checked = (facts.received, try read(after: replayed, facts))
        }
        guard case .intact(let end) = checked?.next, replay == .retrying else { return checked?.next }
        let since = refusedSince ?? BootClock.now()
        refusedSince = since
        guard since.elapsed >= Self.refusalTimeout else { return checked?.next }
        let last =
            try facts.received.map { try position(at: $0, facts) }
            ?? wal.endOfRecords(beyond: end, segmentBytes: facts.segmentBytes)
        checked = (facts.received, .unreplayable(upTo: last ?? end))
        return checked?.next
    }

    private func read(after replayed: LSN, _ facts: ServerStatusRow) throws -> NextRecord {
        let (size, end) = (facts.segmentBytes, try position(at: facts.received ?? replayed, facts))
        var reader = try wal.reader(on: end.timeline, segmentBytes: size)
        if try facts.received != nil && reader.isBeginningOfRecord(from: replayed.bytes, to: end.lsn.bytes) {
            return .absent
        }
        if let record = try reader.record(after: replayed.bytes) {
            return .intact(end: WALPosition(timeline: end.timeline, lsn: LSN(record.end)))
        }
        if facts.received != nil { return .unreplayable(upTo: end) }
        if let last = try wal.endOfRecords(beyond: end, segmentBytes: size) {
            return .unreplayable(upTo: last)
        }
        guard let last = try reader.endOfWrittenRecord(after: replayed.bytes) else { return .absent }
        return .unreplayable(upTo: WALPosition(timeline: end.timeline, lsn: LSN(last)), mayBeTorn: true)
    }

    /// Returns the position at which replay is stuck. A Postgres that aims at a new timeline, but has none of
    /// its WAL, replays the parent's files past the fork. It has then diverged, whatever it receives
    /// afterwards.
    private func positionOfReplay(at lsn: LSN, _ facts: ServerStatusRow) throws -> WALPosition {
        let newest = try position(at: lsn, facts)
        for fork in try wal.recentForks(leadingTo: newest.timeline) ?? []
        where fork.parent >= facts.recoveryTimeline && fork.lsn < lsn {
            var reader = try wal.reader(on: fork.parent, segmentBytes: facts.segmentBytes)
            if try reader.endOfRecords(from: fork.lsn.bytes) == lsn.bytes {
                return WALPosition(timeline: fork.parent, lsn: lsn)
            }
        }
        return newest
    }

    private func position(at lsn: LSN, _ facts: ServerStatusRow, histories: [Timeline]? = nil) throws
        -> WALPosition
    {
        let timeline = try wal.timeline(
            atEnd: lsn, segmentBytes: facts.segmentBytes, knownToBe: facts.recoveryTimeline,
            histories: histories)
        return WALPosition(timeline: timeline, lsn: lsn)
    }

    /// Returns the timelines that have a history file in pg_wal. The list is cached until the directory's
    /// modification time changes. That misses a second change within the same clock tick, so this method must
    /// not be used to determine the final end of the WAL.
    private mutating func histories() throws -> [Timeline] {
        let stamp = Files.stamp(wal.path)
        if let listed, listed.stamp == stamp { return listed.timelines }
        let timelines = try wal.historyTimelines()
        listed = stamp.map { ($0, timelines) }
        return timelines
    }
}
