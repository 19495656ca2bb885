internal import Platform
internal import Supervision

/// The data from which one Prometheus scrape is answered: the agent's latest report, the current time, and
/// the resource usage of this process.
struct MetricsScrapeInput {
    let report: AgentStateSnapshot
    let now: Instant
    let process: ProcessResourceUsage

    /// The latest statistics of Postgres; nil if there are none, or if they are too old to describe the
    /// present.
    var statistics: PostgresStatistics? {
        report.statistics.flatMap { now - $0.takenAt < PostgresStatistics.validity ? $0 : nil }
    }

    func seconds(until instant: Deadline) -> Double {
        max(0, (instant - now) / .seconds(1))
    }
}

/// The definition of one of Matriarch's own Prometheus metrics. The manual's page on metrics is generated
/// from these definitions too.
struct Metric: Sendable {
    enum Kind: String, Sendable { case counter, gauge, histogram }

    struct Sample {
        var labels: [(String, String)] = []
        /// The suffix that is appended to the metric's name for a histogram sample, such as `_bucket`; empty
        /// for other metrics.
        var suffix = ""
        var value: Double
    }

    let name: String
    let kind: Kind
    let help: String
    /// The names of the metric's labels, which are listed in the manual.
    let labels: [String]
    /// Computes the metric's current samples. It returns an empty array while the metric has no value.
    let samples: @Sendable (MetricsScrapeInput) -> [Sample]

    /// Whether the metric also gets the labels `cluster` and `node`. This applies to all metrics whose name
    /// begins with `matriarch_`.
    var isOfCluster: Bool { name.hasPrefix("matriarch_") }

    /// Creates a metric that has a single value and no labels of its own.
    init(
        _ name: String, _ kind: Kind, _ help: String,
        value: @escaping @Sendable (MetricsScrapeInput) -> Double?
    ) {
        self.init(name, kind, help, labels: []) { scrape in value(scrape).map { [Sample(value: $0)] } ?? [] }
    }

    init(
        _ name: String, _ kind: Kind, _ help: String, labels: [String],
        samples: @escaping @Sendable (MetricsScrapeInput) -> [Sample]
    ) {
        self.name = name
        self.kind = kind
        self.help = help
        self.labels = labels
        self.samples = samples
    }

    /// Returns a gauge with one sample for each member for which `value` is not nil. The label `member` holds
    /// the member's name.
    static func ofMembers(
        _ name: String, _ help: String, value: @escaping @Sendable (StatusReport.MemberStatus) -> Double?
    ) -> Metric {
        Metric(name, .gauge, help, labels: ["member"]) { scrape in
            scrape.report.status.members.compactMap { line in
                value(line).map { Sample(labels: [("member", line.name)], value: $0) }
            }
        }
    }

    /// Returns a gauge with one sample for each of `words`. The sample is 1 for the word that `holds`
    /// returns, and 0 for all others.
    static func oneOf(
        _ name: String, _ help: String, label: String, _ words: [String],
        holds: @escaping @Sendable (MetricsScrapeInput) -> String
    ) -> Metric {
        Metric(name, .gauge, help, labels: [label]) { scrape in
            let word = holds(scrape)
            return words.map { Sample(labels: [(label, $0)], value: $0 == word ? 1 : 0) }
        }
    }
}

extension Histogram {
    func samples(labels: [(String, String)] = []) -> [Metric.Sample] {
        let buckets = zip(bounds.map { NumberFormatting.short($0) } + ["+Inf"], counts + [count]).map {
            bound, count in
            Metric.Sample(labels: labels + [("le", bound)], suffix: "_bucket", value: Double(count))
        }
        return buckets + [
            Metric.Sample(labels: labels, suffix: "_sum", value: sum),
            Metric.Sample(labels: labels, suffix: "_count", value: Double(count)),
        ]
    }
}

/// The resource usage of the agent's process, as the kernel reports it. Reading it never touches a disk, so a
/// hung disk cannot block a scrape.
struct ProcessResourceUsage {
    var cpuSeconds: Double?
    var residentBytes: Double?
    var openFiles: Double?

    static func now() -> ProcessResourceUsage {
        var figures = ProcessResourceUsage()
        figures.residentBytes = ProcessUsage.residentBytes.map(Double.init)
        figures.cpuSeconds = Double(ProcessUsage.cpuNanoseconds) / 1e9
        figures.openFiles = (try? Files.list("/proc/self/fd")).map { Double($0.count) }
        return figures
    }
}
