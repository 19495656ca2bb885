public import Platform
public import Supervision
internal import Synchronization

/// Polls the local Postgres on a thread of its own and publishes every report.
///
/// All that decides, answers a check or prints a metric reads these reports; nobody asks Postgres on demand.
public final class PostgresPoller: Sendable {
    /// The poll interval while nothing happens.
    static let steady = Duration.seconds(1)
    /// The poll interval after an operation and while Postgres starts. It grows with time.
    static let quick = Duration.milliseconds(50)
    static let quickAfterOrder = Duration.seconds(3)
    /// The poll interval while a decision waits for what standbys acknowledge.
    static let close = Duration.milliseconds(15)

    private let instance: PostgresInstance
    private let publish: @Sendable (PostgresReport) -> Void
    /// A push to this queue ends the wait between polls.
    private let bell: MessageQueue<Bool>
    private let quickUntil = Atomic(Instant.zero)
    private let isClose = Atomic<Bool>(false)
    private let isYielding = Atomic<Bool>(false)
    private let upkeep: PrimaryUpkeep
    private let functions: ProbeThread<FunctionUpkeep>
    private let isQuorum = Atomic<Bool>(false)
    private let expectsSwitchover = Atomic<Bool>(false)
    private let stopped = Atomic<Bool>(false)
    private let last = Mutex<PostgresReport?>(nil)

    /// - Parameters:
    ///   - tell: called on another thread with what was changed in a primary, for people.
    ///   - publish: called on the poller's thread with each report.
    public init(
        instance: PostgresInstance, tell: @escaping @Sendable (String) -> Void = { Log.notice($0) },
        publish: @escaping @Sendable (PostgresReport) -> Void
    ) throws(SystemError) {
        self.instance = instance
        self.publish = publish
        upkeep = PrimaryUpkeep(instance: instance, tell: tell)
        functions = try ProbeThread(every: FunctionUpkeep.interval, FunctionUpkeep(instance: instance))
        bell = try MessageQueue(capacity: 1)
    }

    /// Starts the thread; called once.
    public func start() throws(SystemError) {
        try functions.start(name: "pg-functions") { isPrimary, before in
            var upkeep = before
            if isPrimary { upkeep.round() }
            return upkeep
        }
        try Thread.start(name: "pg-poller") { [self] in run() }.detach()
    }

    /// Ends the thread after its current poll.
    public func stop() {
        stopped.store(true, ordering: .releasing)
        functions.stop()
        bell.close()
    }

    /// Polls at once, and often for the next seconds, because something has just changed. Any thread may call
    /// this.
    public func hurry() {
        let until = Deadline.after(Self.quickAfterOrder)
        quickUntil.store(until, ordering: .releasing)
        lookOnce()
    }

    /// Keeps to the steady interval while an operation runs that ends with a report. From any thread.
    func yield(_ isWanted: Bool) { isYielding.store(isWanted, ordering: .releasing) }

    /// Polls at once, and then as often as before. Any thread may call this.
    public func lookOnce() {
        // If the queue is full, a wake-up is pending already.
        _ = bell.push(true)
    }

    /// Turns close polling on or off, for a decision that waits for standbys. Any thread may call this.
    public func lookClosely(_ isWanted: Bool) {
        let was = isClose.exchange(isWanted, ordering: .acquiringAndReleasing)
        if isWanted, !was { lookOnce() }
    }

    /// Whether acknowledged writes must survive a failover, those of subscriptions too. From any thread.
    public func note(isQuorum: Bool) { self.isQuorum.store(isQuorum, ordering: .releasing) }

    /// Whether the primary is about to stop for a switchover. From any thread.
    public func note(expectsSwitchover isExpected: Bool) {
        let was = expectsSwitchover.exchange(isExpected, ordering: .acquiringAndReleasing)
        if isExpected, !was { lookOnce() }
    }

    /// The report that was published last, if any was. From any thread.
    public var latest: PostgresReport? { last.withLock { $0 } }

    private func followAddresses() {
        guard !HostAddresses.lastWritten(for: instance).isEmpty else { return }
        do { try Gate(instance: instance).followAddresses() } catch {
            Log.warning(
                "the agent can't update the standby with the current addresses of its upstream server",
                [("error", "\(error)")])
        }
    }

    private func run() {
        let statusQuery = StatusQuery(instance, options: SessionOptions.unlogged)
        var startingSince: Instant?
        var pace = RetryPace(instance)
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
                wait(Deadline.rest(since: since, within: Self.quick...Self.steady))
            } else {
                startingSince = nil
                wait(rest)
            }
        }
    }

    private var rest: Duration {
        if isClose.load(ordering: .acquiring) { return Self.close }
        // A frozen standby that has replayed everything changes only by an operation, whose end hurries the
        // poller again.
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
