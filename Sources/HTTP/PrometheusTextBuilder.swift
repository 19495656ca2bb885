internal import Supervision

/// Builds the body of a `/metrics` response in Prometheus' text exposition format.
struct PrometheusTextBuilder {
    private(set) var bytes: [UInt8] = []

    mutating func add(_ metric: Metric, _ scrape: MetricsScrapeInput) {
        let samples = metric.samples(scrape)
        guard !samples.isEmpty else { return }
        head(metric.name, metric.kind, metric.help)
        let status = scrape.report.status
        let own = metric.isOfCluster ? [("cluster", status.cluster), ("node", status.node)] : []
        for sample in samples { line(metric.name + sample.suffix, own + sample.labels, sample.value) }
    }

    /// Adds the metrics of one Postgres statistics view.
    ///
    /// - Parameter rows: The result of the view's query. Each row holds the label values, followed by the
    ///   metric values.
    mutating func add(_ view: StatisticsViewMetrics, _ rows: [[String?]], server: String) {
        let names = view.labelNames
        for (index, column) in view.columns.enumerated() where !rows.isEmpty {
            let name = "\(view.prefix)_\(column.name)"
            head(name, column.kind, column.help)
            for row in rows where row.count == names.count + view.columns.count {
                var labels = zip(names, row).map { ($0, $1 ?? "") }
                labels.append(("server", server))
                // Postgres prints numbers in a format that Prometheus accepts, so the text is copied
                // unchanged.
                line(name, labels, text: row[names.count + index] ?? "NaN")
            }
        }
    }

    mutating func add(_ text: [UInt8]) { bytes += text }

    private mutating func head(_ name: String, _ kind: Metric.Kind, _ help: String) {
        bytes += "# HELP \(name) \(help)\n# TYPE \(name) \(kind.rawValue)\n".utf8
    }

    private mutating func line(_ name: String, _ labels: [(String, String)], _ value: Double) {
        line(name, labels, text: Self.number(value))
    }

    private mutating func line(_ name: String, _ labels: [(String, String)], text: String) {
        bytes += name.utf8
        if !labels.isEmpty {
            let pairs = labels.map { "\($0)=\"\(Self.escaped($1))\"" }
            bytes += "{\(pairs.joined(separator: ","))}".utf8
        }
        bytes += " \(text)\n".utf8
    }

    static func number(_ value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value > 0 ? "+Inf" : "-Inf" }
        return value == value.rounded() && abs(value) < 1e15 ? String(Int64(value)) : "\(value)"
    }

    static func escaped(_ label: String) -> String {
        guard label.utf8.contains(where: { [UInt8(ascii: "\\"), UInt8(ascii: "\""), 10].contains($0) }) else {
            return label
        }
        // The loop runs over Unicode scalars, because Swift treats "\r\n" as one `Character`, whose newline
        // would not be escaped.
        return label.unicodeScalars.reduce(into: "") { text, scalar in
            switch scalar {
            case "\\": text += "\\\\"
            case "\"": text += "\\\""
            case "\n": text += "\\n"
            default: text.unicodeScalars.append(scalar)
            }
        }
    }
}
