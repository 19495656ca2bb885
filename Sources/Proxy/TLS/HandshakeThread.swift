internal import Platform

/// Runs the public-key steps of one worker's TLS handshakes on a second thread. Each step takes about a
/// millisecond, during which the worker could otherwise not relay its other sessions. Only the worker's
/// thread may call the methods.
final class HandshakeThread {
    /// A copy of the result of `ProxyTLSConnection.decrypt`. Unlike the original, it owns its bytes, and so
    /// can be passed between threads.
    struct HandshakeStepResult: Sendable {
        let plain: [UInt8]
        let answer: [UInt8]
        let isClosed: Bool
        let hasFailed: Bool

        init(_ step: ProxyTLSConnection.DecryptionResult) {
            (plain, answer) = (Array(step.plain), Array(step.answer))
            (isClosed, hasFailed) = (step.isClosed, step.hasFailed)
        }
    }

    /// The second thread and its buffers. `@unchecked Sendable` is safe because only that thread uses the
    /// buffers in `room`.
    private struct ThreadWithBuffers: @unchecked Sendable {
        let thread: WorkerThread
        let room = ProxyTLSConnection.OutputBuffers()
    }

    private let loop: EventLoop
    private var second: ThreadWithBuffers?
    private var running = 0

    init(loop: EventLoop) { self.loop = loop }

    /// Whether no handshake step is running. Before the proxy re-executes itself it forks, which is safe only
    /// while no other thread is inside OpenSSL.
    var isIdle: Bool { running == 0 }

    /// Processes bytes from the TLS peer on the second thread, and calls `done` with the result on the
    /// worker's thread. No other code may use `leg` until `done` is called.
    func step(
        _ leg: ProxyTLSConnection, with bytes: [UInt8], then done: @escaping (HandshakeStepResult) -> Void
    ) {
        do {
            let second =
                try second
                ?? ThreadWithBuffers(thread: WorkerThread(name: "handshakes", loop: loop, capacity: 1024))
            self.second = second
            try second.thread.submit {
                bytes.withUnsafeBytes { HandshakeStepResult(leg.decrypt($0, in: second.room)) }
            } then: { [self] step in
                (running, leg.isUsedByHandshakeThread) = (running - 1, false)
                done(step)
            }
            (running, leg.isUsedByHandshakeThread) = (running + 1, true)
        } catch {
            // The thread can't be started or is overloaded, so the worker does the step itself.
            done(bytes.withUnsafeBytes { HandshakeStepResult(leg.decrypt($0)) })
        }
    }

    func stop() { second.take()?.thread.stop() }
}
