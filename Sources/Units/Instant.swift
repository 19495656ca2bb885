/// A point on the machine's boot clock (CLOCK_BOOTTIME), in nanoseconds.
///
/// Never wall-clock time: leases and promises must not move when someone sets the date.
public struct Instant: Hashable, Comparable, Codable, Sendable {
    public var nanoseconds: Int64

    public init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    public static let zero = Instant(nanoseconds: 0)
    public static let distantPast = Instant(nanoseconds: .min)
    /// Later than every instant that a clock can show.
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

    /// Lengths also come from peers and from the document: one that is too long must not end the process.
    private static func bounded(_ result: (partialValue: Int64, overflow: Bool)) -> Int64 {
        guard result.overflow else { return result.partialValue }
        return result.partialValue < 0 ? .max : .min
    }
}

extension Duration {
    /// 292 years to either side.
    private static let countable = Duration.nanoseconds(Int64.min)...Duration.nanoseconds(Int64.max)

    /// The whole duration in nanoseconds; what is longer than they can count is cut there.
    public var nanoseconds: Int64 {
        let (seconds, attoseconds) = clamped(to: Duration.countable).components
        return seconds * 1_000_000_000 + attoseconds / 1_000_000_000
    }

    public var milliseconds: Int64 { nanoseconds / 1_000_000 }
    public var wholeSeconds: Int64 { components.seconds }

    /// This duration times `factor`, rounded to whole nanoseconds and cut like them.
    public func scaled(by factor: Double) -> Duration {
        let exact = Double(nanoseconds) * factor
        let rounded = exact < 0 ? exact - 0.5 : exact + 0.5  // rounded() would need libm
        return .nanoseconds(Int64(min(max(rounded, -9.2e18), 9.2e18)))
    }

    public func clamped(to range: ClosedRange<Duration>) -> Duration {
        min(max(self, range.lowerBound), range.upperBound)
    }
}
