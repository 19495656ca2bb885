internal import CLinux
internal import Glibc

/// Delivers Unix signals to a handler on the event loop, by means of a signalfd.
public final class SignalWatch {
    private let fd: Int32
    private let loop: EventLoop

    /// Blocks `signals` in the calling thread and in all threads that it starts later. Also makes the process
    /// ignore SIGPIPE.
    ///
    /// This function MUST be called on the main thread, before any other thread is started. Otherwise a
    /// signal could be delivered to a thread that has not blocked it, which would terminate the process.
    public static func block(_ signals: [Int32]) {
        var set = Self.set(signals)
        pthread_sigmask(SIG_BLOCK, &set, nil)
        signal(SIGPIPE, SIG_IGN)
    }

    /// Calls `handler` on the event loop with the number of each signal that arrives. If the same signal
    /// arrives several times before the loop reads it, `handler` is called only once.
    public init(
        _ signals: [Int32], on loop: EventLoop, _ handler: @escaping (Int32) -> Void
    ) throws(SystemError) {
        Self.block(signals)
        var set = Self.set(signals)
        let fd = try system("signalfd") { signalfd(-1, &set, Int32(SFD_NONBLOCK) | Int32(SFD_CLOEXEC)) }
        self.fd = fd
        self.loop = loop
        try closingOnFailure(fd) { () throws(SystemError) in
            try loop.watch(fd, .read) { _ in
                var info = signalfd_siginfo()
                let size = MemoryLayout<signalfd_siginfo>.size
                while read(fd, &info, size) == size { handler(Int32(info.ssi_signo)) }
            }
        }
    }

    /// Stops delivering signals to the handler. The signals remain blocked.
    public func stop() {
        loop.unwatch(fd)
        close(fd)
    }

    private static func set(_ signals: [Int32]) -> sigset_t {
        var set = sigset_t()
        sigemptyset(&set)
        for signal in signals { sigaddset(&set, signal) }
        return set
    }
}
