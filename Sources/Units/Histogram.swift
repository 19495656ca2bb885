/// A histogram of durations in seconds, with cumulative buckets as in Prometheus.
public struct Histogram: Sendable {
    public let bounds: [Double]
    /// For each element of `bounds`, the number of recorded durations that were less than or equal to that
    /// bound.
    public private(set) var counts: [Int]
    public private(set) var count = 0
    public private(set) var sum = 0.0

    public init(bounds: [Double]) { (self.bounds, counts) = (bounds, bounds.map { _ in 0 }) }

    public mutating func add(_ seconds: Double) {
        for index in bounds.indices where seconds <= bounds[index] { counts[index] += 1 }
        count += 1
        sum += seconds
    }
}
