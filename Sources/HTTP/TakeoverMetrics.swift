internal import Platform
internal import Supervision

/// The metrics on how often this node has become the writable primary, and on how long each phase of those
/// promotions took.
public struct TakeoverMetrics: Sendable {
    /// The upper bounds of the histogram buckets, in seconds.
    static let bounds = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60]

    /// The number of promotions for each cause. Every cause starts with a count of 0, because Prometheus sees
    /// no increase in a counter that first appears with the value 1.
    private(set) var causes = Dictionary(
        uniqueKeysWithValues: EventRecord.TakeoverCause.allCases.map { ($0.rawValue, 0) })
    private(set) var phases: [String: Histogram] = [:]

    public init() {}

    public mutating func count(cause: String, phases lengths: [(name: String, milliseconds: Double)]) {
        causes[cause, default: 0] += 1
        for (name, milliseconds) in lengths {
            phases[name, default: Histogram(bounds: Self.bounds)].add(milliseconds / 1000)
        }
    }

    var causeSamples: [Metric.Sample] {
        causes.sorted { $0.key < $1.key }.map {
            Metric.Sample(labels: [("cause", $0.key)], value: Double($0.value))
        }
    }

    var phaseSamples: [Metric.Sample] {
        phases.sorted { $0.key < $1.key }.flatMap { $1.samples(labels: [("phase", $0)]) }
    }
}
