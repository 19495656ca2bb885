import Consensus

/// Measures how much WAL the local Postgres has left to replay, and estimates how long that will take
/// (docs/internals/replay.md).
struct ReplayRateEstimator: Sendable {
    /// The largest backlog, in bytes, that is treated as zero. WAL arrives in pages, so on an idle cluster
    /// the first part of a record may stay unreplayed until the rest arrives.
    private static let negligibleBytes: UInt64 = 64 << 10
    /// The approximate period over which the replay rate is averaged. Older measurements get less weight.
    private static let memory = Duration.seconds(10)
    /// How long replay may make no progress before the measured rate is no longer used for an estimate.
    private static let longestPause = Duration.seconds(3)
    /// How long replay may show no progress before it counts as stalled. The time is long because a Postgres
    /// that does not accept connections yet shows its progress only once per WAL segment.
    private static let stallTimeout = Duration.seconds(60)
    /// How long the expected replay time may exceed `maximum_replay_time` before replay counts as too slow.
    /// This allows for bulk loads.
    private static let tolerance = Duration.seconds(30)

    /// The number of bytes of WAL that are left to replay.
    private(set) var backlog: UInt64 = 0
    /// The expected time to replay the backlog, or nil while that time is unknown.
    private(set) var expected: Duration?
    /// The last time at which replay had advanced and still had a backlog, or nil if that has not been
    /// observed.
    private(set) var advancedAt: Instant?
    /// The replay position, the end of the local WAL and the time from the last report in which replay had
    /// advanced or had no backlog. Nil before the first report.
    private var last: (replayed: LSN, held: LSN, at: Instant)?
    private var measured: (bytes: Double, time: Duration, lastStep: Duration)?
    private var slowSince: Instant?

    func isAdvancing(at now: Instant) -> Bool {
        backlog > 0 && advancedAt.map { now - $0 < Self.stallTimeout } == true
    }

    func isTooSlow(at now: Instant) -> Bool { slowSince.map { now - $0 >= Self.tolerance } ?? false }

    /// Updates the backlog and the estimate from a status report of the local Postgres.
    ///
    /// - Parameter limit: The setting `maximum_replay_time`, or nil if there is no limit.
    mutating func observe(_ report: PostgresReport, limit: Duration?) {
        guard let (replayed, held) = report.replaySpan, !report.isKeptBehind else {
            return self = ReplayRateEstimator()
        }
        let (now, left, wasIdle) = (report.takenAt, replayed.behind(held), backlog == 0)
        backlog = left > Self.negligibleBytes ? left : 0
        if wasIdle || backlog == 0 || replayed != last?.replayed {
            measure(upTo: replayed, at: now)
            last = (replayed, held, now)
        }
        // A starting Postgres shows progress only after a whole WAL segment, so replay is assumed to advance
        // during the first segment.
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
            // Replay reached the end of the WAL that was present at the last report, so it may have been idle
            // for part of the interval. The measured rate is then only a lower bound, and is used only if the
            // remaining backlog is small.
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
    /// The LSN up to which Postgres has replayed, and the LSN where the local WAL ends. Nil unless both are
    /// known.
    fileprivate var replaySpan: (replayed: LSN, held: LSN)? {
        if state == .starting { return recoveryLeft.map { ($0.lowerBound, $0.upperBound) } }
        guard state == .standby, let done = replayed, let held = (endInFiles ?? position)?.lsn else {
            return nil
        }
        // This standby receives no WAL and has replayed every complete record. Any remaining bytes are a
        // partial record, which is not a backlog.
        if gate == .closed ? hasReplayedAll : !streaming && !hasBacklog { return (done, done) }
        if endInFiles == nil, gate == .closed, finalWALPosition == nil { return nil }
        return (done, held)
    }
}
