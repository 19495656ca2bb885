public import Platform
public import Supervision
internal import Synchronization

/// Reports the local LSN, and when it reaches a target. On a primary that is the end of the WAL, on a standby
/// the replayed LSN.
///
/// One thread and one session serve all waiters, and both rest while there are none.
public final class LSNWatch: Sendable {
    private struct Wait: Sendable {
        let target: LSN?
        let deadline: Deadline
        let answer: @Sendable (WALAnswer) -> Void
    }

    private struct State {
        var waits: [Wait] = []
        var isStopped = false
    }

    /// The time between two polls while a caller waits.
    private static let interval = Duration.milliseconds(10)
    private static let retry = Duration.milliseconds(200)
    /// The pause after a failed poll, because a hung Postgres keeps every session that was tried.
    private static let recovery = Duration.seconds(3)
    private static let budget = Duration.seconds(1)
    /// A session is kept this long after its last use, because most callers ask again.
    private static let rest = Duration.seconds(10)
    private static let stopped = WALAnswer.unknown("the agent is being stopped")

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

    /// Starts the thread; called once.
    public func start() throws(SystemError) {
        try Thread.start(name: "pg-places") { [self] in run() }.detach()
    }

    /// Answers everybody and ends the thread.
    public func stop() {
        let left = state.withLock { state in
            state.isStopped = true
            defer { state.waits = [] }
            return state.waits
        }
        bell.close()
        for wait in left { wait.answer(Self.stopped) }
    }

    /// - Parameters:
    ///   - target: nil asks for the current LSN.
    ///   - answer: called once, on the thread of this watch, `budget` after the deadline at the latest.
    public func ask(_ target: LSN?, by deadline: Deadline, _ answer: @escaping @Sendable (WALAnswer) -> Void)
    {
        let isStopped = state.withLock { state in
            let wait = Wait(target: target, deadline: deadline, answer: answer)
            if !state.isStopped { state.waits.append(wait) }
            return state.isStopped
        }
        if isStopped { return answer(Self.stopped) }
        // If the queue is full, a wake-up is pending already.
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

    /// - Returns: how long the next poll may wait.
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

    private func settle(_ verdict: (Wait, Instant) -> WALAnswer?) {
        let now = BootClock.now()
        let ended: [(Wait, WALAnswer)] = state.withLock { state in
            var (left, ended): ([Wait], [(Wait, WALAnswer)]) = ([], [])
            for wait in state.waits {
                if let answer = verdict(wait, now) { ended.append((wait, answer)) } else { left.append(wait) }
            }
            state.waits = left
            return ended
        }
        for (wait, answer) in ended { wait.answer(answer) }
    }
}
