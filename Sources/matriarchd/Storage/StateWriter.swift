import Platform
import Supervision
import Synchronization

/// Writes the durable state on a thread of its own. A newer state replaces one that is not yet written.
final class StateWriter: Sendable {
    private struct Pending {
        var newest: (state: DurableState, token: NodeToken)?
        /// The instance was given up, so none of its states is written any more.
        var isOver = false
    }

    /// How long a failed write waits before it is tried again.
    private static let retry = Duration.milliseconds(500)

    private let pending = Mutex(Pending())
    private let signal: MessageQueue<Void>
    private let file: Mutex<TwoSlotFile>
    /// Why the newest attempt failed; nil when it did not.
    private let lastError = Mutex<String?>(nil)
    private let tell: @Sendable (Report) -> Void

    enum Report: Sendable {
        /// Everything up to the token is on disk.
        case done(NodeToken)
        /// The write error has changed; nil when writes succeed again.
        case refused(String?)

        var event: NodeEvent {
            switch self {
            case .done(let token): .persisted(token)
            case .refused(let reason): .stateUnwritten(reason)
            }
        }
    }

    /// - Parameter tell: called on the writer's thread.
    init(file: TwoSlotFile, tell: @escaping @Sendable (Report) -> Void) throws {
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

    /// Sets the old state aside and writes `fresh` in its place. Pending writes are dropped.
    func startOver(with fresh: DurableState) throws {
        pending.withLock { ($0.newest, $0.isOver) = (nil, true) }
        let bytes = StateDirectory.encode(fresh)
        try file.withLock { file in
            try file.setAside()
            try file.store(bytes)
        }
    }

    /// Returns when no write is under way, and none will follow.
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

    /// Writes one state. A failure is reported and retried, and whatever waits for the write goes on waiting.
    private func store(_ state: DurableState, _ token: NodeToken) {
        let bytes = StateDirectory.encode(state)
        let failure: SystemError? = file.withLock { file in
            // This state left the queue before the instance was given up.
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
