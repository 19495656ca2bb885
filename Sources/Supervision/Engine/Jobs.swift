import Consensus

/// An order that is running.
struct Job: Sendable {
    let id: JobID
    let order: PostgresOrder
    let since: Instant
    fileprivate(set) var progress: String?
    /// When `progress` last changed.
    fileprivate(set) var progressedAt: Instant?
    /// A clone that copies nothing yet passes its turn to another member.
    fileprivate(set) var isWaiting = false
    fileprivate(set) var isCancelled = false
    /// Postgres was being stopped while it ran, which ends its sessions.
    fileprivate(set) var ranBesideStop = false
    /// When an event last reported the job's progress.
    fileprivate var progressRecordedAt: Instant?
}

/// The orders that run, one in each lane, and those that have failed.
struct Jobs: Sendable {
    struct Failure: Sendable {
        let kind: OrderKind
        let reason: String
        let at: Instant
        /// Failures in a row, counted up to 6.
        let count: Int

        /// The wait doubles from half a second to 16 s.
        var retryAt: Instant { at + .milliseconds(250) * (1 << count) }
    }

    /// The least time between two events about the progress of one order.
    private static let progressInterval = Duration.seconds(10)

    private(set) var foreground: Job?
    private(set) var background: Job?
    private(set) var checkpoint: Job?
    private(set) var archive: Job?
    private(set) var upgrade: Job?
    private(set) var partner: Job?
    /// At most one for each kind, the newest last. Two kinds that fail in turn keep their own backoff.
    private var failures: [Failure] = []
    private var nextID: JobID = 1

    var lastFailure: Failure? { failures.last }

    func failure(of kind: OrderKind) -> Failure? { failures.first { $0.kind == kind } }
    func failureCount(of kind: OrderKind) -> Int { failure(of: kind)?.count ?? 0 }

    mutating func start(_ order: PostgresOrder, at now: Instant) -> NodeEffect {
        var job = Job(id: nextID, order: order, since: now)
        job.ranBesideStop = foreground?.order.kind == .stop
        if order.kind == .stop {
            for lane in [OrderKind.Lane.background, .checkpoint, .archive, .upgrade] {
                self[lane]?.ranBesideStop = true
            }
        }
        nextID += 1
        self[order.kind.lane] = job
        return .postgres(job.id, order)
    }

    /// - Returns: the job in the foreground; nil when there is none, or it is cancelled already.
    mutating func cancelForeground() -> Job? {
        guard foreground?.isCancelled == false else { return nil }
        foreground?.isCancelled = true
        return foreground
    }

    /// - Returns: the checkpoint of a switchover, if one runs.
    mutating func cancelSwitchoverCheckpoint() -> Job? {
        guard case .checkpoint(.some, _) = checkpoint?.order else { return nil }
        checkpoint?.isCancelled = true
        return checkpoint
    }

    /// - Returns: the job that prepares the clients for a stop, if one runs.
    mutating func cancelClientStep() -> Job? {
        guard case .clients = checkpoint?.order else { return nil }
        checkpoint?.isCancelled = true
        return checkpoint
    }

    func isCancelledCheckpoint(_ id: JobID) -> Bool {
        checkpoint?.id == id && checkpoint?.isCancelled == true
    }

    /// - Returns: the job, when an event about its progress is due.
    mutating func progressed(_ id: JobID, _ text: String, isWaiting: Bool, at now: Instant) -> Job? {
        let lane: OrderKind.Lane =
            checkpoint?.id == id ? .checkpoint : upgrade?.id == id ? .upgrade : .foreground
        guard let job = self[lane], job.id == id else { return nil }
        if job.progress != text { self[lane]?.progressedAt = now }
        self[lane]?.progress = text
        self[lane]?.isWaiting = isWaiting
        guard now - (job.progressRecordedAt ?? job.since) >= Self.progressInterval else { return nil }
        self[lane]?.progressRecordedAt = now
        return job
    }

    /// - Parameter error: nil when the order succeeded.
    /// - Returns: nil when no such job runs.
    mutating func finished(_ id: JobID, error: String?, at now: Instant) -> Job? {
        let running = [background, checkpoint, archive, upgrade, partner, foreground]
        guard let job = running.first(where: { $0?.id == id }) ?? nil else { return nil }
        let (kind, count) = (job.order.kind, failureCount(of: job.order.kind))
        self[kind.lane] = nil
        forgetFailures(of: [kind])
        if let error {
            failures.append(Failure(kind: kind, reason: error, at: now, count: min(count + 1, 6)))
        }
        return job
    }

    /// A successful start in either role clears the failed starts of both.
    mutating func postgresStarted() { forgetFailures(of: [.startStandby, .startPrimary]) }

    /// Failures on the old data say nothing about the new data.
    mutating func dataReplaced() {
        forgetFailures(of: [.startStandby, .startPrimary, .rewind, .freeze, .compareWAL])
    }

    private mutating func forgetFailures(of kinds: [OrderKind]) {
        failures.removeAll { kinds.contains($0.kind) }
    }

    private subscript(lane: OrderKind.Lane) -> Job? {
        get {
            switch lane {
            case .foreground: foreground
            case .background: background
            case .checkpoint: checkpoint
            case .archive: archive
            case .upgrade: upgrade
            case .partner: partner
            }
        }
        set {
            switch lane {
            case .foreground: foreground = newValue
            case .background: background = newValue
            case .checkpoint: checkpoint = newValue
            case .archive: archive = newValue
            case .upgrade: upgrade = newValue
            case .partner: partner = newValue
            }
        }
    }

    func checkInvariants() {
        invariant(
            failures.count <= OrderKind.allCases.count,
            "two failures are recorded for one kind of operation")
    }
}
