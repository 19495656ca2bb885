import Consensus

/// The one owner of what this agent knows about interruptions of writes: when writes last worked, what
/// stopped them, and how long the recent interruptions lasted (docs/internals/problems.md: Downtime). None of
/// the agent's decision rules reads it.
struct WriteInterruptionTracker: Sendable {
    /// A primary that has begun to accept clients after an interruption, and has not committed yet.
    struct Takeover: Sendable {
        /// The event that recorded the opening. Its `outage` ends at the opening.
        let opening: EventRecord
        /// Whether the beginning of the interruption is uncertain.
        let isLowerBound: Bool
        /// Whether the alarm `failover` has yet to be raised.
        var needsAlarm: Bool
    }

    /// Half of the polling interval. The primary's test write and the agent's poll of Postgres each run once
    /// per second, so a change that they detect happened about this much earlier on average.
    static let halfPollInterval = Duration.milliseconds(500)
    /// How long a primary keeps announcing an interruption that has ended.
    private static let announceTime = Duration.seconds(60)
    private static let recordLimit = 32

    /// The last time at which this agent saw writes work, or nil if it has never seen them work.
    private var seen: Instant?
    /// The time until which the local primary ran while this agent did not, according to the guard.
    private var ranUnwatchedUntil: Instant?
    /// The time at which the primary last announced that writes work. It is nil once the primary has
    /// announced that they do not.
    private var flowingAt: Instant?
    private var received: (lsn: LSN, at: Instant)?
    /// The latest period in which this agent did not run, because it or its machine was frozen.
    private var pause: Range<Instant>?
    /// Set if the cluster's last known writes were those of this member's own primary; nil otherwise.
    private(set) var account: LastWriteAccount?
    private(set) var takeover: Takeover?
    /// The time of the first test write that completed before the local primary's opening was recorded.
    private(set) var earlyCommit: Instant?
    /// The recent interruptions, oldest first, each with the time at which this agent learned of its end.
    private var records: [(record: RecordedOutage, at: Instant)] = []
    /// Whether writes were blocked on purpose at some time after `last`. This happens while the cluster is a
    /// standby cluster, and while a major upgrade or its rollback keeps clients waiting.
    private(set) var isHeldOnPurpose = false

    /// The last time at which writes are known to have worked, or nil if that is unknown.
    var last: Instant? { [seen, ranUnwatchedUntil].compactMap { $0 }.max() }

    /// The time at which this agent last resumed after being frozen; nil if it was never frozen.
    var resumedAt: Instant? { pause?.upperBound }

    /// For how long this agent was frozen, if the freeze began while writes still worked and the agent has
    /// not seen them work since. It is zero in all other cases.
    var unwatchedTime: Duration {
        guard let pause, let seen, seen < pause.upperBound,
            pause.lowerBound - seen <= WriteProbeState.validity
        else { return .zero }
        return pause.upperBound - pause.lowerBound
    }

    mutating func paused(_ period: Range<Instant>) { pause = period }
    mutating func heldOnPurpose() { isHeldOnPurpose = true }

    // MARK: On the primary

    mutating func ownWritesWorked(at instant: Instant) {
        (seen, isHeldOnPurpose, account) = (instant, false, account ?? LastWriteAccount())
    }

    /// Keeps the first reason that is observed for an interruption. Later faults are usually its effects.
    mutating func ownWritesStopped(because reason: String) {
        if account != nil, account?.reason == nil { account?.reason = reason.bounded }
    }

    /// Uses the guard's observation of the primary, if this agent was frozen or not yet started when the
    /// writes stopped.
    mutating func primaryRan(until instant: Instant) {
        guard seen == nil || account != nil && unwatchedTime > .zero else { return }
        (ranUnwatchedUntil, account) = (instant, account ?? LastWriteAccount())
    }

    mutating func opened(_ takeover: Takeover?, after beginning: Instant) {
        (self.takeover, seen, ranUnwatchedUntil) = (takeover, beginning, nil)
        account = LastWriteAccount()
    }

    mutating func failoverWasRaised() { takeover?.needsAlarm = false }
    mutating func closed() { takeover = nil }
    mutating func committedBeforeOpening(at now: Instant) { earlyCommit = earlyCommit ?? now }

    /// Records a commit of the local primary.
    ///
    /// - Parameter outage: The interruption that the commit has ended, or nil if there was none.
    mutating func committed(ending outage: Outage?, in term: Term, at now: Instant) {
        (seen, ranUnwatchedUntil, takeover, account) = (now, nil, nil, LastWriteAccount())
        earlyCommit = nil
        guard var outage else { return }
        outage.reason = nil
        let number = (records.last?.record.number ?? 0) &+ 1
        keep(RecordedOutage(term: term, number: number, outage: outage), at: now)
    }

    func recordToAnnounce(at now: Instant) -> RecordedOutage? {
        records.last.flatMap { now - $0.at < Self.announceTime ? $0.record : nil }
    }

    // MARK: On the other members

    /// Updates the time of the last write from a `PrimaryAnnouncement`, which is the primary's status as the
    /// leader announces it with each heartbeat.
    mutating func heard(_ beacon: PrimaryAnnouncement, within heartbeat: Duration, at now: Instant) {
        if let record = beacon.outage, !records.contains(where: { $0.record == record }) {
            keep(record, at: now)
        }
        guard !mayBeQueued(at: now) else { return }
        if beacon.opened {
            seen = now - .milliseconds(min(max(0, beacon.stalledMilliseconds ?? 0), 1 << 40))
            (ranUnwatchedUntil, account, isHeldOnPurpose) = (nil, nil, false)
        } else if let flowingAt, now - flowingAt <= heartbeat * 2 {
            // A primary announces immediately that it has stopped accepting clients, so writes worked until
            // now.
            seen = now
        }
        flowingAt = beacon.opened && beacon.stalledMilliseconds == nil ? now : nil
    }

    /// Advances the time of the last write when the local standby has received more WAL. If the primary's
    /// agent dies, its Postgres keeps accepting writes until the lease expires, and the arriving WAL is the
    /// only evidence of those writes.
    mutating func polled(_ report: PostgresReport) {
        defer { received = report.streaming ? report.position.map { ($0.lsn, report.takenAt) } : nil }
        guard flowingAt != nil, let received, let lsn = report.position?.lsn, lsn > received.lsn,
            !mayBeQueued(at: received.at)
        else { return }
        let arrival = received.at + min((report.takenAt - received.at) / 2, Self.halfPollInterval)
        seen = max(seen ?? arrival, arrival)
    }

    /// Whether messages and WAL that arrive after `instant` may have waited in a queue while this machine was
    /// frozen. Their arrival then says nothing about when they were sent.
    private func mayBeQueued(at instant: Instant) -> Bool {
        pause.map { instant < $0.upperBound + Self.halfPollInterval * 2 } ?? false
    }

    // MARK: The records

    private mutating func keep(_ record: RecordedOutage, at now: Instant) {
        records = records.suffix(Self.recordLimit - 1) + [(record, now)]
    }

    /// Returns the recorded interruptions that have ended since `instant`.
    func outages(endedSince instant: Instant) -> [Outage] {
        records.filter { $0.at >= instant }.map(\.record.outage)
    }
}
