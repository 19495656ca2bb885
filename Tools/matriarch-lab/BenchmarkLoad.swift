import Lab

/// What else a cluster does while it is measured, in the order of running.
enum BenchmarkLoad: String, CaseIterable {
    case idle, pgbench

    var title: String { self == .idle ? "idle" : "under load" }

    /// Runs `body` under this load.
    func during<Result>(through endpoints: [Endpoint], servers: [Endpoint], _ body: () throws -> Result)
        throws
        -> Result
    {
        let load = self == .idle ? nil : try SteadyLoad.benchmark(through: endpoints, servers: servers)
        defer { load?.stop() }
        return try body()
    }
}

/// The load of the benchmarks and of the comparison.
extension SteadyLoad {
    private static let (scale, rate) = (50, 600)

    static var benchmarkText: String { "pgbench at scale \(scale) with \(rate) transactions a second" }

    /// Makes the tables and starts the load.
    ///
    /// - Parameter servers: the members' own Postgres, of which one is the primary.
    static func benchmark(through endpoints: [Endpoint], servers: [Endpoint]) throws -> SteadyLoad {
        let timeout = Duration.seconds(300)
        let primary = servers[try servers.onlyPrimary(within: timeout)]
        try PgBench.prepare(primary, scale: scale)
        try settle(servers, primary: primary, within: timeout)
        return try SteadyLoad(through: endpoints, perSecond: rate, clients: 8)
    }

    /// No fault is to meet a bulk load's WAL: all members replay it and write their buffers.
    static func settle(_ servers: [Endpoint], primary: Endpoint, within timeout: Duration) throws {
        let session = try Session(primary, within: .seconds(10))
        try session.run("checkpoint", within: timeout)
        let end = try session.value("select pg_current_wal_lsn()") ?? ""
        for server in servers where server != primary {
            let standby = try Session(server, within: .seconds(10))
            try until("\(server.node) has replayed the tables", within: timeout) {
                try standby.value("select pg_last_wal_replay_lsn() >= '\(end)'") == "t"
            }
            try standby.run("checkpoint", within: timeout)
        }
    }
}
