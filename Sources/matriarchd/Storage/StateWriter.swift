import Platform
import Supervision
import Synchronization

/// Writes the agent's durable state to disk on a dedicated thread. If several states are submitted during a
/// write, only the newest is written next.
final class StateWriter: Sendable {
    /// The next state to write, which the control thread and the writer's thread share.
    private struct PendingWrite {
        var newest: (state: DurableState, token: NodeToken)?
        /// Whether the writer was closed, or the state was replaced by `startOver`. No further state may be
        /// written then.
        var isOver = false
    }

    /// The delay before a failed write is retried.
    private static let retry = Duration.milliseconds(500)

    private let pending = Mutex(PendingWrite())
    private let signal: MessageQueue<Void>
    private let file: Mutex<TwoSlotFile>
    /// The error of the most recent write; nil if that write succeeded.
    private let lastError = Mutex<String?>(nil)
    private let tell: @Sendable (WriteResult) -> Void

    /// The result of a write, for the node.
    enum WriteResult: Sendable {
        /// The state with this token is on disk. It supersedes all states that were submitted earlier.
        case done(NodeToken)
        /// Writes have begun to fail, or fail with another error. The value is nil if writes succeed again.
        case refused(String?)

        var event: NodeEvent {
            switch self {
            case .done(let token): .persisted(token)
            case .refused(let reason): .stateUnwritten(reason)
            }
        }
    }

    /// - Parameter tell: receives the results of writes. It is called on the writer's thread.
    init(file: TwoSlotFile, tell: @escaping @Sendable (WriteResult) -> Void) throws {
        self.file = Mutex(file)
        self.tell = tell
        signal = try MessageQueue(capacity: 4)
    }

    func start() throws {
        try Thread.start(name: "state") { self.run() }.detach()
    }

    func write(_ state: DurableState, _ token: NodeToken) {
        pending.withLock { $0.newest = (state, token) }
        _ = signal.push(())
    }

    /// Renames the old state files and writes `fresh` in their place. Pending writes are dropped.
    func startOver(with fresh: DurableState) throws {
        pending.withLock { ($0.newest, $0.isOver) = (nil, true) }
        let bytes = StateDirectory.encode(fresh)
        try file.withLock { file in
            try file.setAside()
            try file.store(bytes)
        }
    }

    /// Drops pending writes, and blocks until a write in progress has finished.
    func close() {
        pending.withLock { ($0.newest, $0.isOver) = (nil, true) }
        file.withLock { _ in }
    }

    private func run() {
        while !signal.takeAll().isEmpty {
            while let (state, token) = pending.withLock({ $0.newest.take() }) { store(state, token) }
        }
    }

    private func note(_ failure: SystemError?) {
        let reason = failure.map { "\($0)" }
        let isNews = lastError.withLock { known in
            defer { known = reason }
            return known != reason
        }
        if isNews { tell(.refused(reason)) }
    }

    /// Writes one state. A failed write is reported and retried. Its token is not reported meanwhile, so the
    /// node's actions that depend on the write keep waiting.
    private func store(_ state: DurableState, _ token: NodeToken) {
        let bytes = StateDirectory.encode(state)
        let failure: SystemError? = file.withLock { file in
            // `startOver` or `close` may have been called after this state was taken from `pending`. The
            // state must not be written then.
            if pending.withLock({ $0.isOver }) { return nil }
            do throws(SystemError) {
                try file.store(bytes)
                return nil
            } catch { return error }
        }
        note(failure)
        guard failure != nil else { return tell(.done(token)) }
        pending.withLock { if $0.newest == nil { $0.newest = (state, token) } }
        Deadline.pause(StateWriter.retry)
        _ = signal.push(())
    }
}
