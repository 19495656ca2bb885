public import Platform
public import Supervision
internal import Synchronization

/// Polls the status of the local Postgres on its own thread, and publishes each report.
///
/// The agent's decisions, health checks and metrics all read these reports, and do not query Postgres on
/// demand.
public final class PostgresPoller: Sendable {
    /// The normal poll interval.
    static let steady = Duration.seconds(1)
    /// The poll interval just after an operation on Postgres, and when Postgres begins to start. During a
    /// long start, the interval grows towards `steady`.
    static let quick = Duration.milliseconds(50)
    static let quickAfterOrder = Duration.seconds(3)
    /// The poll interval while a decision of the agent is waiting for the standbys to acknowledge WAL.
    static let close = Duration.milliseconds(15)

    private let instance: PostgresInstance
    private let publish: @Sendable (PostgresReport) -> Void
    /// A queue that is used as a wake-up signal. Pushing a value ends the poller's wait between two polls.
    private let bell: MessageQueue<Bool>
    private let quickUntil = Atomic(Instant.zero)
    private let isClose = Atomic<Bool>(false)
    private let isYielding = Atomic<Bool>(false)
    private let upkeep: PrimaryMaintenance
    private let functions: ProbeThread<FunctionMaintenance>
    private let isQuorum = Atomic<Bool>(false)
    private let expectsSwitchover = Atomic<Bool>(false)
    private let stopped = Atomic<Bool>(false)
    private let last = Mutex<PostgresReport?>(nil)

    /// Creates a poller. Polling begins when `start` is called.
    ///
    /// - Parameters:
    ///   - tell: Called with a message for the operator when the agent has changed something on the primary,
    ///     or has failed to. It is called on a background thread.
    ///   - publish: Called on the poller's thread with each report.
    public init(
        instance: PostgresInstance, tell: @escaping @Sendable (String) -> Void = { Log.notice($0) },
        publish: @escaping @Sendable (PostgresReport) -> Void
    ) throws(SystemError) {
        self.instance = instance
        self.publish = publish
        upkeep = PrimaryMaintenance(instance: instance, tell: tell)
        functions = try ProbeThread(
            every: FunctionMaintenance.interval, FunctionMaintenance(instance: instance))
        bell = try MessageQueue(capacity: 1)
    }

    /// Starts the polling thread, and the thread for `FunctionMaintenance`. Call this method only once.
    public func start() throws(SystemError) {
        try functions.start(name: "pg-functions") { isPrimary, before in
            var upkeep = before
            if isPrimary { upkeep.round() }
            return upkeep
        }
        try Thread.start(name: "pg-poller") { [self] in run() }.detach()
    }

    /// Stops the polling thread after its current poll.
    public func stop() {
        stopped.store(true, ordering: .releasing)
        functions.stop()
        bell.close()
    }

    /// Polls at once, and then at the `quick` interval for a few seconds. Call this method when the state of
    /// Postgres has just been changed. Any thread may call it.
    public func hurry() {
        let until = Deadline.after(Self.quickAfterOrder)
        quickUntil.store(until, ordering: .releasing)
        pollOnce()
    }

    /// Sets whether extra polls are suppressed, so that the poller keeps to the `steady` interval. This is
    /// used while an operation runs that delivers its own status report when it finishes. Any thread may call
    /// this method.
    func suppressExtraPolls(_ isWanted: Bool) { isYielding.store(isWanted, ordering: .releasing) }

    /// Triggers one poll at once, without changing the poll interval. Any thread may call this method.
    public func pollOnce() {
        // The result is ignored, because a full queue means that a wake-up is already pending.
        _ = bell.push(true)
    }

    /// Turns polling at the very short interval `close` on or off. It is on while a decision is waiting for
    /// the standbys to acknowledge WAL. Any thread may call this method.
    public func setFastPolling(_ isWanted: Bool) {
        let was = isClose.exchange(isWanted, ordering: .acquiringAndReleasing)
        if isWanted, !was { pollOnce() }
    }

    /// Sets whether the cluster uses synchronous replication. If so, the agent makes the commits of
    /// subscriptions wait for the standbys too, so that they survive a failover. Any thread may call this
    /// method.
    public func note(isQuorum: Bool) { self.isQuorum.store(isQuorum, ordering: .releasing) }

    /// Sets whether the primary is about to stop for a switchover. Any thread may call this method.
    public func note(expectsSwitchover isExpected: Bool) {
        let was = expectsSwitchover.exchange(isExpected, ordering: .acquiringAndReleasing)
        if isExpected, !was { pollOnce() }
    }

    /// The most recently published report; nil before the first report. Any thread may read this property.
    public var latest: PostgresReport? { last.withLock { $0 } }

    private func followAddresses() {
        guard !HostAddressCache.lastWritten(for: instance).isEmpty else { return }
        do { try WALReceiverGate(instance: instance).refreshUpstreamAddresses() } catch {
            Log.warning(
                "the agent can't update the standby with the current addresses of its upstream server",
                [("error", "\(error)")])
        }
    }

    private func run() {
        let statusQuery = StatusQuery(instance, options: SessionOptions.unlogged)
        var startingSince: Instant?
        var pace = WALRetryBackoff(instance)
        var segments = SparseSegments(instance)
        while !stopped.load(ordering: .acquiring) {
            let report = statusQuery.look()
            if let report {
                last.withLock { $0 = report }
                publish(report)
                functions.want(report.state == .primary)
                pace.follow(report)
                followAddresses()
                segments.follow(report, expectsSwitchover: expectsSwitchover.load(ordering: .acquiring))
            }
            let isQuorum = isQuorum.load(ordering: .acquiring)
            if statusQuery.upkeep.isBorrowing || isQuorum && statusQuery.upkeep.hasWeakSubscriptions {
                upkeep.begin(isQuorum: isQuorum)
            }
            if report?.state == .starting {
                let since = startingSince ?? BootClock.now()
                startingSince = since
                wait(Deadline.growingPollInterval(since: since, within: Self.quick...Self.steady))
            } else {
                startingSince = nil
                wait(rest)
            }
        }
    }

    private var rest: Duration {
        if isClose.load(ordering: .acquiring) { return Self.close }
        // A standby that is cut off from its upstream server and has replayed all its WAL changes only
        // through an operation of the agent. Quick polls are not needed, because the end of that operation
        // calls `hurry` again.
        if latest?.hasReplayedAll == true { return Self.steady }
        return quickUntil.load(ordering: .acquiring).isPast ? Self.steady : Self.quick
    }

    private func wait(_ duration: Duration) {
        let latest = Deadline.after(Self.steady)
        _ = bell.takeAll(within: duration)
        while isYielding.load(ordering: .acquiring), !isClose.load(ordering: .acquiring),
            !stopped.load(ordering: .acquiring), !latest.isPast
        {
            _ = bell.takeAll(within: latest.remaining)
        }
    }
}
