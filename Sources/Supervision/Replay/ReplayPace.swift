import Consensus

/// How much WAL the local Postgres has left to replay, and how fast it gets on (docs/internals/replay.md).
struct ReplayPace: Sendable {
    /// WAL arrives by pages, so the beginning of a record may wait for its rest on an idle cluster.
    private static let negligibleBytes: UInt64 = 64 << 10
    /// About the time for which a measured rate counts.
    private static let memory = Duration.seconds(10)
    /// After a longer standstill the former rate says nothing.
    private static let longestPause = Duration.seconds(3)
    /// A Postgres that refuses sessions shows its progress only by whole segments.
    private static let stallTimeout = Duration.seconds(60)
    /// A bulk load may exceed `maximum_replay_time` for this long.
    private static let tolerance = Duration.seconds(30)

    private(set) var backlog: UInt64 = 0
    /// The expected time to replay the backlog; nil while that is unknown.
    private(set) var expected: Duration?
    /// When replay was last seen to advance and to have more to do.
    private(set) var advancedAt: Instant?
    /// The last report in which replay had advanced, or had nothing to do.
    private var last: (replayed: LSN, held: LSN, at: Instant)?
    private var measured: (bytes: Double, time: Duration, lastStep: Duration)?
    private var slowSince: Instant?

    func isAdvancing(at now: Instant) -> Bool {
        backlog > 0 && advancedAt.map { now - $0 < Self.stallTimeout } == true
    }

    func isTooSlow(at now: Instant) -> Bool { slowSince.map { now - $0 >= Self.tolerance } ?? false }

    /// - Parameter limit: `maximum_replay_time`.
    mutating func observe(_ report: PostgresReport, limit: Duration?) {
        guard let (replayed, held) = report.replaySpan, !report.isKeptBehind else {
            return self = ReplayPace()
        }
        let (now, left, wasIdle) = (report.takenAt, replayed.behind(held), backlog == 0)
        backlog = left > Self.negligibleBytes ? left : 0
        if wasIdle || backlog == 0 || replayed != last?.replayed {
            measure(upTo: replayed, at: now)
            last = (replayed, held, now)
        }
        // The first segment may take as long as any other.
        if wasIdle, backlog > 0, report.state == .starting { advancedAt = advancedAt ?? now }
        let pause = now - (last?.at ?? now)
        expected = backlog == 0 ? .zero : estimate(after: pause)
        guard let limit else { return slowSince = nil }
        if expected ?? pause > limit {
            slowSince = slowSince ?? now
        } else if expected != nil {
            slowSince = nil
        }
    }

    private mutating func measure(upTo replayed: LSN, at now: Instant) {
        guard let last, replayed > last.replayed, backlog > 0 else { return measured = nil }
        let (bytes, step) = (Double(last.replayed.behind(replayed)), now - last.at)
        advancedAt = now
        guard replayed < last.held else {
            // Replay may have rested, so it can go faster. That is of use only if little is left.
            return measured = bytes >= Double(backlog) ? (bytes, step, step) : nil
        }
        let weight = Self.memory / (Self.memory + step)
        let time = (measured?.time ?? .zero).scaled(by: weight) + step
        measured = ((measured?.bytes ?? 0) * weight + bytes, time, step)
    }

    private func estimate(after pause: Duration) -> Duration? {
        guard let measured, pause <= max(Self.longestPause, measured.lastStep * 2) else { return nil }
        return measured.time.scaled(by: Double(backlog) / measured.bytes)
    }
}

extension PostgresReport {
    /// How far Postgres has replayed, and where its WAL ends; nil unless both are known.
    fileprivate var replaySpan: (replayed: LSN, held: LSN)? {
        if state == .starting { return recoveryLeft.map { ($0.lowerBound, $0.upperBound) } }
        guard state == .standby, let done = replayed, let held = (endInFiles ?? position)?.lsn else {
            return nil
        }
        // All that such a standby has not replayed is the beginning of a record.
        if gate == .closed ? hasReplayedAll : !streaming && !hasBacklog { return (done, done) }
        if endInFiles == nil, gate == .closed, settled == nil { return nil }
        return (done, held)
    }
}
