/// Wraps a non-Sendable value so that another thread can carry it without accessing it. The value is created
/// and used only on the event loop's thread.
///
/// `@unchecked Sendable`: `WorkerThread` and `BackgroundJob` only pass the wrapper from the loop's thread to
/// another thread and back.
struct LoopConfined<Value>: @unchecked Sendable {
    let value: Value
}

/// A thread that runs blocking jobs one at a time, such as disk I/O, DNS lookups and child processes. Each
/// result is delivered on the event loop's thread.
public final class WorkerThread: Sendable {
    /// The error that `submit` throws if `capacity` jobs are already queued. Either the thread is stuck, or
    /// the caller submits jobs too fast.
    public struct QueueFullError: Error, CustomStringConvertible {
        public let thread: String
        public let capacity: Int
        public var description: String {
            "Matriarch's internal thread named '\(thread)' is stuck or overloaded "
                + "(its queue is full, with \(capacity) waiting)"
        }
    }

    private let name: String
    private let capacity: Int
    private let loop: EventLoop
    private let jobs: MessageQueue<@Sendable () -> Void>
    private let thread: Thread

    /// Starts the worker thread.
    ///
    /// - Parameter capacity: The number of jobs that may be queued before `submit` throws `QueueFullError`.
    public init(name: String, loop: EventLoop, capacity: Int = 64) throws(SystemError) {
        let jobs = try MessageQueue<@Sendable () -> Void>(capacity: capacity)
        self.name = name
        self.capacity = capacity
        self.loop = loop
        self.jobs = jobs
        thread = try Thread.start(name: name) {
            while true {
                let batch = jobs.takeAll()
                if batch.isEmpty { return }
                for job in batch { job() }
            }
        }
    }

    /// Queues `job` to run on the worker thread after all earlier jobs. Its result is passed to `completion`
    /// on the event loop's thread.
    ///
    /// This method MUST be called on the loop's thread. `completion` may therefore capture state that belongs
    /// to that thread.
    public func submit<Result: Sendable>(
        _ job: @escaping @Sendable () -> Result, then completion: @escaping (Result) -> Void
    ) throws(QueueFullError) {
        let loop = self.loop
        let confined = LoopConfined(value: completion)
        let accepted = jobs.push {
            let result = job()
            loop.post { confined.value(result) }
        }
        if !accepted { throw QueueFullError(thread: name, capacity: capacity) }
    }

    /// Queues a job that may hang. `completion` is called exactly once: with the job's result, or with nil if
    /// `deadline` passes first. The deadline does not cancel the job.
    public func submit<Result: Sendable>(
        _ job: @escaping @Sendable () -> Result, until deadline: Deadline,
        then completion: @escaping (Result?) -> Void
    ) throws(QueueFullError) {
        var isOver = false
        let conclude = { (result: Result?) in
            guard !isOver else { return }
            isOver = true
            completion(result)
        }
        try submit(job) { conclude($0) }
        loop.at(deadline) { conclude(nil) }
    }

    /// Makes the thread exit after it has run the jobs that are already queued. If `join` is true, waits
    /// until the thread has exited.
    public func stop(join: Bool = true) {
        jobs.close()
        if join { thread.join() } else { thread.detach() }
    }
}
