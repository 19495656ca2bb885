import Lab

/// The time without writes in a major upgrade of three members, beside `pg_upgrade --link` alone on a copy of
/// the same data.
struct UpgradeBench {
    var runs: Int

    private static let tables = 1000
    private static let timeout = Duration.seconds(600)

    func measure() throws {
        let new = try PostgresInstallation.installed(try PostgresInstallation.chosen().major + 3)
        printLine(
            "\nSeconds without writes, upgrade to \(new.major), with \(Self.tables) tables; \(runs) runs:"
        )
        var table = Table(["rows a table", "writes away", "pg_upgrade alone", "difference", "ratio"])
        for rows in [200, 2000] {
            let results = try (0..<runs).map { _ in try run(rows: rows, to: new) }
            let columns = [results.map(\.away), results.map(\.alone), results.map { $0.away - $0.alone }]
            let medians = columns.map { $0.sorted()[runs / 2] }
            let cells = zip(medians, columns).map { median, all in
                let texts = all.map { $0.rounded(toPlaces: 1) }
                return "\(median.rounded(toPlaces: 1)) [\(texts.joined(separator: ", "))]"
            }
            table.add([String(rows)] + cells + [(medians[0] / medians[1]).rounded(toPlaces: 2)])
        }
        printLine(table.text)
    }

    private func run(rows: Int, to new: PostgresInstallation) throws -> (away: Double, alone: Double) {
        let cluster = try Cluster(Cluster.Options())
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        let primary = try cluster.primary()
        let session = try Session(primary.database, within: .seconds(10))
        for number in 1...Self.tables {
            try session.run(
                "create table t\(number) (id serial primary key, note text); insert into t\(number) (note) "
                    + "select md5(n::text) from generate_series(1, \(rows)) n", within: Self.timeout)
        }
        try Writer.prepare(primary.entrance)
        let alone = try upgradeAlone(copyOf: primary, in: cluster, to: new)
        let writer = Writer(through: [primary.entrance])
        try writer.start()
        let began = Moment.current
        _ = try primary.demand(
            ["upgrade", "--to", String(new.major), "--bin-directory", new.bin, "--yes"],
            within: Self.timeout)
        let count = writer.count
        try cluster.until("writes go on", within: Self.timeout) { writer.count > count + 20 }
        writer.stop()
        let away = writer.longestGap(since: began).length.seconds
        guard try writer.lost(readingFrom: primary.entrance).isEmpty else {
            throw LabError("writes are lost")
        }
        try cluster.destroy()
        return (away, alone)
    }

    /// With two jobs, as the agent uses them here. The copy and initdb are not counted.
    private func upgradeAlone(copyOf primary: ClusterNode, in cluster: Cluster, to new: PostgresInstallation)
        throws
        -> Double
    {
        let (place, old, role) = (primary.directory + "/alone", primary.postgresBin, "matriarch_admin")
        func shell(_ script: String) throws {
            let words = cluster.machine.asPostgres + ["sh", "-ec", "cd \(place); export LC_ALL=C; \(script)"]
            try Tool.run(words, within: Self.timeout)
        }
        try cluster.machine.makeDirectory(place)
        try shell(
            """
            \(old)/pg_basebackup -D old -c fast -h \(primary.runtimeDirectory) -p 5433 -U \(role)
            : > old/postgresql.conf; echo 'local all all trust' > old/pg_hba.conf
            \(old)/pg_ctl -w -D old -l old.log -o "-h '' -k \(place)" start; \(old)/pg_ctl -w -D old stop
            \(new.bin)/initdb -D new -U \(role) -A trust --data-checksums -E UTF8 --locale=C.UTF-8; sync
            """)
        let began = Moment.current
        try shell("\(new.bin)/pg_upgrade --link -j 2 -U \(role) -b \(old) -B \(new.bin) -d old -D new")
        let seconds = (Moment.current - began).seconds
        try shell("rm -r old new; sync")
        return seconds
    }
}
