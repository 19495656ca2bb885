import Glibc
import Lab

/// How long clients can't write while a primary goes from Patroni to Matriarch, beside a plain stop and start
/// of the same Postgres.
struct MovingBench {
    private static let timeout: Duration = .seconds(120)

    static let leftOut = "\nMoving in is left out: it needs root, and: scripts/dependencies rivals"

    static var isPossible: Bool {
        Machine.isRoot && access("/usr/bin/patroni", X_OK) == 0 && access("/usr/bin/etcd", X_OK) == 0
    }

    func measure(runs: Int) throws {
        guard Self.isPossible else { return printLine(Self.leftOut) }
        printLine("\nTime without an acknowledged write at the primary's 5432, under pgbench (target: 5 s):")
        var (restarts, moves) = (Series(), Series())
        for _ in 0..<runs {
            let (restart, move) = try run()
            restarts.add(restart)
            moves.add(move)
        }
        printLine("  pg_ctl stop and start:     \(restarts)")
        printLine(
            "  from Patroni to Matriarch: \(moves), \(moves.ratio(to: restarts)) times a stop and start")
    }

    private func run() throws -> (restart: Duration, move: Duration) {
        let cluster = try Cluster(Cluster.Options())
        let patroni = try PatroniCluster(.synchronous, on: BareMachines(of: cluster)).start()
        let primary = try patroni.untilWhole()
        let (node, machine) = (cluster.nodes[primary], patroni.machines.all[primary])
        try patroni.untilSynchronous(primary)
        try cluster.bootstrap(from: node)
        try PgBench.prepare(node.entrance, scale: 1)
        try Writer.prepare(node.entrance)
        try patroni.control(["pause", "--wait"])
        for member in cluster.nodes.indices { try patroni.stop(member) }
        let load = try SteadyLoad(through: [node.entrance])
        defer { load.stop() }
        let restart = try Self.gap(through: [node.entrance]) {
            // `adopt --stop` begins with a checkpoint too.
            try Session(node.entrance, within: Self.timeout).run("checkpoint", within: Self.timeout)
            try machine.run(machine.postgresBin + "/pg_ctl", "restart", "-D", "data", "-l", "postgres.log")
            return node.entrance
        }
        try patroni.untilWhole()
        let move = try Self.gap(through: [node.entrance]) {
            _ = try node.demand(["adopt", "--stop", machine.dataDirectory], within: Self.timeout)
            try node.start()
            return node.entrance
        }
        load.stop()
        try cluster.destroy()
        return (restart, move)
    }

    /// - Parameter change: returns the primary.
    static func gap(through endpoints: [Endpoint], during change: () throws -> Endpoint) throws -> Duration {
        let writer = Writer(through: endpoints)
        try writer.start()
        defer { writer.stop() }
        try until("the application writes", within: Self.timeout) { writer.count > 300 }
        let start = Moment.current
        let primary = try change()
        let before = writer.count
        try until("it writes again", within: Self.timeout) { writer.count > before + 300 }
        let gap = writer.longestGap(since: start).length
        let lost = try writer.lost(readingFrom: primary)
        guard lost.isEmpty else { throw LabError("\(lost.count) acknowledged writes are lost") }
        return gap
    }
}
