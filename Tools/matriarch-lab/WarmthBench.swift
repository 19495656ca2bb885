import Lab

/// The rate of reads in the first minute after a switchover to a standby whose caches hold none of the data.
struct WarmthBench {
    /// 750 MB, beside shared buffers of 128 MB.
    private static let scale = 50
    private static let timeout = Duration.seconds(300)
    /// Reads 10 000 pages that lie all over the table and fit into the shared buffers.
    private static let reads = """
        \\set aid permute(random(0, 9999), 81000) * 61 + 1
        select abalance from pgbench_accounts where aid = :aid;
        """
    /// Each stretch begins where the one before ends, at so many seconds after the switchover.
    private static let ends = [1, 2, 5, 10, 30, 60]

    func measure() throws {
        printLine(
            "\nReads a second after a switchover to a cold standby; scale \(Self.scale), 8 clients:"
        )
        let cluster = try Cluster.started(try Programs.find())
        let old = try cluster.primary()
        let target = cluster.others(than: old)[0]
        try SteadyLoad.benchmark(through: cluster.entrances, servers: cluster.databaseEndpoints).stop()
        let script = cluster.directory + "/reads.sql"
        try Machine().write(Self.reads, to: script)
        func rate(for seconds: Int) throws -> Double {
            // The seed makes each run choose the same pages.
            let options = ["-M", "prepared", "-f", script, "--random-seed=1"]
            return try PgBench.run(target.entrance, options, clients: 8, for: .seconds(seconds)).perSecond
        }
        try target.demand(["restart", target.name], within: Self.timeout)
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        _ = try rate(for: 5)
        let before = try rate(for: 10)
        try dropFromPageCache(target.dataDirectory + "/base")
        try old.demand(["switchover", "--to", target.name], within: Self.timeout)
        var table = Table(["seconds", "reads a second", "ratio to before"])
        table.add(["before", before.rounded(toPlaces: 0), ""])
        for (start, end) in zip([0] + Self.ends, Self.ends) {
            let after = try rate(for: end - start)
            table.add([
                "\(start) to \(end)", after.rounded(toPlaces: 0), (after / before).rounded(toPlaces: 2),
            ])
        }
        printLine(table.text)
        try cluster.destroy()
    }

    /// Only clean pages can be dropped.
    private func dropFromPageCache(_ directory: String) throws {
        try Tool.run(["sync", "--file-system", directory], within: Self.timeout)
        let drop = ["dd", "if={}", "iflag=nocache", "count=0", "status=none"]
        try Tool.run(
            ["find", directory, "-type", "f", "-size", "+1M", "-exec"] + drop + [";"], within: Self.timeout)
    }
}
