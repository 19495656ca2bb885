internal import CLinux
internal import Glibc
@_exported public import Units

/// The instant at which a wait ends, or `.never`.
public typealias Deadline = Instant

extension Instant {
    public static func after(_ duration: Duration) -> Deadline { BootClock.now() + duration }

    public var isPast: Bool { BootClock.now() >= self }
    public var elapsed: Duration { BootClock.now() - self }
    /// Zero once it is past.
    public var remaining: Duration { max(.zero, self - BootClock.now()) }

    /// What remains as poll(2) takes it: milliseconds, rounded up.
    public var pollTimeout: Int32 {
        self == .never ? -1 : Int32(clamping: (remaining + .nanoseconds(999_999)).milliseconds)
    }

    /// The poll interval for something that is usually quick: a tenth of the time since `start`.
    ///
    /// A Postgres that replays WAL for minutes writes a line to the server log for each session that it
    /// refuses.
    public static func rest(since start: Instant, within bounds: ClosedRange<Duration>) -> Duration {
        (start.elapsed / 10).clamped(to: bounds)
    }

    /// Tests a condition until it holds, at least once.
    ///
    /// - Returns: false when the timeout expired first.
    @discardableResult
    public static func poll(for timeout: Duration, every interval: Duration, until holds: () throws -> Bool)
        rethrows -> Bool
    {
        try Wait.run(timeout, every: interval) { _ in try holds() ? true : nil } ?? false
    }

    /// Sleeps between two polls of something that cannot be waited for. Never on the control thread.
    public static func pause(_ duration: Duration) {
        var end = timespec(after(duration))
        while clock_nanosleep(CLOCK_BOOTTIME, TIMER_ABSTIME, &end, nil) == EINTR {}
    }
}
