import Lab

/// How long a primary that lost its power under load needs to be a standby again, beside the same by hand.
struct RejoinBench {
    var runs: Int

    private static let timeout: Duration = .seconds(300)
    /// The load runs for so long before the loss, and for so long on the new primary before the return.
    private static let (prelude, absence) = (Duration.seconds(8), Duration.seconds(3))
    /// The old primary writes alone for so long, so that it must be rewound.
    private static let alone: Duration = .milliseconds(200)

    func measure() throws {
        printLine("\nFrom the return of a lost primary until it streams, under \(SteadyLoad.benchmarkText):")
        let byHand = try measureByHand()
        printLine("  by hand (pg_rewind with its crash recovery, then the start): \(byHand)")
        let cluster = try Cluster(Cluster.Options(settings: ["lease_duration": "2s"]))
        guard cluster.network != nil else {
            printLine("  Matriarch needs root: replication is cut, and nothing else")
            return try cluster.destroy()
        }
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        let load = try SteadyLoad.benchmark(through: cluster.entrances, servers: cluster.databaseEndpoints)
        defer { load.stop() }
        let usual = Series(try (0..<runs).map { _ in try measure(cluster) })
        printLine("  Matriarch: \(usual), \(usual.ratio(to: byHand, places: 2)) of that (target 0.5)")
        let segments = try cluster.nodes.map { try WALFiles(in: $0.dataDirectory).segments.count }.max() ?? 0
        let ample = Series(try (0..<runs).map { _ in try measure(cluster, segments: segments * 10) })
        printLine(
            "  with \(segments * 10) segments in pg_wal instead of \(segments): \(ample), "
                + "\(ample.ratio(to: usual, places: 2)) times as long")
    }

    private func measure(_ cluster: Cluster, segments: Int = 0) throws -> Duration {
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        for node in cluster.nodes { try WALFiles(in: node.dataDirectory).grow(to: segments) }
        pause(Self.prelude)
        let old = try cluster.primary()
        try old.cut(.replication)
        // pgbench's clients wait for their commits by now.
        let session = try Session(old.database, within: .seconds(5))
        try session.run(
            "set synchronous_commit = local; update pgbench_accounts set filler = '' where aid = 1")
        pause(Self.alone)
        try old.losePower()
        try cluster.until(.primary(isNot: old.name), seenBy: cluster.others(than: old), within: Self.timeout)
        pause(Self.absence)
        let before = old.log().utf8.count
        try old.heal()
        let start = Moment.current
        try old.start()
        try cluster.until(.replica(old.name), seenBy: [old], within: Self.timeout)
        let took = Moment.current - start
        let told = String(decoding: old.log().utf8.dropFirst(before), as: UTF8.self)
        guard told.contains("rewound to"), !told.contains("cloned from") else {
            throw LabError("\(old.name) was not rewound:\n\(old.logTail(40))")
        }
        return took
    }

    private func measureByHand() throws -> Series {
        let pair = try PlainPostgresPair(.replicated)
        let endpoints = [pair.first.endpoint, pair.second.endpoint]
        let load = try SteadyLoad.benchmark(through: endpoints, servers: endpoints)
        defer { load.stop() }
        var (old, new) = (pair.first, pair.second)
        var series = Series()
        for _ in 0..<runs {
            pause(Self.prelude)
            try new.promote()
            pause(Self.alone)
            try old.kill()
            try Session(new.endpoint, within: .seconds(5)).run("checkpoint", within: Self.timeout)
            pause(Self.absence)
            let start = Moment.current
            try old.rewind(to: new)
            try old.start()
            try new.untilFollowed(within: Self.timeout)
            series.add(.current - start)
            swap(&old, &new)
        }
        withExtendedLifetime(pair) {}
        return series
    }
}
