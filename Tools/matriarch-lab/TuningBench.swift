import Lab

/// The same loads on a cluster with `tuning = auto` and on one with Postgres' defaults, in turn.
struct TuningBench {
    var runs: Int

    private static let (memory, scale) = ("4GB", 30)
    private static let length = Duration.seconds(10)
    private static let patience = Duration.seconds(300)
    private static let grouping = """
        select count(*) from (select distinct md5(aid::text) from pgbench_accounts where aid <= 150000) d;
        """

    func measure() throws {
        say("\nTransactions a second with tuning for \(Self.memory) of memory, beside Postgres' defaults;")
        say("pgbench at scale \(Self.scale), \(runs) runs of \(Self.length.forPeople) in turn:")
        let herds = try ["auto", "off"].map(prepared)
        let doors = try herds.map { try $0.primary().database }
        let script = herds[0].directory + "/grouping.sql"
        try Machine().write(Self.grouping, to: script)
        let loads = [
            ("reads by key", ["-S", "-M", "prepared"], 8), ("grouping", ["-f", script], 1),
            ("reads and writes", ["-M", "prepared"], 8),
        ]
        var table = Table(["load", "tuned", "defaults", "ratio"])
        for (name, options, clients) in loads {
            let rounds = try (0..<runs).map { _ in
                try doors.map { try PgBench.run($0, options, clients: clients, for: Self.length).perSecond }
            }
            let rates = doors.indices.map { index in rounds.map { $0[index] }.sorted() }
            let cells = rates.map { all in
                let texts = all.map { $0.rounded(toPlaces: 1) }
                return "\(texts[runs / 2]) [\(texts.joined(separator: ", "))]"
            }
            table.add([name] + cells + [(rates[0][runs / 2] / rates[1][runs / 2]).rounded(toPlaces: 2)])
        }
        say(table.text)
        for herd in herds { try herd.destroy() }
    }

    private func prepared(tuning: String) throws -> Herd {
        let herd = try Herd(Herd.Options(settings: ["tuning": tuning, "tuning_memory": Self.memory]))
        try herd.start()
        try herd.until(herd.bearsALoss, within: Self.patience)
        let primary = try herd.primary().database
        try PgBench.prepare(primary, scale: Self.scale)
        try Session(primary, within: .seconds(10)).run("checkpoint", within: Self.patience)
        return herd
    }
}
