internal import Platform
internal import Supervision

/// What metrics are made from: one report at one moment.
struct Scrape {
    let report: HTTPReport
    let now: Instant
    let process: ProcessFigures

    /// None that are too old to say something about now.
    var statistics: PostgresStatistics? {
        report.statistics.flatMap { now - $0.takenAt < PostgresStatistics.validity ? $0 : nil }
    }

    func seconds(until instant: Deadline) -> Double {
        max(0, (instant - now) / .seconds(1))
    }
}

/// One row of the table of Matriarch's own metrics; the manual's page is made from it too.
struct Metric: Sendable {
    enum Kind: String, Sendable { case counter, gauge, histogram }

    struct Sample {
        var labels: [(String, String)] = []
        /// What a histogram's lines add to the name.
        var suffix = ""
        var value: Double
    }

    let name: String
    let kind: Kind
    let help: String
    /// Names of the labels, for the manual.
    let labels: [String]
    /// None while there is nothing to tell.
    let samples: @Sendable (Scrape) -> [Sample]

    /// Those have the labels `cluster` and `node` too.
    var isOfCluster: Bool { name.hasPrefix("matriarch_") }

    /// One number without labels.
    init(_ name: String, _ kind: Kind, _ help: String, value: @escaping @Sendable (Scrape) -> Double?) {
        self.init(name, kind, help, labels: []) { scrape in value(scrape).map { [Sample(value: $0)] } ?? [] }
    }

    init(
        _ name: String, _ kind: Kind, _ help: String, labels: [String],
        samples: @escaping @Sendable (Scrape) -> [Sample]
    ) {
        self.name = name
        self.kind = kind
        self.help = help
        self.labels = labels
        self.samples = samples
    }

    /// One number for each member that has one.
    static func ofMembers(
        _ name: String, _ help: String, value: @escaping @Sendable (StatusReport.Line) -> Double?
    ) -> Metric {
        Metric(name, .gauge, help, labels: ["member"]) { scrape in
            scrape.report.status.members.compactMap { line in
                value(line).map { Sample(labels: [("member", line.name)], value: $0) }
            }
        }
    }

    /// 1 for the word that holds now, 0 for the others.
    static func oneOf(
        _ name: String, _ help: String, label: String, _ words: [String],
        holds: @escaping @Sendable (Scrape) -> String
    ) -> Metric {
        Metric(name, .gauge, help, labels: [label]) { scrape in
            let word = holds(scrape)
            return words.map { Sample(labels: [(label, $0)], value: $0 == word ? 1 : 0) }
        }
    }
}

extension Histogram {
    func samples(labels: [(String, String)] = []) -> [Metric.Sample] {
        let buckets = zip(bounds.map { Figures.short($0) } + ["+Inf"], counts + [count]).map { bound, count in
            Metric.Sample(labels: labels + [("le", bound)], suffix: "_bucket", value: Double(count))
        }
        return buckets + [
            Metric.Sample(labels: labels, suffix: "_sum", value: sum),
            Metric.Sample(labels: labels, suffix: "_count", value: Double(count)),
        ]
    }
}

/// What the kernel says of this process; read from memory, never from a disk.
struct ProcessFigures {
    var cpuSeconds: Double?
    var residentBytes: Double?
    var openFiles: Double?

    static func now() -> ProcessFigures {
        var figures = ProcessFigures()
        figures.residentBytes = ProcessUsage.residentBytes.map(Double.init)
        figures.cpuSeconds = Double(ProcessUsage.cpuNanoseconds) / 1e9
        figures.openFiles = (try? Files.list("/proc/self/fd")).map { Double($0.count) }
        return figures
    }
}
