internal import Lab

/// pgbench for hours, with a failover each minute: nothing may grow.
///
/// Its faults end no agent, guard or proxy, so that what they leak adds up.
public struct Soak {
    private static let round: Duration = .seconds(60)
    private static let roundsBetweenReadings = 20

    /// Each takes the role from the primary. They take turns.
    private static let faults: [(name: String, inflict: @Sendable (ClusterNode) throws -> Void)] = [
        ("is cut off", { try $0.cut(.everything) }),
        ("loses its postmaster", { try $0.kill(.postmaster) }),
    ]

    private let cluster: Cluster
    private let rounds: Int

    public init(minutes: Double) throws {
        rounds = Int(minutes.rounded(.up))
        cluster = try Cluster(Cluster.Options(placement: .namespaces))
    }

    /// - Returns: what was wrong; nothing when all is well.
    public func run() throws -> [String] {
        try cluster.start()
        try cluster.until(cluster.bearsALoss, within: Scene.limit)
        try PgBench.prepare(try cluster.primary().entrance, scale: 1)
        var complaints = try failOverAgainAndAgain()
        if try !SteadyLoad.booksBalance(at: cluster.primary().entrance) {
            complaints.append("pgbench's balances don't add up")
        }
        for complaint in complaints { printLine("WRONG: \(complaint)") }
        if !complaints.isEmpty { printLine("logs of the nodes: \(try cluster.keepLogs())") }
        try cluster.destroy()
        return complaints
    }

    private func failOverAgainAndAgain() throws -> [String] {
        let load = try SteadyLoad(through: cluster.entrances)
        defer { load.stop() }
        let first = try gauges()
        var growth = Growth(from: first, to: first)
        let start = Moment.current
        for number in 1...rounds {
            pause(start + Self.round * (number - 1) - .current)
            try failOver(number)
            guard number == rounds || number.isMultiple(of: Self.roundsBetweenReadings) else { continue }
            growth = Growth(from: first, to: try gauges())
            growth.lines.forEach { printLine("  \($0)") }
        }
        return growth.complaints + growth.replaced.map { "\($0) did not run all the time" }
    }

    private func failOver(_ number: Int) throws {
        try untilWritesGoOn()
        let fault = Self.faults[number % Self.faults.count]
        let old = try cluster.primary()
        let timeline = try old.view().timeline ?? 0
        try fault.inflict(old)
        let isOver = Condition("a new timeline takes writes") { $0.writable && $0.timeline ?? 0 > timeline }
        let view = try cluster.until(isOver, seenBy: cluster.others(than: old), within: Scene.limit)
        try old.heal()
        try cluster.until(cluster.bearsALoss, within: Scene.limit)
        let count = try untilWritesGoOn()
        printLine(
            "\(number): \(old.name) \(fault.name), \(view.primary ?? "") leads; \(count) transactions so far")
    }

    /// - Returns: how many transactions there have been.
    @discardableResult
    private func untilWritesGoOn() throws -> Int {
        var counts: [Int] = []
        try cluster.until("pgbench writes", within: Scene.limit) {
            if let count = try? SteadyLoad.count(at: cluster.primary().entrance) { counts.append(count) }
            return counts.first != counts.last
        }
        return counts.last ?? 0
    }

    private func gauges() throws -> [Gauge] { try Gauge.ofPrograms(cluster) + Gauge.ofDisks(cluster) }
}
