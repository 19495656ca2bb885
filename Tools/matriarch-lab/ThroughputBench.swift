import Lab
import Platform
import Synchronization

/// Compares the throughput of a whole cluster with that of Patroni behind HAProxy. Both have three members,
/// quorum commits, TLS, SCRAM and the same buffers, and the clients connect through a standby's machine.
struct ThroughputBench {
    var runs = 3
    /// Only the loads whose name contains this text are run.
    var wanted = ""

    private static let roundsPerRun = 2
    private static let length = Duration.seconds(4)
    private static let loginTime = Duration.milliseconds(25)
    private static let timeout = Duration.seconds(300)
    private static let copyMegabytes = 512
    private static let parameters = [
        "shared_buffers": "1GB", "max_connections": "400", "max_wal_size": "8GB",
    ]

    /// A route from the clients to a primary.
    private struct Route {
        let name: String
        let endpoint: Endpoint
        let proxy: Processes.Entry
        /// The Matriarch settings that are set before each measurement.
        var settings: [String] = []
    }

    private struct Load {
        let name: String
        /// Returns the work per second, and the total work. The unit is a transaction or a megabyte.
        let run: (Endpoint) throws -> (rate: Double, work: Double)
    }

    func measure() throws {
        printLine("\nThroughput beside Patroni with HAProxy, through a standby's machine, in turn:")
        let ours = try ClusterContestant(parameters: Self.parameters).cluster
        try ours.until(ours.bearsALoss, within: Self.timeout)
        let standby = ours.others(than: try ours.primary())[0]
        let (patroni, baseline) = try startPatroni()
        let routes =
            try [baseline]
            + [("passthrough", "close"), ("terminate", "close"), ("terminate", "keep")].map { tls, sessions in
                Route(
                    name: sessions == "keep" ? sessions : tls, endpoint: standby.entrance,
                    proxy: try standby.process(.relay),
                    settings: ["proxy_tls=\(tls)", "proxy_sessions=\(sessions)"])
            }
        let loads = Self.loads.filter { wanted.isEmpty || $0.name.contains(wanted) }
        for route in routes.prefix(2) { try fill(route.endpoint) }
        var table = Table(
            ["", "Patroni", "CPU"] + routes.dropFirst().flatMap { ["\($0.name) : Patroni", "CPU"] })
        for load in loads { table.add(try row(load, routes, ours)) }
        printLine(table.text)
        printLine("  CPU is the proxy's processor time for one transaction, or for one MB of the COPY.")
        try withExtendedLifetime(patroni) { try ours.destroy() }
    }

    private func startPatroni() throws -> (PatroniCluster, Route) {
        // The default timers cost Patroni the least processor time.
        var settings = PatroniCluster.Settings()
        (settings.synchronousMode, settings.isStrict) = ("quorum", true)
        (settings.parameters, settings.hasTLS) = (Self.parameters, true)
        let patroni = try Product.startPatroni(settings)
        let primary = try patroni.untilWhole()
        try until("both standbys count", within: Self.timeout) { patroni.isReady(primary: primary) }
        let (endpoint, process) = try patroni.startHAProxy(on: (primary + 1) % patroni.members.count)
        return (patroni, Route(name: "Patroni", endpoint: endpoint, proxy: process))
    }

    private func fill(_ endpoint: Endpoint) throws {
        try PgBench.prepare(endpoint, scale: 10)
        let session = try Session(endpoint, within: .seconds(10))
        let rows = "generate_series(1, \(Self.copyMegabytes * 1024))"
        for statement in [
            "create unlogged table big as select repeat('x', 1020) as text from \(rows)", "vacuum freeze big",
            "checkpoint",
        ] { try session.run(statement, within: Self.timeout) }
    }

    private static var loads: [Load] {
        let reads = ["-S", "-M", "prepared"]
        let copy = Load(name: "COPY, in MB") { endpoint in
            let start = Moment.current
            try endpoint.copyOut("big", within: timeout)
            return (Double(copyMegabytes) / (Moment.current - start).seconds, Double(copyMegabytes))
        }
        // The proxy gives its workers new clients in turn, so one of two clients shares the worker of the
        // COPY.
        let pair = pgbench(reads, clients: 2)
        let beside = Load(name: pair.name + " beside a COPY") { endpoint in
            let failure = Mutex<(any Error)?>(nil)
            let copying = try Routine("copy", state: ()) { _ in
                do { try endpoint.copyOut("big", within: timeout) } catch { failure.withLock { $0 = error } }
            }
            let result = Result { try pair.run(endpoint) }
            copying.stop()
            if let error = failure.withLock({ $0 }) { throw error }
            return try result.get()
        }
        return [
            pgbench(reads, clients: 16), pgbench(["-N"], clients: 32), pgbench(["-N"], clients: 300),
            pgbench(["-S", "-C"], clients: 8), copy, beside,
        ]
    }

    private static func pgbench(_ options: [String], clients: Int) -> Load {
        Load(name: "\(options.joined(separator: " ")) -c \(clients)") { endpoint in
            var endpoint = endpoint
            endpoint.parameters["sslmode"] = "require"
            // The logins count towards pgbench's time limit, but not towards its rate. The clients use
            // OpenSSL's built-in defaults, because the cost of a login depends on the key exchange group that
            // they prefer.
            let result = try PgBench.run(
                endpoint, options, clients: clients, for: length + loginTime * clients,
                environment: ["OPENSSL_CONF": "/dev/null"])
            return (result.perSecond, result.transactions)
        }
    }

    /// Measures one load on all routes. A ratio compares figures of the same round.
    private func row(_ load: Load, _ routes: [Route], _ ours: Cluster) throws -> [String] {
        var rates: [[Double]] = routes.map { _ in [] }
        var costs = rates
        for round in 0..<runs * Self.roundsPerRun {
            for place in routes.indices.map({ ($0 + round) % routes.count }) {
                let route = routes[place]
                if !route.settings.isEmpty {
                    try ours.nodes[0].demand(["config", "set"] + route.settings, within: Self.timeout)
                }
                // The next heartbeat brings the settings to the proxies, and the last load's backends exit.
                pause(.seconds(1))
                let before = try Footprint.processorSeconds(route.proxy)
                let (rate, work) = try load.run(route.endpoint)
                rates[place].append(rate)
                costs[place].append((try Footprint.processorSeconds(route.proxy) - before) / work * 1e6)
            }
        }
        let figures =
            ["\(rates[0].median.rounded(toPlaces: 0))/s"]
            + rates.dropFirst().map { zip($0, rates[0]).map(/).spread }
        return [load.name] + zip(figures, costs).flatMap { [$0, "\($1.median.rounded(toPlaces: 1)) µs"] }
    }
}
