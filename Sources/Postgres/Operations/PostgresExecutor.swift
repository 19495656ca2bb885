public import Platform
public import Supervision
internal import Synchronization

/// Runs operations on the local Postgres in worker threads, so that they do not block the agent's event loop.
/// An operation carries out one request (a `PostgresOperation`). It makes no decisions, and it is idempotent.
///
/// Each worker thread is called a lane. Foreground operations, such as starts and promotions, run one after
/// the other in one lane. Background operations (settings, slots), checkpoints and archiving have lanes of
/// their own. All methods MUST be called on the event loop's thread, and all handlers are called on that
/// thread.
public final class PostgresExecutor {
    private let instance: PostgresInstance
    private let guardEndpoint: GuardEndpoint
    private let loop: EventLoop
    private let poller: PostgresPoller
    private let foreground: OperationWorker
    private let background: OperationWorker
    private let checkpoints: OperationWorker
    private let archive: OperationWorker
    private let upgrade: OperationWorker
    private let partner: OperationWorker
    private let verified = OperationCache()
    private var running: [JobID: (cancellation: Cancellation, renewal: RenewableCredentials)] = [:]
    private var login: MemberLogin?
    /// The running operations that change the state of Postgres. While there are any, the poller keeps to its
    /// normal, slow interval, because each operation ends with a status report of its own.
    private var changing: Set<JobID> = [] { didSet { poller.suppressExtraPolls(!changing.isEmpty) } }
    /// Cancels the `LeftoverWALArchiver` task, if one is running. That task archives the WAL that this member
    /// left unarchived as a primary.
    private var rest = Cancellation()
    /// The function by which a standby fetches the primary's upgraded catalog files during a major upgrade.
    public var catalogArchives: CatalogArchiveSource?
    /// The marker statement that the proxy runs last in a `LISTEN` session that it holds during a switchover.
    /// A drain does not terminate such a session, because the session must stay open until no other session
    /// can send it a notification.
    public var listenerMark: String?

    public init(
        instance: PostgresInstance, guardEndpoint: GuardEndpoint, loop: EventLoop,
        poller: PostgresPoller
    )
        throws(SystemError)
    {
        self.instance = instance
        self.guardEndpoint = guardEndpoint
        self.loop = loop
        self.poller = poller
        foreground = try OperationWorker("pg-orders", loop, instance, keepsSession: true)
        background = try OperationWorker("pg-background", loop, instance, keepsSession: false)
        checkpoints = try OperationWorker("pg-checkpoint", loop, instance, keepsSession: false)
        archive = try OperationWorker("pg-archive", loop, instance, keepsSession: false)
        upgrade = try OperationWorker("pg-upgrade", loop, instance, keepsSession: false)
        partner = try OperationWorker("pg-partner", loop, instance, keepsSession: false)
    }

    /// Queues the operation for `order` on the worker thread for its kind.
    ///
    /// - Parameters:
    ///   - messages: receives progress messages and notes for the operator. It is never called after
    ///     `completion`.
    ///   - completion: is called exactly once, with a status report taken after the operation has ended.
    public func perform(
        _ job: JobID, _ order: PostgresOperation, messages: @escaping (OperationMessage) -> Void,
        completion: @escaping (PostgresOutcome) -> Void
    ) {
        let (cancellation, renewal) = (Cancellation(), RenewableCredentials())
        running[job] = (cancellation, renewal)
        let forwarder = EventLoopForwarder<OperationMessage>(loop: loop) { [weak self] message in
            if self?.running[job] != nil { messages(message) }
        }
        // After a background operation one poll is enough, because most of them run every few seconds. A
        // decision that waits for standbys requests frequent polling itself.
        let isBackground = order.kind.lane != .foreground
        if !isBackground || order.kind == .configure { changing.insert(job) }
        if Self.endsLeftoverWAL(order) { rest.cancel() }
        let lane =
            switch order.kind.lane {
            case .foreground: foreground
            case .background: background
            case .checkpoint: checkpoints
            case .archive: archive
            case .upgrade: upgrade
            case .partner: partner
            }
        let work: @Sendable () -> PostgresOutcome = {
            [instance, guardEndpoint, verified, catalogArchives, listenerMark] in
            let context = OperationContext(
                instance: instance, guardEndpoint: guardEndpoint, verified: verified,
                cancellation: cancellation, tell: { forwarder.post($0) }, statusQuery: lane.statusQuery,
                catalogArchives: catalogArchives, listenerMark: listenerMark, renewal: renewal)
            defer { if !lane.keepsSession { lane.statusQuery.disconnect() } }
            return context.outcome(of: order)
        }
        do {
            try lane.thread.submit(work) { [weak self] outcome in
                self?.running[job] = nil
                self?.tidyUp(after: order, outcome)
                if case .startStandby = order { self?.archiveLeftoverWAL() }
                completion(outcome)
                // Polling resumes after a short delay, in which the agent may start the next operation.
                self?.loop.after(PostgresPoller.close) { [weak self] in
                    self?.changing.remove(job)
                    if isBackground { self?.poller.pollOnce() } else { self?.poller.hurry() }
                }
            }
        } catch {
            running[job] = nil
            changing.remove(job)
            Log.error(
                "internal error: an operation on Postgres could not be queued",
                [("reason", error.description)])
            let report = poller.latest ?? PostgresReport(state: .starting, takenAt: .zero)
            let outcome = PostgresOutcome(result: .failed(error.description), report: report)
            EventLoopForwarder(loop: loop, handler: completion).post(outcome)
        }
    }

