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
        let (ours, floor) = try costs(try Programs.find(), beside: plain.first.process)
        var table = Table(["", "", "PSS", "CPU of a core", "CPU of its Postgres"])
        for (role, cost) in zip(Self.roles, ours) {
            for program in cost.programs { table.add([role, program.program] + cells(program) + [""]) }
            table.add([role, "together"] + cells(Footprint.sum(cost.programs)) + [percent(cost.postgres)])
        }
        for (name, programs) in builds.released {
            for (index, cost) in try costs(programs, beside: nil).roles.enumerated() {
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

    /// - Returns: the costs in the order of `roles`, and the share of a core that `plain` took meanwhile.
    private func costs(_ programs: Programs, beside plain: Processes.Entry?) throws -> (
        roles: [Cost], plain: Double?
    ) {
        let cluster = try Cluster.started(programs)
        let primary = try cluster.primary()
        let nodes = [primary, cluster.others(than: primary)[0]]
        pause(Self.settling)
        let parts = [ClusterNode.Part.agent, .guardian, .relay]
        let all = try nodes.flatMap { node in try parts.map { try node.process($0) } }
        let servers = try nodes.map { try $0.process(.postmaster) } + [plain].compactMap { $0 }
        let before = try servers.map(Footprint.familySeconds)
        let measured = try Footprint.measure(all, over: span)
        let postgres = try zip(servers, before).map { (try Footprint.familySeconds($0) - $1) / span.seconds }
        try cluster.destroy()
        let costs = nodes.indices.map { index in
            Cost(
                programs: Array(measured[(index * parts.count)...].prefix(parts.count)),
                postgres: postgres[index])
        }
        return (costs, postgres.dropFirst(nodes.count).first)
    }

    private func cells(_ cost: Footprint) -> [String] {
        ["\((Double(cost.proportionalBytes) / 1_048_576).rounded(toPlaces: 1)) MB", percent(cost.cpuShare)]
    }

    private func percent(_ share: Double) -> String { "\((share * 100).rounded(toPlaces: 2)) %" }
}
