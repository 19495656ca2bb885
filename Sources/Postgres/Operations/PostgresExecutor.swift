public import Platform
public import Supervision
internal import Synchronization

/// Runs operations on the local Postgres, off the control thread. Operations make no decisions, and they are
/// idempotent.
///
/// Foreground operations run one after the other. Background operations (settings, slots) run beside them,
/// and so do checkpoints and archiving. All methods MUST be called on the loop's thread, and all handlers are
/// called there.
public final class PostgresExecutor {
    private let instance: PostgresInstance
    private let guardEndpoint: GuardEndpoint
    private let loop: EventLoop
    private let poller: PostgresPoller
    private let foreground: OperationLane
    private let background: OperationLane
    private let checkpoints: OperationLane
    private let archive: OperationLane
    private let upgrade: OperationLane
    private let partner: OperationLane
    private let verified = Verified()
    private var running: [JobID: (cancellation: Cancellation, renewal: LoginRenewal)] = [:]
    private var login: MemberLogin?
    /// The running operations that change what Postgres reports.
    private var changing: Set<JobID> = [] { didSet { poller.yield(!changing.isEmpty) } }
    /// Ends the `LeftoverWAL` that may be running.
    private var rest = Cancellation()
    /// How a standby gets the primary's files in a major upgrade.
    public var catalogArchives: CatalogArchiveSource?
    /// The last statement of a held listener, which must stay until no other session can notify it.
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
        foreground = try OperationLane("pg-orders", loop, instance, keepsSession: true)
        background = try OperationLane("pg-background", loop, instance, keepsSession: false)
        checkpoints = try OperationLane("pg-checkpoint", loop, instance, keepsSession: false)
        archive = try OperationLane("pg-archive", loop, instance, keepsSession: false)
        upgrade = try OperationLane("pg-upgrade", loop, instance, keepsSession: false)
        partner = try OperationLane("pg-partner", loop, instance, keepsSession: false)
    }

    /// - Parameters:
    ///   - messages: gets the progress and notes for the operator; never called after `completion`.
    ///   - completion: called exactly once, with a report taken after the operation's end.
    public func perform(
        _ job: JobID, _ order: PostgresOrder, messages: @escaping (OperationMessage) -> Void,
        completion: @escaping (PostgresOutcome) -> Void
    ) {
        let (cancellation, renewal) = (Cancellation(), LoginRenewal())
        running[job] = (cancellation, renewal)
        let forwarder = Forwarder<OperationMessage>(loop: loop) { [weak self] message in
            if self?.running[job] != nil { messages(message) }
        }
        // One poll is enough after a background operation, most of which run every few seconds. A decision
        // that waits for standbys asks for close polling itself.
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
                if case .startStandby = order { self?.archiveRest() }
                completion(outcome)
                // The node may order the next operation first.
                self?.loop.after(PostgresPoller.close) { [weak self] in
                    self?.changing.remove(job)
                    if isBackground { self?.poller.lookOnce() } else { self?.poller.hurry() }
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
            Forwarder(loop: loop, handler: completion).post(outcome)
        }
    }

    /// `LeftoverWAL` needs `pg_wal` as the former primary has left it.
    private static func endsLeftoverWAL(_ order: PostgresOrder) -> Bool {
        switch order {
        case .follow, .freeze, .compareWAL: false
        default: order.kind.lane == .foreground
        }
    }

    /// No order waits for this, because other members may be waiting for the standby.
    private func archiveRest() {
        let names = verified.takeUnarchived()
        if names.isEmpty { return }
        rest = Cancellation()
        let work: @Sendable () -> Void = { [instance, guardEndpoint, verified, rest] in
            let context = OperationContext(
                instance: instance, guardEndpoint: guardEndpoint, verified: verified, cancellation: rest,
                tell: { _ in }, statusQuery: StatusQuery(instance))
            LeftoverWAL(context: context).run(names)
        }
        do { try archive.thread.submit(work, then: {}) } catch {
            Log.info(
                "this former primary could not start archiving its remaining WAL files. The new "
                    + "primary archives its own copies, and reports any gap in the archive",
                [("reason", error.description)])
        }
    }

    /// Streaming under the name of a valid member proves a clone, so the data that it replaced may go.
    private func tidyUp(after order: PostgresOrder, _ outcome: PostgresOutcome) {
        guard case .follow(let upstream) = order, outcome.result == .done,
            upstream.applicationName.hasPrefix(Member.synchronousPrefix)
        else { return }
        releasePreviousData()
    }

    /// Removes the data that a valid clone has replaced, if the clone's pages were found undamaged.
    public func releasePreviousData() {
        let work: @Sendable () -> Void = { [instance, verified] in
            verified.cloneFiles.withLockIfAvailable { _ in DataDirectory.releasePrevious(instance) }
        }
        do {
            try background.thread.submit(work, then: {})
        } catch {
            // The next follow tries again.
            Log.info(
                "the agent will retry the removal of the old data directory, which could not be started",
                [("reason", error.description)])
        }
    }

    /// Asks a running operation to end as soon as it can. Its completion says that it was cancelled, or that
    /// it had finished.
    public func cancel(_ job: JobID) { running[job]?.cancellation.cancel() }

    /// Takes the login of the committed document, which the running operations may be older than.
    public func follow(_ newest: MemberLogin) {
        guard newest != login else { return }
        login = newest
        for operation in running.values { operation.renewal.renew(newest) }
    }

    /// Lets running operations finish (a clone is cancelled) and ends the threads.
    public func stop() {
        for operation in running.values { operation.cancellation.cancel() }
        rest.cancel()
        for lane in [foreground, background, checkpoints, archive, upgrade, partner] { lane.thread.stop() }
    }
}

/// A thread that runs operations one after the other, with the session that it keeps between them.
///
/// `@unchecked Sendable`: only the lane's own thread touches the status query.
private final class OperationLane: @unchecked Sendable {
    /// How many operations may wait. The rules issue one at a time, so reaching this is a bug of the caller.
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

/// Whether a running operation is still wanted.
final class Cancellation: Sendable {
    private let flag = Atomic<Bool>(false)

    func cancel() { flag.store(true, ordering: .releasing) }
    var isCancelled: Bool { flag.load(ordering: .acquiring) }

    func check(_ doing: String) throws(PostgresError) {
        if isCancelled { throw PostgresError(.cancelled, doing) }
    }
}

/// Brings a value from any thread to a handler on the loop, a turn later.
///
/// `@unchecked Sendable`: the handler is made on the loop and only called there.
private struct Forwarder<Value: Sendable>: @unchecked Sendable {
    let loop: EventLoop
    let handler: (Value) -> Void

    func post(_ value: Value) { loop.post { self.handler(value) } }
}
