internal import Platform
internal import Synchronization

/// Does something again and again on a thread of its own, until `stop`.
public final class Routine: Sendable {
    private let hasEnded = Atomic(false)
    private let thread = Mutex<Thread?>(nil)

    /// - Parameter round: takes its own rest, and keeps what it needs in `state`.
    public init<State: Sendable>(
        _ name: String, state: State, round: @escaping @Sendable (inout State) -> Void
    ) throws {
        let started = try Thread.start(name: name) { [self] in
            var state = state
            while !hasEnded.load(ordering: .relaxed) { round(&state) }
        }
        thread.withLock { $0 = started }
    }

    /// Waits for the last round.
    public func stop() {
        hasEnded.store(true, ordering: .relaxed)
        thread.withLock { $0.take() }?.join()
    }
}
