import Lab

/// This build and the released ones that a benchmark runs beside it.
struct Builds {
    private(set) var released: [(name: String, programs: Programs)] = []

    mutating func add(releaseIn directory: String) throws {
        let programs = Programs(directory: directory)
        let version = try Tool.run([programs["matriarchd"], "--version"]).split(
            whereSeparator: \.isWhitespace)
        released.append((version.last.map(String.init) ?? directory, programs))
    }

    /// Measures each build in turn, and prints this one's ratios to Postgres alone and to each release.
    ///
    /// - Parameters:
    ///   - floor: what the rows take without Matriarch.
    ///   - measure: returns a series for each row.
    /// - Returns: the series of this build.
    @discardableResult
    func compare(
        _ rows: [String], floor: (name: String, series: [Series]), by measure: (Programs) throws -> [Series]
    )
        throws -> [Series]
    {
        let ours = try measure(try Programs.find())
        let others = [floor] + (try released.map { (name: $0.name, series: try measure($0.programs)) })
        var table = Table(["", "this build"] + others.flatMap { [$0.name, "ratio"] })
        for (index, row) in rows.enumerated() {
            let cells = others.map { $0.series[index] }.flatMap {
                ["\($0)", ours[index].ratio(to: $0, places: 2)]
            }
            table.add([row, "\(ours[index])"] + cells)
        }
        printLine(table.text)
        return ours
    }
}

extension Cluster {
    /// Three members that can lose their primary, with the table of `Writer`.
    static func started(_ programs: Programs, settings: [String: String] = [:]) throws -> Cluster {
        let cluster = try Cluster(Options(settings: settings), programs: programs)
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: .seconds(120))
        try Writer.prepare(try cluster.primary().entrance)
        return cluster
    }
}
