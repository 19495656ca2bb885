import Lab

/// The time without writes in a switchover and after a boot of all machines, beside plain Postgres by hand.
struct OutageBench {
    var runs: Int

    private static let timeout: Duration = .seconds(120)
    /// Clients write for so long before each run.
    private static let prelude: Duration = .seconds(3)

    func measureSwitchovers() throws {
        printLine(
            "\nSwitchover: time without writes on port 5432, idle and under \(SteadyLoad.benchmarkText):")
        var table = Table(["", "Matriarch", "by hand, without a synchronous standby", "ratio"])
        let (ours, plain) = (try switchOverCluster(), try switchOverByHand())
        for (index, name) in ["idle", "under load"].enumerated() {
            table.add([name, "\(ours[index])", "\(plain[index])", ours[index].ratio(to: plain[index])])
        }
        printLine(table.text)
    }

    private func switchOverCluster() throws -> [Series] {
        let cluster = try startCluster()
        return try idleAndLoaded(cluster.entrances, servers: cluster.databaseEndpoints) {
            try cluster.primary().demand(["switchover"], within: Self.timeout)
            try cluster.until(cluster.bearsALoss, within: Self.timeout)
        }
    }

    /// A checkpoint, a fast shutdown and `pg_promote()`.
    private func switchOverByHand() throws -> [Series] {
        let pair = try PlainPostgresPair(.replicated)
        defer { withExtendedLifetime(pair) {} }
        var (old, new) = (pair.first, pair.second)
        return try idleAndLoaded([old.endpoint, new.endpoint], servers: [old.endpoint, new.endpoint]) {
            try Session(old.endpoint, within: .seconds(5)).run("checkpoint", within: Self.timeout)
            try old.stop(toFollow: new)
            try new.promote()
            try old.start()
            try new.untilFollowed(within: Self.timeout)
            swap(&old, &new)
        }
    }

    private func idleAndLoaded(_ endpoints: [Endpoint], servers: [Endpoint], switchOver: () throws -> Void)
        throws
        -> [Series]
    {
        func series() throws -> Series {
            Series(
                try (0..<runs).map { _ in
                    let writer = Writer(through: endpoints, staysAtStandbys: endpoints == servers)
                    try writer.start()
                    defer { writer.stop() }
                    pause(Self.prelude)
                    let start = Moment.current
                    try switchOver()
                    return writer.longestGap(since: start).length
                })
        }
        let idle = try series()
        let load = try SteadyLoad.benchmark(through: endpoints, servers: servers)
        defer { load.stop() }
        return [idle, try series()]
    }

    func measureBoots() throws {
        printLine(
            "\nAll machines boot together: from the agents' start to the first write on port 5432 (lease 5s):"
        )
        let cluster = try startCluster()
        let ours = Series(try (0..<runs).map { _ in try boot(cluster) })
        try cluster.destroy()
        let plain = try PlainPostgresPair(.replicated)
        let recovery = Series(
            try (0..<runs).map { _ in
                let writer = Writer(through: [plain.first.endpoint])
                try writer.start()
                pause(Self.prelude)
                writer.stop()
                try plain.first.kill()
                let start = Moment.current
                try plain.first.start()
                return .current - start
            })
        printLine("  Matriarch: \(ours)\n  crash recovery of one plain Postgres: \(recovery)")
        printLine("  beyond crash recovery: \((ours.median - recovery.median).forPeople) (target 1.5 s)")
    }

    private func boot(_ cluster: Cluster) throws -> Duration {
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        let writer = Writer(through: cluster.entrances)
        try writer.start()
        defer { writer.stop() }
        pause(Self.prelude)
        for node in cluster.nodes { try node.losePower() }
        // The clients give up what they had sent, so that no timeout of theirs is measured.
        for node in cluster.nodes { try node.heal() }
        pause(Self.prelude)
        let start = Moment.current
        try cluster.start()
        func first() -> Moment? { writer.acknowledged.map(\.at).filter { $0 > start }.min() }
        try cluster.until("writes come back", within: Self.timeout) { first() != nil }
        return (first() ?? .current) - start
    }

    private func startCluster() throws -> Cluster {
        let cluster = try Cluster(Cluster.Options())
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        try Writer.prepare(try cluster.primary().entrance)
        return cluster
    }
}
