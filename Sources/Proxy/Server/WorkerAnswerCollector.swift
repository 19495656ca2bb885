internal import Platform
internal import Synchronization

/// Collects one answer from each of several worker threads, and delivers all answers together on an event
/// loop.
final class WorkerAnswerCollector<Answer: Sendable>: Sendable {
    private let answers: Mutex<[(Int, Answer)]> = Mutex([])

    /// Asks `count` workers, and calls `done` when all of them have answered.
    ///
    /// - Parameters:
    ///   - ask: called once for each worker, with the worker's index and a callback for its answer. Any
    ///     thread may call that callback.
    ///   - done: called on `loop` with all answers, ordered by the workers' indexes.
    static func run(
        _ count: Int, on loop: EventLoop, _ ask: (Int, @escaping @Sendable (Answer) -> Void) -> Void,
        _ done: @escaping ([Answer]) -> Void
    ) {
        let fanIn = WorkerAnswerCollector()
        let confined = LoopConfinedCallback(done: done)
        for number in 0..<count {
            ask(number) { answer in
                let all = fanIn.answers.withLock { answers in
                    answers.append((number, answer))
                    return answers.count == count ? answers.sorted { $0.0 < $1.0 }.map(\.1) : nil
                }
                if let all { loop.post { confined.done(all) } }
            }
        }
    }

    /// Carries the `done` closure through the worker threads. `@unchecked Sendable` is safe because the
    /// closure is created and called only on the event loop's thread.
    private struct LoopConfinedCallback: @unchecked Sendable {
        let done: ([Answer]) -> Void
    }
}
