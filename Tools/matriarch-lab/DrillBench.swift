import Lab

/// How long clients can't write while the primary goes to a second site and back, beside a switchover within
/// the first site.
struct DrillBench {
    private static let timeout: Duration = .seconds(120)

    func measure(runs: Int) throws {
        printLine(
            "\nTime without an acknowledged write at either site's 5432, under pgbench (target: 3 s a leg):")
        var options = Cluster.Options()
        options.placement = .loopback
        let sites = try TwoSites { try Cluster(options) }
        let entrances = [sites.first, sites.second].map { $0.nodes[0].entrance }
        try PgBench.prepare(entrances[0], scale: 10)
        try Writer.prepare(entrances[0])
        let load = try SteadyLoad(through: entrances)
        defer { load.stop() }
        var (switchovers, legs) = (Series(), [Series(), Series()])
        for _ in 0..<runs {
            try settle(sites.first, sites)
            switchovers.add(
                try MovingBench.gap(through: entrances) {
                    _ = try sites.first.primary().demand(["switchover"], within: Self.timeout)
                    return entrances[0]
                })
            for (leg, site) in [sites.first, sites.second].enumerated() {
                try settle(site, sites)
                legs[leg].add(
                    try MovingBench.gap(through: entrances) {
                        try sites.move(from: site)
                        return entrances[1 - leg]
                    })
            }
        }
        load.stop()
        printLine("  switchover within a site: \(switchovers)")
        for (name, leg) in zip(["to the second site:      ", "back to the first:       "], legs) {
            printLine("  \(name) \(leg), \(leg.ratio(to: switchovers)) times a switchover")
        }
        for site in [sites.first, sites.second] { try site.destroy() }
    }

    private func settle(_ writing: Cluster, _ sites: TwoSites) throws {
        try writing.until(writing.bearsALoss, within: Self.timeout)
        try sites.other(than: writing).untilFollowing()
    }
}
