import Glibc
import Lab

/// What a check over HTTP costs: its time while all is well and while Postgres hangs, and the agent's work.
struct CheckBench {
    private static let checks = 500
    private static let perSecond = 200
    private static let round: Duration = .seconds(5)
    private static let rounds = 4

    func measure() throws {
        printLine("\nChecks over HTTP, each on a connection of its own:")
        let cluster = try Cluster(Cluster.Options(nodes: 1, placement: .loopback))
        try cluster.start()
        let node = try cluster.primary()
        for path in ["/primary", "/flycheck/pg", "/status", "/metrics"] {
            printLine("  \(path): \(try median(path, node))")
        }
        try measureCost(node, cluster)
        try node.signal(SIGSTOP, .postmaster)
        printLine("  /primary while Postgres hangs: \(try median("/primary", node))")
        try cluster.destroy()
    }

    /// In turn with an HAProxy that has one answer ready: most of the cost is the machine's.
    private func measureCost(_ node: ClusterNode, _ cluster: Cluster) throws {
        let haproxy = try HAProxy("    mode http\n    http-request return status 200", before: cluster)
        var (ours, theirs) = (0.0, 0.0)
        for _ in 0..<Self.rounds {
            ours += try share(of: try node.process(.agent)) { try node.get("/primary") }
            theirs += try share(of: haproxy.process) {
                try HTTPClient.get("/", from: haproxy.endpoint.address, port: UInt16(haproxy.endpoint.port))
            }
        }
        func percent(_ sum: Double) -> String { (sum * 100 / Double(Self.rounds)).rounded(toPlaces: 1) }
        printLine(
            "  \(Self.perSecond) a second: \(percent(ours)) % of a core, with all else that the agent does")
        printLine("  HAProxy with a fixed answer: \(percent(theirs)) %")
    }

    /// Of a core, over one round.
    private func share(of process: Processes.Entry, asked ask: () throws -> HTTPClient.Answer) throws
        -> Double
    {
        let before = try Footprint.processorSeconds(process)
        let start = Moment.current
        for number in 0..<Self.perSecond * Int(Self.round.seconds) {
            pause(Duration.seconds(1) * number / Self.perSecond - (Moment.current - start))
            _ = try ask()
        }
        return (try Footprint.processorSeconds(process) - before) / (Moment.current - start).seconds
    }

    private func median(_ path: String, _ node: ClusterNode) throws -> String {
        let times = try (0..<Self.checks).map { _ in
            let start = Moment.current
            _ = try node.get(path)
            return Moment.current - start
        }
        return (times.sorted()[Self.checks / 2].seconds * 1000).rounded(toPlaces: 2) + " ms"
    }
}
