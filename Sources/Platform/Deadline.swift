internal import CLinux

/// Times of `BootClock` from now on.
public enum Deadline {
    public static func after(_ duration: Duration) -> Int64 {
        let (seconds, attoseconds) = duration.components
        return BootClock.now() + seconds * 1_000_000_000 + attoseconds / 1_000_000_000
    }

    public static func isPast(_ deadline: Int64) -> Bool { BootClock.now() >= deadline }

    /// The poll interval for something that is usually quick: a tenth of the time since `start`.
    ///
    /// A Postgres that replays WAL for minutes writes a line to the server log for each session that it
    /// refuses.
    public static func rest(since start: Int64, within bounds: ClosedRange<Duration>) -> Duration {
        let tenth = Duration.nanoseconds((BootClock.now() - start) / 10)
        return min(max(tenth, bounds.lowerBound), bounds.upperBound)
    }

    /// Tests a condition until it holds, at least once.
    ///
    /// - Returns: false when the timeout expired first.
    @discardableResult
    public static func poll(for timeout: Duration, every interval: Duration, until holds: () throws -> Bool)
        rethrows -> Bool
    {
        let deadline = after(timeout)
        while try !holds() {
            if isPast(deadline) { return false }
            pause(interval)
        }
        return true
    }

    /// Sleeps between two polls of something that cannot be waited for.
    public static func pause(_ duration: Duration) {
        let (seconds, attoseconds) = duration.components
        var time = timespec(tv_sec: Int(seconds), tv_nsec: Int(attoseconds / 1_000_000_000))
        _ = nanosleep(&time, nil)
    }
}

extension EventLoop {
    /// Calls the handler after this time.
    @discardableResult
    public func after(_ duration: Duration, _ handler: @escaping () -> Void) -> TimerID {
        at(Deadline.after(duration), handler)
    }
}
