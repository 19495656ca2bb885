import Lab

/// How long clients can't write while a standby cluster takes over from Patroni.
struct PromotionBench {
    private static let timeout: Duration = .seconds(120)

    func measure(runs: Int) throws {
        guard MovingBench.isPossible else { return printLine(MovingBench.leftOut) }
        printLine("\nTime without an acknowledged write, under pgbench (target: 3 s):")
        var (switchovers, promotions) = (Series(), Series())
        for _ in 0..<runs {
            let (switchover, promotion) = try run()
            switchovers.add(switchover)
            promotions.add(promotion)
        }
        printLine("  patronictl switchover:           \(switchovers)")
        printLine(
            "  pg_ctl stop and cluster promote: \(promotions), \(promotions.ratio(to: switchovers)) times")
    }

    private func run() throws -> (switchover: Duration, promotion: Duration) {
        let cluster = try Cluster(Cluster.Options(spares: 3))
        let patroni = try PatroniCluster(.synchronous, on: BareMachines(of: cluster, spares: true)).start()
        var primary = try patroni.untilWhole()
        try patroni.untilSynchronous(primary)
        try PgBench.prepare(patroni.endpoints[primary], scale: 1)
        try Writer.prepare(patroni.endpoints[primary])
        try cluster.follow(patroni)
        try cluster.start()
        try cluster.untilFollowing()
        let endpoints = patroni.endpoints + [cluster.nodes[0].entrance]
        let load = try SteadyLoad(through: endpoints)
        defer { load.stop() }
        let switchover = try MovingBench.gap(through: endpoints) {
            try patroni.switchOver(from: primary)
            primary = try patroni.untilWhole()
            return patroni.endpoints[primary]
        }
        let leader = try cluster.untilFollowing()
        try patroni.control(["pause", "--wait"])
        let promotion = try MovingBench.gap(through: endpoints) {
            let machine = patroni.members[primary]
            try Session(machine.endpoint, within: Self.timeout).run("checkpoint", within: Self.timeout)
            try machine.run(machine.postgresBin + "/pg_ctl", "stop", "-D", "data")
            try leader.demand(["cluster", "promote"], within: Self.timeout)
            return leader.entrance
        }
        load.stop()
        try cluster.destroy()
        return (switchover, promotion)
    }
}
