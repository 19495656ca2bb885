import Lab

/// Measures what one client's cancel requests and TLS handshakes cost the other clients, through a standby's
/// port 5432 and through the primary's port 5433. All clients use TLS.
struct NeighbourBench {
    let runs: Int
    private static let timeout = Duration.seconds(120)
    private static let roundsPerRun = 2
    private static let readingTime = Duration.milliseconds(1500)
    /// pgbench's tables at this scale give a dump of 96 MB.
    private static let scale = 10

    /// The figures of one port beside one disturbance, with an entry for each round.
    private struct Figures {
        var median = Series()
        var slowest = Series()
        var dump = Series()
        /// The disturbances per second that were achieved.
        var rates: [Double] = []
        var endedSessions = 0
    }

    /// A port, its clients, and their figures. The key nil stands for no disturbance.
    private struct Port {
        let endpoint: Endpoint
        let clients: Neighbours
        var figures: [Disturbance?: Figures] = [:]

        subscript(disturbance: Disturbance?) -> Figures {
            get { figures[disturbance] ?? Figures() }
            set { figures[disturbance] = newValue }
        }
    }

    func measure() throws {
        printLine("\nOther clients beside cancels and TLS handshakes, through 5432 and 5433 in turn:")
        let cluster = try Cluster(Cluster.Options())
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        let primary = try cluster.primary()
        try PgBench.prepare(primary.database, scale: Self.scale)
        try Disturbance.prepare(primary.database)
        try SteadyLoad.settle(cluster.databaseEndpoints, primary: primary.database, within: Self.timeout)
        var ports = try [cluster.others(than: primary)[0].entrance, primary.database].map {
            Port(endpoint: $0, clients: try Neighbours(at: $0, accounts: Self.scale * 100_000))
        }
        let disturbances: [Disturbance?] = [nil] + Disturbance.allCases
        for round in 0..<runs * Self.roundsPerRun {
            // The order rotates, so that no port and no disturbance is always first.
            for step in disturbances.indices {
                for place in ports.indices.map({ ($0 + round) % ports.count }) {
                    let disturbance = disturbances[(step + round) % disturbances.count]
                    try measure(&ports[place], beside: disturbance, in: cluster)
                }
            }
        }
        if try cluster.primary().name != primary.name { throw LabError("the primary has moved") }
        printLine(figures(of: ports, beside: disturbances).text)
        printLine("\nThe cost of each disturbance (disturbed : undisturbed):")
        printLine(costs(proxied: ports[0], direct: ports[1]).text)
        try cluster.destroy()
    }

    private func measure(_ port: inout Port, beside disturbance: Disturbance?, in cluster: Cluster) throws {
        let (endpoint, clients) = (port.endpoint, port.clients)
        var figures = port[disturbance]
        func work() throws {
            let latencies = try clients.read(for: Self.readingTime).sorted()
            if latencies.isEmpty { throw LabError("no read was answered through port \(endpoint.port)") }
            figures.median.add(latencies[latencies.count / 2])
            figures.slowest.add(latencies[latencies.count * 99 / 100])
            figures.dump.add(try clients.dump())
        }
        if let disturbance {
            let rate = try disturbance.inflict(on: endpoint, in: cluster, during: work)
            figures.rates.append(rate)
        } else {
            try work()
        }
        figures.endedSessions += try clients.takeEndedCount()
        port[disturbance] = figures
    }

    private func figures(of ports: [Port], beside disturbances: [Disturbance?]) -> Table {
        func milliseconds(_ series: Series) -> String {
            "\((series.median.seconds * 1000).rounded(toPlaces: 3)) ms"
        }
        var table = Table([
            "beside", "port", "achieved", "read, median", "read, 99th percentile", "pg_dump",
            "other sessions ended",
        ])
        for disturbance in disturbances {
            for port in ports {
                let figures = port[disturbance]
                table.add([
                    disturbance?.title ?? "no disturbance", "\(port.endpoint.port)",
                    figures.rates.isEmpty ? "-" : "\(figures.rates.median.rounded(toPlaces: 1))/s",
                    milliseconds(figures.median), milliseconds(figures.slowest),
                    figures.dump.median.forPeople, "\(figures.endedSessions)",
                ])
            }
        }
        return table
    }

    /// Every ratio is taken within a round, because the machine's speed varies between the rounds.
    private func costs(proxied: Port, direct: Port) -> Table {
        let quantities: [(String, KeyPath<Figures, Series>)] = [
            ("read, median", \.median), ("read, 99th percentile", \.slowest), ("pg_dump", \.dump),
        ]
        var table = Table(["beside", "", "through 5432", "through 5433", "5432 : 5433"])
        for disturbance in Disturbance.allCases {
            for (name, series) in quantities {
                let costs = [proxied, direct].map {
                    $0[disturbance][keyPath: series].ratios(to: $0[nil][keyPath: series])
                }
                let ratios = zip(costs[0], costs[1]).map(/)
                table.add([disturbance.title, name, costs[0].spread, costs[1].spread, ratios.spread])
            }
        }
        return table
    }
}
