import Lab

/// The same loads on a cluster with `tuning = auto` and on one with Postgres' defaults, in turn.
struct TuningBench {
    var runs: Int

    private static let (memory, scale) = ("4GB", 30)
    private static let length = Duration.seconds(10)
    private static let timeout = Duration.seconds(300)
    private static let grouping = """
        select count(*) from (select distinct md5(aid::text) from pgbench_accounts where aid <= 150000) d;
        """

    func measure() throws {
        printLine(
            "\nTransactions a second with tuning for \(Self.memory) of memory, beside Postgres' defaults;")
        printLine("pgbench at scale \(Self.scale), \(runs) runs of \(Self.length.forPeople) in turn:")
        let clusters = try ["auto", "off"].map(prepared)
        let endpoints = try clusters.map { try $0.primary().database }
        let script = clusters[0].directory + "/grouping.sql"
        try Machine().write(Self.grouping, to: script)
        let loads = [
            ("reads by key", ["-S", "-M", "prepared"], 8), ("grouping", ["-f", script], 1),
            ("reads and writes", ["-M", "prepared"], 8),
        ]
        var table = Table(["load", "tuned", "defaults", "ratio"])
        for (name, options, clients) in loads {
            let rounds = try (0..<runs).map { _ in
                try endpoints.map {
                    try PgBench.run($0, options, clients: clients, for: Self.length).perSecond
                }
            }
            let rates = endpoints.indices.map { index in rounds.map { $0[index] }.sorted() }
            let cells = rates.map { all in
                let texts = all.map { $0.rounded(toPlaces: 1) }
                return "\(texts[runs / 2]) [\(texts.joined(separator: ", "))]"
            }
            table.add([name] + cells + [(rates[0][runs / 2] / rates[1][runs / 2]).rounded(toPlaces: 2)])
        }
        printLine(table.text)
        for cluster in clusters { try cluster.destroy() }
    }

    private func prepared(tuning: String) throws -> Cluster {
        let cluster = try Cluster(
            Cluster.Options(settings: ["tuning": tuning, "tuning_memory": Self.memory]))
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        let primary = try cluster.primary().database
        try PgBench.prepare(primary, scale: Self.scale)
        try Session(primary, within: .seconds(10)).run("checkpoint", within: Self.timeout)
        return cluster
    }
}