    /// Whether `order` must cancel a running `LeftoverWALArchiver` task. That task needs `pg_wal` to stay as
    /// the former primary left it.
    private static func endsLeftoverWAL(_ order: PostgresOperation) -> Bool {
        switch order {
        case .follow, .freeze, .compareWAL: false
        default: order.kind.lane == .foreground
        }
    }

    /// Starts a `LeftoverWALArchiver` task, which archives the WAL that this member left unarchived as a
    /// primary. The task runs in the background and does not delay the start operation, because other members
    /// may be waiting for this standby.
    private func archiveLeftoverWAL() {
        let names = verified.takeUnarchived()
        if names.isEmpty { return }
        rest = Cancellation()
        let work: @Sendable () -> Void = { [instance, guardEndpoint, verified, rest] in
            let context = OperationContext(
                instance: instance, guardEndpoint: guardEndpoint, verified: verified, cancellation: rest,
                tell: { _ in }, statusQuery: StatusQuery(instance))
            LeftoverWALArchiver(context: context).run(names)
        }
        do { try archive.thread.submit(work, then: {}) } catch {
            Log.info(
                "this former primary could not start archiving its remaining WAL files. The new "
                    + "primary archives its own copies, and reports any gap in the archive",
                [("reason", error.description)])
        }
    }

    /// Removes the data that a clone has replaced, after a successful `follow` under the member's synchronous
    /// `application_name`. Only a member with valid data uses that name, so the old data is no longer needed.
    private func tidyUp(after order: PostgresOperation, _ outcome: PostgresOutcome) {
        guard case .follow(let upstream) = order, outcome.result == .done,
            upstream.applicationName.hasPrefix(Member.synchronousPrefix)
        else { return }
        releasePreviousData()
    }

    /// Removes the old data directory that a valid clone has replaced, provided that the clone's pages were
    /// checked and found undamaged.
    public func releasePreviousData() {
        let work: @Sendable () -> Void = { [instance, verified] in
            verified.cloneFiles.withLockIfAvailable { _ in DataDirectory.releasePrevious(instance) }
        }
        do {
            try background.thread.submit(work, then: {})
        } catch {
            // The next successful `follow` operation retries the removal.
            Log.info(
                "the agent will retry the removal of the old data directory, which could not be started",
                [("reason", error.description)])
        }
    }

    /// Asks a running operation to stop as soon as it can. Its completion handler is still called, and
    /// reports either the cancellation or the operation's normal result.
    public func cancel(_ job: JobID) { running[job]?.cancellation.cancel() }

    /// Passes the cluster's current replication credentials to the running operations, which may have been
    /// started with older credentials.
    public func follow(_ newest: MemberLogin) {
        guard newest != login else { return }
        login = newest
        for operation in running.values { operation.renewal.renew(newest) }
    }

    /// Requests the cancellation of all running operations, such as a clone, lets them finish, and stops the
    /// worker threads.
    public func stop() {
        for operation in running.values { operation.cancellation.cancel() }
        rest.cancel()
        for lane in [foreground, background, checkpoints, archive, upgrade, partner] { lane.thread.stop() }
    }
}

/// A worker thread that runs operations one after the other, together with the database session that it may
/// keep between operations.
///
/// The class is `@unchecked Sendable` because only its own thread uses `statusQuery`.
private final class OperationWorker: @unchecked Sendable {
    /// The maximum number of queued operations. The agent's decision logic issues one operation at a time, so
    /// reaching this limit is a bug in the caller.
    private static let limit = 16

    let thread: WorkerThread
    let statusQuery: StatusQuery
    let keepsSession: Bool

    init(_ name: String, _ loop: EventLoop, _ instance: PostgresInstance, keepsSession: Bool)
        throws(SystemError)
    {
        thread = try WorkerThread(name: name, loop: loop, capacity: Self.limit)
        statusQuery = StatusQuery(instance)
        self.keepsSession = keepsSession
    }
}

/// A thread-safe flag that asks a running operation to stop. The operation checks the flag between its steps.
final class Cancellation: Sendable {
    private let flag = Atomic<Bool>(false)

    func cancel() { flag.store(true, ordering: .releasing) }
    var isCancelled: Bool { flag.load(ordering: .acquiring) }

    func check(_ doing: String) throws(PostgresError) {
        if isCancelled { throw PostgresError(.cancelled, doing) }
    }
}

/// Passes a value from any thread to a handler, which runs in a later iteration of the event loop.
///
/// The struct is `@unchecked Sendable` because the handler is created and called only on the event loop's
/// thread.
private struct EventLoopForwarder<Value: Sendable>: @unchecked Sendable {
    let loop: EventLoop
    let handler: (Value) -> Void

    func post(_ value: Value) { loop.post { self.handler(value) } }
}
