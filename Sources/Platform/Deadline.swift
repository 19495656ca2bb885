internal import CLinux
internal import Glibc
@_exported public import Units

/// The time on `BootClock` at which a wait times out, or `.never` for a wait without a timeout.
public typealias Deadline = Instant

extension Instant {
    public static func after(_ duration: Duration) -> Deadline { BootClock.now() + duration }

    public var isPast: Bool { BootClock.now() >= self }
    public var elapsed: Duration { BootClock.now() - self }
    /// The time that is left until this instant, or zero if the instant has passed.
    public var remaining: Duration { max(.zero, self - BootClock.now()) }

    /// The remaining time as a timeout for poll(2): milliseconds, rounded up, or -1 for `.never`.
    public var pollTimeout: Int32 {
        self == .never ? -1 : Int32(clamping: (remaining + .nanoseconds(999_999)).milliseconds)
    }

    /// Returns a poll interval that grows as a wait gets longer: a tenth of the time since `start`, limited
    /// to `bounds`.
    ///
    /// A short wait thus ends promptly, and a long wait causes few polls. This matters because a Postgres
    /// that replays WAL for minutes writes a line to the server log for each connection that it refuses.
    public static func growingPollInterval(since start: Instant, within bounds: ClosedRange<Duration>)
        -> Duration
    {
        (start.elapsed / 10).clamped(to: bounds)
    }

    /// Calls `holds` repeatedly, and at least once, until it returns true.
    ///
    /// - Returns: False if the timeout expired first.
    @discardableResult
    public static func poll(for timeout: Duration, every interval: Duration, until holds: () throws -> Bool)
        rethrows -> Bool
    {
        try ProgressTimeout.run(timeout, every: interval) { _ in try holds() ? true : nil } ?? false
    }

    /// Blocks the calling thread for `duration`, for example between two polls. Never call this function on
    /// the control thread, which runs the agent's event loop.
    public static func pause(_ duration: Duration) {
        var end = timespec(after(duration))
        while clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, &end, nil) == EINTR {}
    }
}
