import Consensus

/// A running operation on the local Postgres, such as a start, a clone or a checkpoint. `order` describes the
/// operation.
struct PostgresJob: Sendable {
    let id: JobID
    let order: PostgresOperation
    let since: Instant
    fileprivate(set) var progress: String?
    /// The time at which the text in `progress` last changed; nil before the first progress report.
    fileprivate(set) var progressedAt: Instant?
    /// Whether the job last reported that it is waiting rather than working. A waiting clone is not reported
    /// as copying, so that another member can have its turn to clone.
    fileprivate(set) var isWaiting = false
    fileprivate(set) var isCancelled = false
    /// Whether this job overlapped with a stop of Postgres. A stop terminates the job's database sessions, so
    /// a failure of the job is then expected.
    fileprivate(set) var ranBesideStop = false
    /// The time at which the job's progress was last logged as an event; nil if it has not been logged yet.
    fileprivate var progressRecordedAt: Instant?
}

/// Tracks the running operations on the local Postgres, and the recent failures that delay their retries.
///
/// Each kind of operation belongs to a lane (`PostgresOperationKind.ExecutionLane`). A lane runs one job at a
/// time, and different lanes run concurrently.
struct PostgresJobs: Sendable {
    /// The most recent failure of one kind of operation.
    struct Failure: Sendable {
        let kind: PostgresOperationKind
        let reason: String
        let at: Instant
        /// The number of consecutive failures, capped at 6.
        let count: Int

        /// The earliest time for the next attempt. The delay doubles with each failure, from 0.5 s up to 16
        /// s.
        var retryAt: Instant { at + .milliseconds(250) * (1 << count) }
    }

    /// The minimum interval between two logged events about the progress of one job.
    private static let progressInterval = Duration.seconds(10)

    private(set) var foreground: PostgresJob?
    private(set) var background: PostgresJob?
    private(set) var checkpoint: PostgresJob?
    /// The running jobs of all other lanes. Those lanes belong to optional features, and are mostly empty.
    private var others: [PostgresJob] = []
    /// The latest failure of each kind of operation, with the newest last. Each kind has its own entry, so
    /// that two kinds that fail alternately do not reset each other's backoff.
    private var failures: [Failure] = []
    private var nextID: JobID = 1

    var lastFailure: Failure? { failures.last }

    func failure(of kind: PostgresOperationKind) -> Failure? { failures.first { $0.kind == kind } }
    func failureCount(of kind: PostgresOperationKind) -> Int { failure(of: kind)?.count ?? 0 }

    mutating func start(_ order: PostgresOperation, at now: Instant) -> NodeEffect {
        var job = PostgresJob(id: nextID, order: order, since: now)
        job.ranBesideStop = foreground?.order.kind == .stop
        if order.kind == .stop {
            for lane in PostgresOperationKind.ExecutionLane.allCases where lane.isInterruptedByStop {
                self[lane]?.ranBesideStop = true
            }
        }
        nextID += 1
        self[order.kind.lane] = job
        return .postgres(job.id, order)
    }

    /// Marks the foreground job as cancelled and returns it. Returns nil if there is no foreground job, or if
    /// that job was already cancelled.
    mutating func cancelForeground() -> PostgresJob? {
        guard foreground?.isCancelled == false else { return nil }
        foreground?.isCancelled = true
        return foreground
    }

    /// Marks the checkpoint that prepares a switchover as cancelled and returns its job. Returns nil if no
    /// checkpoint for a switchover is running.
    mutating func cancelSwitchoverCheckpoint() -> PostgresJob? {
        guard case .checkpoint(.some, _) = checkpoint?.order else { return nil }
        checkpoint?.isCancelled = true
        return checkpoint
    }

    /// Marks the job that prepares client sessions for a shutdown as cancelled and returns it. Returns nil if
    /// that job is not running.
    mutating func cancelClientStep() -> PostgresJob? {
        guard case .clients = checkpoint?.order else { return nil }
        checkpoint?.isCancelled = true
        return checkpoint
    }

    func isCancelledCheckpoint(_ id: JobID) -> Bool {
        checkpoint?.id == id && checkpoint?.isCancelled == true
    }

    /// Stores a job's progress report. Returns the job if it is time to log its progress as an event, and nil
    /// otherwise.
    mutating func progressed(_ id: JobID, _ text: String, isWaiting: Bool, at now: Instant) -> PostgresJob? {
        guard let job = running(id), job.order.kind.lane.reportsProgress else { return nil }
        let lane = job.order.kind.lane
        if job.progress != text { self[lane]?.progressedAt = now }
        self[lane]?.progress = text
        self[lane]?.isWaiting = isWaiting
        guard now - (job.progressRecordedAt ?? job.since) >= Self.progressInterval else { return nil }
        self[lane]?.progressRecordedAt = now
        return job
    }

    /// Removes a finished job, and records its failure or clears the earlier failures of its kind.
    ///
    /// - Parameter error: the reason for the failure, or nil if the job succeeded.
    /// - Returns: the finished job, or nil if no job with this `id` is running.
    mutating func finished(_ id: JobID, error: String?, at now: Instant) -> PostgresJob? {
        guard let job = running(id) else { return nil }
        let (kind, count) = (job.order.kind, failureCount(of: job.order.kind))
        self[kind.lane] = nil
        forgetFailures(of: [kind])
        if let error {
            failures.append(Failure(kind: kind, reason: error, at: now, count: min(count + 1, 6)))
        }
        return job
    }

    /// Clears the failures to start Postgres, both as a standby and as the primary, after a successful start
    /// in either role.
    mutating func postgresStarted() { forgetFailures(of: [.startStandby, .startPrimary]) }

    /// Clears the failures that depended on the old contents of the data directory, so that they do not delay
    /// operations on the new data.
    mutating func dataReplaced() {
        forgetFailures(of: [.startStandby, .startPrimary, .rewind, .freeze, .compareWAL])
    }

    private mutating func forgetFailures(of kinds: [PostgresOperationKind]) {
        failures.removeAll { kinds.contains($0.kind) }
    }

    /// Returns the running job with this `id`, or nil if that job has finished.
    func running(_ id: JobID) -> PostgresJob? {
        PostgresOperationKind.ExecutionLane.allCases.lazy.compactMap { self[$0] }.first { $0.id == id }
    }

    /// The job that is running in the lane; nil if the lane is free.
    private(set) subscript(lane: PostgresOperationKind.ExecutionLane) -> PostgresJob? {
        get {
            if lane == .foreground { return foreground }
            if lane == .background { return background }
            if lane == .checkpoint { return checkpoint }
            return others.first { $0.order.kind.lane == lane }
        }
        set {
            if lane == .foreground { return foreground = newValue }
            if lane == .background { return background = newValue }
            if lane == .checkpoint { return checkpoint = newValue }
            others.removeAll { $0.order.kind.lane == lane }
            if let newValue { others.append(newValue) }
        }
    }

    func checkInvariants() {
        invariant(
            failures.count <= PostgresOperationKind.allCases.count,
            "two failures are recorded for one kind of operation")
    }
}

extension PostgresJobs {
    var failureText: String? { lastFailure.map { "\($0.kind.activity) failed: \($0.reason)" } }
}
