internal import Synchronization

/// Runs blocking work on a new thread, which exits when the work is done. The result is delivered on the
/// event loop's thread.
public final class BackgroundJob: Sendable {

    /// Limits how many jobs of one kind may run at the same time. A job counts against the limit until its
    /// thread exits, even if the job has timed out long before. A job that is stuck on a hung disk may
    /// therefore count forever.
    public final class ConcurrencyLimit {
        fileprivate let most: Int
        fileprivate var running = 0

        public init(_ most: Int) { self.most = most }

        public var isReached: Bool { running >= most }
    }

    private let name: String
    private let loop: EventLoop
    private let isCancelled = Atomic(false)

    public init(_ name: String, on loop: EventLoop) { (self.name, self.loop) = (name, loop) }

    /// Whether the job has not been cancelled. Cancellation is cooperative: the work checks this property and
    /// returns early. `cancel` does not wait for the work to return.
    public var isWanted: Bool { !isCancelled.load(ordering: .relaxed) }

    public func cancel() { isCancelled.store(true, ordering: .relaxed) }

    /// Starts `work` on a new thread. This method MUST be called on the event loop's thread.
    ///
    /// - Parameters:
    ///   - timeout: The time after which `done` is called with a failure. The timeout does not stop the work.
    ///   - done: Receives the result on the event loop's thread. It is called exactly once, even after
    ///     `cancel`, and never before this method returns.
    public func run<Value: Sendable>(
        within timeout: Duration? = nil, limit: ConcurrencyLimit? = nil,
        _ work: @escaping @Sendable () throws -> Value,
        then done: @escaping (Result<Value, any Error>) -> Void
    ) {
        var pending = Optional(done)
        let fail = { (text: String) in pending.take()?(.failure(Failure(text))) }
        if let limit, limit.isReached {
            loop.after(.zero) { [name] in
                fail(
                    "the background task named '\(name)' was not started, because earlier tasks of its "
                        + "kind have not finished (at most \(limit.most) may run at once)")
            }
            return
        }
        let end = LoopConfined(value: { (result: Result<Value, any Error>) in
            limit?.running -= 1
            pending.take()?(result)
        })
        do {
            try Thread.start(name: name) { [loop] in
                let result = Result { try work() }
                loop.post { end.value(result) }
            }.detach()
        } catch {
            loop.after(.zero) { fail("a thread for the background job could not be started: \(error)") }
            return
        }
        limit?.running += 1
        guard let timeout else { return }
        loop.after(timeout) { [name] in fail("the \(name) job did not finish within \(timeout)") }
    }
}

extension Result {
    /// Returns the success value. For a failure, returns the fallback value that `substitute` makes from the
    /// error.
    public func get(or substitute: (Failure) -> Success) -> Success {
        do { return try get() } catch { return substitute(error) }
    }
}
