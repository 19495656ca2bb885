internal import Platform

/// Runs the public-key steps of one worker's TLS handshakes. Each takes about a millisecond, for which the
/// worker would relay nothing. Used on the worker's thread only.
final class HandshakeThread {
    /// The result of `TLSLeg.decrypt`, in memory of its own.
    struct Step: Sendable {
        let plain: [UInt8]
        let answer: [UInt8]
        let isClosed: Bool
        let hasFailed: Bool

        init(_ step: TLSLeg.Decrypted) {
            (plain, answer) = (Array(step.plain), Array(step.answer))
            (isClosed, hasFailed) = (step.isClosed, step.hasFailed)
        }
    }

    /// `@unchecked Sendable`: only the second thread uses the room.
    private struct Second: @unchecked Sendable {
        let thread: WorkerThread
        let room = TLSLeg.Room()
    }

    private let loop: EventLoop
    private var second: Second?
    private var running = 0

    init(loop: EventLoop) { self.loop = loop }

    /// A re-exec forks the process, which is safe only while no other thread is inside OpenSSL.
    var isIdle: Bool { running == 0 }

    /// Gives a leg the bytes of its peer. Nobody else may use the leg until `done` is called.
    func step(_ leg: TLSLeg, with bytes: [UInt8], then done: @escaping (Step) -> Void) {
        do {
            let second =
                try second ?? Second(thread: WorkerThread(name: "handshakes", loop: loop, capacity: 1024))
            self.second = second
            try second.thread.submit {
                bytes.withUnsafeBytes { Step(leg.decrypt($0, in: second.room)) }
            } then: { [self] step in
                (running, leg.isLent) = (running - 1, false)
                done(step)
            }
            (running, leg.isLent) = (running + 1, true)
        } catch {
            // The thread can't be started or is overloaded, so the worker does the step itself.
            done(bytes.withUnsafeBytes { Step(leg.decrypt($0)) })
        }
    }

    func stop() { second.take()?.thread.stop() }
}
