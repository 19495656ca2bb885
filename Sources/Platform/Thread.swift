internal import CLinux
internal import Glibc

/// A named POSIX thread. All signals are blocked in the thread, because `SignalWatch` handles them on the
/// event loop.
///
/// The thread's body is `@Sendable`. Start threads from functions, and not from the top-level code of
/// main.swift: a closure written at top level is isolated to the main actor, and would trap when it runs on
/// the new thread.
public struct Thread: Sendable {
    /// The default stack size, which is enough for every thread in this project. The stack uses physical
    /// memory only as it grows, unless the process has locked its memory.
    public static let standardStackBytes = 1 << 20
    /// The SCHED_RR priority that `becomeRealtime` requests. It is above all ordinary processes, but below
    /// the kernel's real-time threads and `matriarch-guard`.
    public static let realtimePriority: Int32 = 10

    private let handle: pthread_t

    /// The thread's name and body, boxed so that they can be passed through `pthread_create`.
    private final class ThreadStartContext: Sendable {
        let name: String
        let body: @Sendable () -> Void
        init(name: String, body: @escaping @Sendable () -> Void) {
            self.name = name
            self.body = body
        }
    }

    /// Starts a thread. The caller must later call `join` or `detach`, or else the thread's stack is never
    /// freed.
    ///
    /// - Parameter name: The name that ps and gdb show. It can be at most 15 bytes long.
    /// - Throws: A `SystemError` if the system lacks the resources for another thread.
    @discardableResult
    public static func start(
        name: String, stackBytes: Int = standardStackBytes,
        _ body: @escaping @Sendable () -> Void
    ) throws(SystemError) -> Thread {
        let start = Unmanaged.passRetained(ThreadStartContext(name: name, body: body))
        var handle = pthread_t()
        let error = clinux_start_thread(&handle, stackBytes, Self.enter, start.toOpaque())
        if error != 0 {
            start.release()
            throw SystemError(call: "pthread_create", code: error, detail: name)
        }
        return Thread(handle: handle)
    }

    private static let enter: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? = {
        argument in
        guard let argument else { return nil }
        let start = Unmanaged<ThreadStartContext>.fromOpaque(argument).takeRetainedValue()
        clinux_name_thread(start.name)
        start.body()
        return nil
    }

    /// Requests real-time scheduling (SCHED_RR) for the calling thread. Threads and processes that it starts
    /// do not inherit the policy. If the request is denied, the thread keeps normal scheduling, and may run
    /// tens of milliseconds late under load.
    public static func becomeRealtime() { _ = clinux_realtime_thread(realtimePriority) }

    /// Waits for the thread to exit. For each thread, either `join` or `detach` must be called exactly once.
    public func join() { pthread_join(handle, nil) }

    /// Detaches the thread, so that its resources are freed automatically when it exits.
    public func detach() { pthread_detach(handle) }
}
