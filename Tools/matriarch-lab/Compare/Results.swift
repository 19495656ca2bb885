import Lab

/// The single runs of the comparison, as `benchmarks/compare/results.tsv` keeps them.
struct Results: Equatable {
    struct Run: Equatable {
        var product: String
        var version: String
        var fault: Compare.Fault
        var load: BenchmarkLoad
        /// The time without writes. Nil if they did not return in time.
        var away: Duration?
        /// Nil if it was not reached in time.
        var fullStrength: Duration?
        /// Writes that were acknowledged and are gone.
        var lost: Int
        /// The time from the start of the fault until writes returned. It is not stored in the file.
        var writesReturn: Duration?
    }

    /// Of one series, in seconds. A run that did not end counts as infinite.
    struct Summary {
        var median: Double
        var least: Double
        var most: Double
    }

    static let path = "benchmarks/compare/results.tsv"
    private static let head =
        "product\tversion\tfault\tload\twithout_writes_ms\tfull_strength_ms\tlost_writes"

    private(set) var runs: [Run] = []
    var stalls = BorneStalls()

    init(_ text: String) throws {
        for (index, line) in text.split(whereSeparator: \.isNewline).enumerated() where line != Results.head {
            let cells = line.split(separator: "\t").map(String.init)
            guard cells.count == 7, let fault = Compare.Fault(rawValue: cells[2]),
                let load = BenchmarkLoad(rawValue: cells[3]),
                let lost = Int(cells[6]),
                cells[4...5].allSatisfy({ $0 == "-" || Int($0) != nil })
            else { throw LabError("\(Results.path), line \(index + 1): expected \(Results.head)") }
            let times = cells[4...5].map { Int($0).map { Duration.milliseconds($0) } }
            runs.append(
                Run(
                    product: cells[0], version: cells[1], fault: fault, load: load, away: times[0],
                    fullStrength: times[1], lost: lost))
        }
    }

    var text: String {
        let lines = runs.map { run in
            let times = [run.away, run.fullStrength].map {
                $0.map { ($0.seconds * 1000).rounded(toPlaces: 0) }
            }
            return [run.product, run.version, run.fault.rawValue, run.load.rawValue] + times.map { $0 ?? "-" }
                + ["\(run.lost)"]
        }
        return ([Results.head] + lines.map { $0.joined(separator: "\t") }).joined(separator: "\n") + "\n"
    }

    /// A series replaces the earlier runs of its product, fault and load.
    mutating func replace(with series: [Run]) {
        runs.removeAll { old in
            series.contains { ($0.product, $0.fault, $0.load) == (old.product, old.fault, old.load) }
        }
        runs += series
    }

    /// The products that have runs, in the order of the columns.
    var products: [Product] { Product.all.filter { product in runs.contains { $0.product == product.key } } }

    /// Nil if the series was not measured.
    func summary(
        _ product: Product, _ fault: Compare.Fault, _ load: BenchmarkLoad, of time: (Run) -> Duration?
    )
        -> Summary?
    {
        let series = runs.filter { ($0.product, $0.fault, $0.load) == (product.key, fault, load) }
        let seconds = series.map { time($0)?.seconds ?? .infinity }.sorted()
        guard let least = seconds.first, let most = seconds.last else { return nil }
        return Summary(median: seconds[seconds.count / 2], least: least, most: most)
    }

    static func text(ofSeconds seconds: Double) -> String {
        if seconds.isInfinite { return "never" }
        return seconds.rounded(toPlaces: seconds < 0.995 ? 2 : 1)
    }

    static func read() throws -> Results {
        var results = try Results(try Checkout.read(path))
        results.stalls = try BorneStalls(try Checkout.read(BorneStalls.path))
        return results
    }

    func write() throws {
        try Checkout.write(text, to: Results.path)
        try Checkout.write(stalls.text, to: BorneStalls.path)
    }

    /// Writes the tables and the chart into the docs and the README.
    func publish() throws {
        for (path, table) in tablesByPath {
            try Checkout.write(try Results.placing(table, inFileAt: path), to: path)
        }
        try Checkout.write(chart, to: Results.chartPath)
    }
}
