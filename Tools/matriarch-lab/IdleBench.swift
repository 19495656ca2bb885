import Lab

/// What a node costs while nothing happens, and what its Postgres takes beside one that nobody polls.
struct IdleBench {
    var span: Duration
    var builds: Builds

    private struct Cost {
        /// The agent, the guard and the proxy.
        var programs: [Footprint]
        /// Its Postgres' share of a core.
        var postgres: Double

        var figures: [Double] {
            let sum = Footprint.sum(programs)
            return [Double(sum.proportionalBytes), sum.cpuShare, postgres]
        }
    }

    /// The poller is quick for some seconds after each change.
    private static let settling: Duration = .seconds(10)
    private static let roles = ["primary", "standby"]

    func measure() throws {
        printLine("\nWhat one node costs, idle for \(span.forPeople) (lease 5s):")
        let plain = try PlainPostgresPair(.replicated, servers: 3)
        defer { withExtendedLifetime(plain) {} }
        // All builds run at the same time, because the speed of a shared machine changes from minute to
        // minute.
        let allPrograms: [Programs] = [try Programs.find()] + builds.released.map { $0.1 }
        let clusters: [Cluster] = try allPrograms.map { try Cluster.started($0) }
        defer { withExtendedLifetime(clusters) {} }
        let (byCluster, floor) = try costs(of: clusters, beside: plain.first.process)
        let ours: [Cost] = byCluster[0]
        var table = Table(["", "", "PSS", "CPU of a core", "CPU of its Postgres"])
        for (role, cost) in zip(Self.roles, ours) {
            for program in cost.programs { table.add([role, program.program] + cells(program) + [""]) }
            table.add([role, "together"] + cells(Footprint.sum(cost.programs)) + [percent(cost.postgres)])
        }
        for ((name, _), theirs) in zip(builds.released, byCluster.dropFirst()) {
            for (index, cost) in theirs.enumerated() {
                let (role, ratios) = (
                    Self.roles[index], zip(ours[index].figures, cost.figures).map { $0 / $1 }
                )
                table.add([role, name] + cells(Footprint.sum(cost.programs)) + [percent(cost.postgres)])
                table.add([role, "ratio to \(name)"] + ratios.map { $0.rounded(toPlaces: 2) })
            }
        }
        printLine(table.text)
        printLine("  a plain primary with two standbys: \(percent(floor ?? 0))")
    }

    /// The same cluster while it is empty, and with 500 databases of 400 files each.
    func measureManyDatabases() throws {
        let cluster = try Cluster.started(try Programs.find())
        let primary = try cluster.primary()
        func figures() throws -> [Double] {
            let costs = try costs(of: [cluster], beside: nil).byCluster[0]
            let began = Moment.current
            try primary.demand(["status"], within: .seconds(60))
            return [(Moment.current - began).seconds]
                + costs.flatMap { $0.figures.dropFirst().map { $0 * 100 } }
        }
        // Autovacuum would visit eight databases a second, with or without an agent.
        try primary.demand(["config", "set", "autovacuum_naptime=1d"], within: .seconds(60))
        let empty = try figures()
        let tables = (1...105).map { "create table t\($0) ();" }.joined()
        try Session(primary.database.to("template1"), within: .seconds(10)).run(tables)
        _ = try primary.value(of: (1...500).map { "create database d\($0)" })
        try SteadyLoad.settle(cluster.databaseEndpoints, primary: primary.database, within: .seconds(900))
        // Each `status --check` asks for a round, in which every member tries new databases for a second.
        try until("each database was tried once", within: .seconds(900)) {
            _ = try primary.command("status", "--check", within: .seconds(120))
            let tours = try primary.command("checks", "--json").output.matches(
                of: #/databases checked so far \((\d{3}) of \1\)/#)
            return tours.count == cluster.nodes.count
        }
        let files = try primary.value("select count(*) from pg_database, pg_ls_dir('base/' || oid)") ?? ""
        let names = ["status, s"] + Self.roles.flatMap { ["\($0), % of a core", "its Postgres"] }
        var table = Table(["", "empty", "500 databases, \(files) files", "ratio"])
        for (name, (few, many)) in zip(names, zip(empty, try figures())) {
            table.add([name] + [few, many, many / few].map { $0.rounded(toPlaces: 2) })
        }
        printLine("\nAn idle cluster, for \(span.forPeople):\n" + table.text)
    }

    /// - Returns: each cluster's costs in the order of `roles`, and the share of a core that `plain` took.
    private func costs(of clusters: [Cluster], beside plain: Processes.Entry?) throws -> (
        byCluster: [[Cost]], plain: Double?
    ) {
        let nodes: [ClusterNode] = try clusters.flatMap { cluster -> [ClusterNode] in
            let primary: ClusterNode = try cluster.primary()
            return [primary, cluster.others(than: primary)[0]]
        }
        pause(Self.settling)
        let parts = [ClusterNode.Part.agent, .guardian, .relay]
        let all = try nodes.flatMap { node in try parts.map { try node.process($0) } }
        let servers = try nodes.map { try $0.process(.postmaster) } + [plain].compactMap { $0 }
        let before = try servers.map(Footprint.familySeconds)
        let measured = try Footprint.measure(all, over: span)
        let postgres = try zip(servers, before).map { (try Footprint.familySeconds($0) - $1) / span.seconds }
        let costs = nodes.indices.map { index in
            Cost(
                programs: Array(measured[(index * parts.count)...].prefix(parts.count)),
                postgres: postgres[index])
        }
        let byCluster: [[Cost]] = clusters.indices.map { index in
            Array(costs[(index * Self.roles.count)...].prefix(Self.roles.count))
        }
        return (byCluster, postgres.dropFirst(nodes.count).first)
    }

    private func cells(_ cost: Footprint) -> [String] {
        ["\((Double(cost.proportionalBytes) / 1_048_576).rounded(toPlaces: 1)) MB", percent(cost.cpuShare)]
    }

    private func percent(_ share: Double) -> String { "\((share * 100).rounded(toPlaces: 2)) %" }
}
