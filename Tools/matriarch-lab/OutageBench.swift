import Lab

/// The write downtime of a switchover, a crash and a boot of all machines, beside plain Postgres by hand.
struct OutageBench {
    var runs: Int
    var builds: Builds
    var loads: [BenchmarkLoad]

    private static let timeout: Duration = .seconds(120)
    /// Clients write for so long before each run.
    private static let prelude: Duration = .seconds(3)
    /// Clients are back by then, so what follows does not lengthen their downtime.
    private static let aftermath: Duration = .seconds(2)

    /// By hand that is a checkpoint, a fast shutdown and `pg_promote()`.
    func measureSwitchovers() throws {
        try compare("Switchover") { primary in
            try primary.demand(["switchover"], within: Self.timeout)
        } byHand: { old, new in
            try Session(old.endpoint, within: .seconds(5)).run("checkpoint", within: Self.timeout)
            try old.stop(toFollow: new)
            try new.promote()
        }
    }

    /// By hand that is `pg_promote()` right after the kill.
    func measureCrashes() throws {
        try compare("Postmaster killed") { primary in
            try primary.kill(.postmaster)
            pause(Self.aftermath)
        } byHand: { old, new in
            try old.kill()
            try new.promote()
            pause(Self.aftermath)
            try Session(new.endpoint, within: .seconds(5)).run("checkpoint", within: Self.timeout)
            try old.rewind(to: new)
        }
    }

    /// - Parameter byHand: leaves the old primary stopped, and ready to follow the new one.
    private func compare(
        _ title: String, inflict: (ClusterNode) throws -> Void,
        byHand: (_ old: PlainPostgres, _ new: PlainPostgres) throws -> Void
    ) throws {
        printLine("\n\(title): write downtime on port 5432; the load is \(SteadyLoad.benchmarkText):")
        let floor = ("by hand, without a synchronous standby", try measure(byHand: byHand))
        try builds.compare(loads.map(\.title), floor: floor) { programs in
            let cluster = try Cluster.started(programs)
            let found = try downtimes(cluster.entrances, servers: cluster.databaseEndpoints) {
                try inflict(try cluster.primary())
            } repair: {
                try cluster.until(cluster.bearsALoss, within: Self.timeout)
            }
            try cluster.destroy()
            return found
        }
    }

    private func measure(byHand: (PlainPostgres, PlainPostgres) throws -> Void) throws -> [Series] {
        let pair = try PlainPostgresPair(.replicated)
        defer { withExtendedLifetime(pair) {} }
        var (old, new) = (pair.first, pair.second)
        return try downtimes([old.endpoint, new.endpoint], servers: [old.endpoint, new.endpoint]) {
            try byHand(old, new)
        } repair: {
            try old.start()
            try new.untilFollowed(within: Self.timeout)
            swap(&old, &new)
        }
    }

    private func downtimes(
        _ endpoints: [Endpoint], servers: [Endpoint], inflict: () throws -> Void, repair: () throws -> Void
    ) throws -> [Series] {
        func run() throws -> Duration {
            let writer = Writer(through: endpoints, staysAtStandbys: endpoints == servers)
            try writer.start()
            defer { writer.stop() }
            pause(Self.prelude)
            let start = Moment.current
            try inflict()
            try repair()
            return writer.longestGap(since: start).length
        }
        return try loads.map { load in
            try load.during(through: endpoints, servers: servers) {
                Series(try (0..<runs).map { _ in try run() })
            }
        }
    }

    func measureBoots() throws {
        printLine(
            "\nAll machines boot together: from the agents' start to the first write on port 5432 (lease 5s):"
        )
        let recovery = try recoverByHand()
        let ours = try builds.compare(["idle"], floor: ("crash recovery of one Postgres", [recovery])) {
            programs in
            let cluster = try Cluster.started(programs)
            let series = Series(try (0..<runs).map { _ in try boot(cluster) })
            try cluster.destroy()
            return [series]
        }
        printLine("  beyond crash recovery: \((ours[0].median - recovery.median).forPeople)")
    }

    private func recoverByHand() throws -> Series {
        let plain = try PlainPostgresPair(.replicated)
        return Series(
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
    }

    private func boot(_ cluster: Cluster) throws -> Duration {
        try cluster.until(cluster.bearsALoss, within: Self.timeout)
        let writer = Writer(through: cluster.entrances)
        try writer.start()
        defer { writer.stop() }
        pause(Self.prelude)
        try cluster.nodes.losePower()
        // The clients give up what they had sent, so that no timeout of theirs is measured.
        for node in cluster.nodes { try node.heal() }
        pause(Self.prelude)
        let start = Moment.current
        try cluster.start()
        func first() -> Moment? { writer.acknowledged.map(\.at).filter { $0 > start }.min() }
        try cluster.until("writes come back", within: Self.timeout) { first() != nil }
        return (first() ?? .current) - start
    }
}
