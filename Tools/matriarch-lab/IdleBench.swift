import Lab

/// What a node costs while nothing happens, and what its Postgres takes beside one that nobody polls.
struct IdleBench {
    var span: Duration

    /// The poller is quick for some seconds after each change.
    private static let settling: Duration = .seconds(10)

    func measure() throws {
        printLine("\nWhat one node costs, idle for \(span.forPeople) (lease 5s):")
        let cluster = try Cluster(Cluster.Options())
        let plain = try PlainPostgresPair(.replicated, servers: 3)
        try cluster.start()
        let primary = try cluster.until(cluster.bearsALoss, within: .seconds(90)).primary
        pause(Self.settling)
        let parts = [ClusterNode.Part.agent, .guardian, .relay]
        let all = try cluster.nodes.flatMap { node in try parts.map { try node.process($0) } }
        let servers =
            try cluster.nodes.map { try $0.process(.postmaster) } + [plain.first.process].compactMap { $0 }
        let before = try servers.map(Footprint.familySeconds)
        let measured = try Footprint.measure(all, over: span)
        let postgres = try zip(servers, before).map {
            percent((try Footprint.familySeconds($0) - $1) / span.seconds)
        }
        for (index, node) in cluster.nodes.enumerated() {
            let costs = Array(measured[(index * parts.count)...].prefix(parts.count))
            var table = Table([node.name == primary ? "primary" : "standby", "PSS", "CPU of a core"])
            for cost in costs + [Footprint.sum(costs)] {
                let megabytes = (Double(cost.proportionalBytes) / 1_048_576).rounded(toPlaces: 1)
                table.add([cost.program, "\(megabytes) MB", percent(cost.cpuShare)])
            }
            table.add(["its Postgres", "", postgres[index]])
            printLine(table.text)
        }
        printLine("  a plain primary with two standbys: \(postgres.last ?? "")")
        withExtendedLifetime(plain) {}
        try cluster.destroy()
    }

    private func percent(_ share: Double) -> String { "\((share * 100).rounded(toPlaces: 2)) %" }
}
