import Lab

/// Failovers and maintenance of a large, busy database, beside Patroni. The load has the same rate for both
/// products, uses TLS, and passes through a proxy.
struct LargeBench {
    var megabytes = 10_240
    var runs = 3
    /// By `Product.key`.
    var products = ["matriarch", "patroni-safest"]

    private static let parameters = [
        "shared_buffers": "2GB", "max_connections": "600", "max_wal_size": "4GB",
    ]
    private static let (clients, database) = (500, "busy")
    /// Both products must be able to sustain this rate. The one that commits more would have more to replay.
    private static let commitsPerSecond = 350
    private static let diskMegabytes = 60
    private static let timeout = Duration.seconds(900)
    /// All clients write for so long before each fault.
    private static let warmUp = Duration.seconds(20)

    func measure() throws {
        guard Throttle.isPossible else {
            throw LabError("a throttled disk needs root, and cgroups of version 1")
        }
        printLine(
            "\n\(megabytes) MB of data, tables written at \(Self.diskMegabytes) MB/s, "
                + "\(Self.clients) clients of pgbench -N at \(Self.commitsPerSecond) commits a second:")
        let chosen = Product.all.filter { products.contains($0.key) }
        let columns = try chosen.map(measure)
        var table = Table([""] + chosen.map(\.name) + ["ratio"])
        for (index, row) in (columns.first ?? []).enumerated() {
            // A series has no median if one of its runs did not end.
            let series = columns.map { $0[index].times }.map {
                $0.contains(nil) ? nil : Series($0.compactMap(\.self))
            }
            let known = series.compactMap(\.self)
            let ratio = known.count == 2 ? known[0].ratio(to: known[1], places: 2) : "-"
            table.add([row.name] + series.map { $0?.description ?? "-" } + [ratio])
        }
        printLine(table.text)
    }

    private typealias Row = (name: String, times: [Duration?])

    private func measure(_ product: Product) throws -> [Row] {
        var settings = PatroniCluster.Settings.safest
        (settings.parameters, settings.hasTLS) = (Self.parameters, true)
        // Without it a former primary lacks WAL for good.
        settings.parameters["wal_keep_size"] = "4GB"
        let cluster: any LargeContestant =
            try product.key == "matriarch"
            ? ClusterContestant(parameters: Self.parameters) : Product.startPatroni(settings)
        let arena = try Arena(product, running: cluster)
        arena.timeout = Self.timeout
        try fill(cluster.endpoints, primary: cluster.endpoints[try arena.demandFullStrength()])
        let throttles = try cluster.dataDirectories.map {
            try Throttle.apply(to: $0, bytesPerSecond: Self.diskMegabytes << 20)
        }
        let lowering = try Throttle.lowerBackends(of: Self.database, in: cluster.dataDirectories)
        let load = try startLoad(through: try cluster.proxies())
        defer {
            // pgbench ends only with its sessions.
            for machine in 0..<cluster.machineCount { try? cluster.losePower(machine) }
            load.stop()
            for throttle in throttles + [lowering] { throttle.stop() }
        }
        var rows: [Row] = []
        func note(_ name: String, _ time: Duration?) {
            guard let index = rows.firstIndex(where: { $0.name == name }) else {
                return rows.append((name, [time]))
            }
            rows[index].times.append(time)
        }
        func suffer(_ fault: Compare.Fault, as name: String, by act: ((Int) throws -> Void)? = nil) throws {
            let primary = try arena.demandFullStrength()
            let rate = try warmUp(cluster.endpoints[primary])
            let said = act == nil ? try cluster.forecast(of: fault, primary: primary) : nil
            let run = try arena.suffer(fault, later: .zero, by: act)
            let prediction = said.map { " (predicted: \($0.forPeople))" } ?? ""
            note("\(name): no writes", run.away)
            if fault == .switchover, act == nil { note("\(name): writes return", run.writesReturn) }
            note("\(name): full strength", run.fullStrength)
            printLine(
                "  \(product.name), \(name) at \(rate) commits/s: "
                    + "no writes for \(run.away?.forPeople ?? "ever")"
                    + prediction + ", ending after \(run.writesReturn?.forPeople ?? "-")"
                    + ", full strength after \(run.fullStrength?.forPeople ?? "never"), \(run.lost) lost")
        }
        for _ in 0..<runs {
            for fault in [Compare.Fault.switchover, .postmaster, .machine] {
                try suffer(fault, as: fault.title)
            }
            try suffer(.switchover, as: "rolling restart") {
                try cluster.restartAll(primary: $0) { try arena.demandFullStrength() }
            }
        }
        return rows
    }

    /// pgbench's tables with rows of a kilobyte, of which a hundred thousand take 111 MB.
    private func fill(_ servers: [Endpoint], primary: Endpoint) throws {
        let scale = megabytes / 111 + 1
        try Session(primary, within: .seconds(10)).run(
            "create database \(Self.database)", within: Self.timeout)
        var database = primary.to(Self.database)
        // A server that waits for its disk reads nothing for seconds.
        database.parameters["tcp_user_timeout"] = "0"
        try PgBench.prepare(database, scale: scale, steps: "dt")
        let session = try Session(database, within: .seconds(10))
        try session.run(
            "alter table pgbench_accounts alter filler type char(1000), set (autovacuum_enabled = off)")
        try PgBench.prepare(database, scale: scale, steps: "gp")
        try SteadyLoad.settle(servers, primary: primary, within: Self.timeout)
    }

    private func startLoad(through entrances: [Endpoint]) throws -> SteadyLoad {
        var writable = entrances.map { $0.to(Self.database) }
        for index in writable.indices {
            writable[index].parameters = ["target_session_attrs": "read-write", "sslmode": "require"]
        }
        let options = ["-N", "-M", "prepared", "--rate", "\(Self.commitsPerSecond)"]
        return try SteadyLoad(through: writable, options, clients: Self.clients, runs: .seconds(3600))
    }

    /// - Returns: the commits of a second.
    private func warmUp(_ primary: Endpoint) throws -> Int {
        let session = try Session(primary, within: Self.timeout)
        func number(_ question: String) throws -> Int {
            Int(try session.value(question, within: Self.timeout) ?? "") ?? 0
        }
        try until("all clients are connected", within: Self.timeout) {
            pause(.milliseconds(500))
            return try number("select count(*) from pg_stat_activity where application_name = 'pgbench'")
                >= Self.clients
        }
        let next = "select pg_snapshot_xmax(pg_current_snapshot())"
        let first = try number(next)
        pause(Self.warmUp)
        return (try number(next) - first) / Int(Self.warmUp.seconds)
    }
}
