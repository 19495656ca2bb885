/// A point in time on the machine's boot clock (`CLOCK_BOOTTIME`), in nanoseconds.
///
/// It is never wall-clock time, because leases and other deadlines must not move when the system date is
/// changed.
public struct Instant: Hashable, Comparable, Codable, Sendable {
    public var nanoseconds: Int64

    public init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    public static let zero = Instant(nanoseconds: 0)
    public static let distantPast = Instant(nanoseconds: .min)
    /// An instant that is later than any time that a clock can show.
    public static let never = Instant(nanoseconds: .max)

    public static func < (left: Instant, right: Instant) -> Bool { left.nanoseconds < right.nanoseconds }

    public static func + (left: Instant, right: Duration) -> Instant {
        Instant(nanoseconds: bounded(left.nanoseconds.addingReportingOverflow(right.nanoseconds)))
    }

    public static func - (left: Instant, right: Duration) -> Instant {
        Instant(nanoseconds: bounded(left.nanoseconds.subtractingReportingOverflow(right.nanoseconds)))
    }

    public static func - (left: Instant, right: Instant) -> Duration {
        .nanoseconds(bounded(left.nanoseconds.subtractingReportingOverflow(right.nanoseconds)))
    }

    /// Returns the result of an addition or subtraction, saturated at the limits of `Int64` if it overflowed.
    /// Durations also come from other members and from the cluster's shared settings, and an excessive value
    /// must not crash the process.
    private static func bounded(_ result: (partialValue: Int64, overflow: Bool)) -> Int64 {
        guard result.overflow else { return result.partialValue }
        return result.partialValue < 0 ? .max : .min
    }
}

extension Duration {
    /// The range of durations whose nanoseconds fit into an `Int64`, which is about 292 years in each
    /// direction.
    private static let countable = Duration.nanoseconds(Int64.min)...Duration.nanoseconds(Int64.max)

    /// This duration in nanoseconds, clamped to the range of `Int64`.
    public var nanoseconds: Int64 {
        let (seconds, attoseconds) = clamped(to: Duration.countable).components
        return seconds * 1_000_000_000 + attoseconds / 1_000_000_000
    }

    public var milliseconds: Int64 { nanoseconds / 1_000_000 }
    public var wholeSeconds: Int64 { components.seconds }

    /// Returns this duration multiplied by `factor`, rounded to whole nanoseconds and clamped so that the
    /// nanoseconds fit into an `Int64`.
    public func scaled(by factor: Double) -> Duration {
        let exact = Double(nanoseconds) * factor
        let rounded = exact < 0 ? exact - 0.5 : exact + 0.5  // Calling `rounded()` would require libm.
        return .nanoseconds(Int64(min(max(rounded, -9.2e18), 9.2e18)))
    }

    public func clamped(to range: ClosedRange<Duration>) -> Duration {
        min(max(self, range.lowerBound), range.upperBound)
    }
}
