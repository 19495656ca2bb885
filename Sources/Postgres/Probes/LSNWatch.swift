public import Platform
public import Supervision
internal import Synchronization

/// Reports the current LSN of the local Postgres, or waits until that LSN reaches a target. On a primary the
/// LSN is the WAL insert position, and on a standby it is the replay position.
///
/// One thread and one session serve all callers. While no caller is waiting, the thread sleeps and Postgres
/// is not polled.
public final class LSNWatch: Sendable {
    /// A caller's request that has not been answered yet.
    private struct PendingLSNWait: Sendable {
        let target: LSN?
        let deadline: Deadline
        let answer: @Sendable (WALWaitResult) -> Void
    }

    private struct State {
        var waits: [PendingLSNWait] = []
        var isStopped = false
    }

    /// The time between two polls while at least one caller is waiting.
    private static let interval = Duration.milliseconds(10)
    private static let retry = Duration.milliseconds(200)
    /// The pause after a poll has timed out. Each new attempt opens another session, and a hung Postgres
    /// would keep all these sessions open.
    private static let recovery = Duration.seconds(3)
    private static let budget = Duration.seconds(1)
    /// How long the session stays open after its last use. It is kept because most callers soon ask again.
    private static let rest = Duration.seconds(10)
    private static let stopped = WALWaitResult.unknown("the agent is being stopped")

    private static let question = """
        select case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
            else pg_current_wal_insert_lsn() end
        """

    private let instance: PostgresInstance
    private let state = Mutex(State())
    private let bell: MessageQueue<Bool>

    public init(instance: PostgresInstance) throws(SystemError) {
        self.instance = instance
        bell = try MessageQueue(capacity: 1)
    }

    /// Starts the polling thread. Call this method only once.
    public func start() throws(SystemError) {
        try Thread.start(name: "pg-places") { [self] in run() }.detach()
    }

    /// Stops the polling thread, and answers all waiting callers with `.unknown`.
    public func stop() {
        let left = state.withLock { state in
            state.isStopped = true
            defer { state.waits = [] }
            return state.waits
        }
        bell.close()
        for wait in left { wait.answer(Self.stopped) }
    }

    /// Waits in the background until the local LSN reaches `target` or the deadline passes.
    ///
    /// - Parameters:
    ///   - target: The LSN to wait for, or nil to get the current LSN without waiting.
    ///   - answer: Called exactly once, normally on the polling thread. The call comes no later than `budget`
    ///     after the deadline.
    public func ask(
        _ target: LSN?, by deadline: Deadline, _ answer: @escaping @Sendable (WALWaitResult) -> Void
    ) {
        let isStopped = state.withLock { state in
            let wait = PendingLSNWait(target: target, deadline: deadline, answer: answer)
            if !state.isStopped { state.waits.append(wait) }
            return state.isStopped
        }
        if isStopped { return answer(Self.stopped) }
        // The result is ignored, because a full queue means that a wake-up is already pending.
        _ = bell.push(true)
    }

    private func run() {
        var session: Connection?
        var failure: (text: String, until: Deadline)?
        while !state.withLock({ $0.isStopped }) {
            if state.withLock({ $0.waits.isEmpty }) {
                let isWanted = bell.takeAll(within: Self.rest)
                if isWanted.isEmpty {
                    session = nil
                    _ = bell.takeAll()
                }
                continue
            }
            let pause = look(&session, &failure)
            _ = bell.takeAll(within: pause)
        }
    }

    /// Polls the LSN once, and answers the callers whose target or deadline has been reached.
    ///
    /// - Returns: The time to wait before the next poll.
    private func look(_ session: inout Connection?, _ failure: inout (text: String, until: Deadline)?)
        -> Duration
    {
        if let failure, !failure.until.isPast { return giveUp(because: failure.text) }
        do throws(PostgresError) {
            let due = Deadline.after(Self.budget)
            let usable = try instance.session(keptIn: &session, SessionOptions.unlogged, until: due)
            let lsn = try usable.query(Self.question, until: due).value.flatMap { LSN($0) } ?? .zero
            settle { wait, now in
                if wait.target.map({ $0 <= lsn }) ?? true { return .reached(lsn) }
                return now >= wait.deadline ? .late(lsn) : nil
            }
            return Self.interval
        } catch {
            session = nil
            if error.kind == .timedOut { failure = ("\(error)", Deadline.after(Self.recovery)) }
            return giveUp(because: "\(error)")
        }
    }

    private func giveUp(because failure: String) -> Duration {
        settle { wait, now in
            now >= wait.deadline ? .unknown("the local Postgres reports no LSN: \(failure)") : nil
        }
        return Self.retry
    }

    private func settle(_ verdict: (PendingLSNWait, Instant) -> WALWaitResult?) {
        let now = BootClock.now()
        let ended: [(PendingLSNWait, WALWaitResult)] = state.withLock { state in
            var (left, ended): ([PendingLSNWait], [(PendingLSNWait, WALWaitResult)]) = ([], [])
            for wait in state.waits {
                if let answer = verdict(wait, now) { ended.append((wait, answer)) } else { left.append(wait) }
            }
            state.waits = left
            return ended
        }
        for (wait, answer) in ended { wait.answer(answer) }
    }
}
