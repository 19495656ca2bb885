internal import Synchronization

/// Blocking work on a thread of its own, which ends with it. The result comes back on the loop.
public final class BackgroundJob: Sendable {

    /// Bounds the threads of one kind of job. A thread counts until it ends, however long after its timeout:
    /// a disk that hangs keeps it for good.
    public final class Limit {
        fileprivate let most: Int
        fileprivate var running = 0

        public init(_ most: Int) { self.most = most }

        public var isReached: Bool { running >= most }
    }

    private let name: String
    private let loop: EventLoop
    private let isCancelled = Atomic(false)

    public init(_ name: String, on loop: EventLoop) { (self.name, self.loop) = (name, loop) }

    /// The work asks this, and ends by itself. Nobody waits for that.
    public var isWanted: Bool { !isCancelled.load(ordering: .relaxed) }

    public func cancel() { isCancelled.store(true, ordering: .relaxed) }

    /// MUST be called on the loop's thread.
    ///
    /// - Parameters:
    ///   - timeout: after it `done` gets a failure. The work is not ended by that.
    ///   - done: called once, and never before this returns; also after `cancel`.
    public func run<Value: Sendable>(
        within timeout: Duration? = nil, limit: Limit? = nil, _ work: @escaping @Sendable () throws -> Value,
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
    /// The value, or one that stands for the failure.
    public func get(or substitute: (Failure) -> Success) -> Success {
        do { return try get() } catch { return substitute(error) }
    }
}
