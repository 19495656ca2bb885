import Lab

/// How long a primary that lost its power under load needs to be a standby again, beside the same by hand.
struct RejoinBench {
    var runs: Int

    private static let patience: Duration = .seconds(300)
    /// The load runs for so long before the loss, and for so long on the new primary before the return.
    private static let (prelude, absence) = (Duration.seconds(8), Duration.seconds(3))
    /// The old primary writes alone for so long, so that it must be rewound.
    private static let alone: Duration = .milliseconds(200)

    func measure() throws {
        say("\nFrom the return of a lost primary until it streams, under \(SteadyLoad.benchmarkText):")
        let byHand = try measureByHand()
        say("  by hand (pg_rewind with its crash recovery, then the start): \(byHand)")
        let herd = try Herd(Herd.Options(settings: ["lease_duration": "2s"]))
        guard herd.network != nil else {
            say("  Matriarch needs root: replication is cut, and nothing else")
            return try herd.destroy()
        }
        try herd.start()
        try herd.until(herd.bearsALoss, within: Self.patience)
        let load = try SteadyLoad.benchmark(through: herd.entrances, servers: herd.databaseDoors)
        defer { load.stop() }
        let usual = Series(try (0..<runs).map { _ in try measure(herd) })
        say("  Matriarch: \(usual), \(usual.ratio(to: byHand, places: 2)) of that (target 0.5)")
        let segments = try herd.nodes.map { try WALFiles(in: $0.dataDirectory).segments.count }.max() ?? 0
        let ample = Series(try (0..<runs).map { _ in try measure(herd, segments: segments * 10) })
        say(
            "  with \(segments * 10) segments in pg_wal instead of \(segments): \(ample), "
                + "\(ample.ratio(to: usual, places: 2)) times as long")
    }

    private func measure(_ herd: Herd, segments: Int = 0) throws -> Duration {
        try herd.until(herd.bearsALoss, within: Self.patience)
        for node in herd.nodes { try WALFiles(in: node.dataDirectory).grow(to: segments) }
        pause(Self.prelude)
        let old = try herd.primary()
        try old.cut(.replication)
        // pgbench's clients wait for their commits by now.
        let session = try Session(old.database, within: .seconds(5))
        try session.run(
            "set synchronous_commit = local; update pgbench_accounts set filler = '' where aid = 1")
        pause(Self.alone)
        try old.losePower()
        try herd.until(.primary(isNot: old.name), seenBy: herd.others(than: old), within: Self.patience)
        pause(Self.absence)
        let before = old.log().utf8.count
        try old.heal()
        let start = Moment.current
        try old.start()
        try herd.until(.replica(old.name), seenBy: [old], within: Self.patience)
        let took = Moment.current - start
        let told = String(decoding: old.log().utf8.dropFirst(before), as: UTF8.self)
        guard told.contains("rewound to"), !told.contains("cloned from") else {
            throw LabError("\(old.name) was not rewound:\n\(old.logTail(40))")
        }
        return took
    }

    private func measureByHand() throws -> Series {
        let pair = try PlainPostgresPair(.replicated)
        let doors = [pair.first.door, pair.second.door]
        let load = try SteadyLoad.benchmark(through: doors, servers: doors)
        defer { load.stop() }
        var (old, new) = (pair.first, pair.second)
        var series = Series()
        for _ in 0..<runs {
            pause(Self.prelude)
            try new.promote()
            pause(Self.alone)
            try old.kill()
            try Session(new.door, within: .seconds(5)).run("checkpoint", within: Self.patience)
            pause(Self.absence)
            let start = Moment.current
            try old.rewind(to: new)
            try old.start()
            try new.untilFollowed(within: Self.patience)
            series.add(.current - start)
            swap(&old, &new)
        }
        withExtendedLifetime(pair) {}
        return series
    }
}
