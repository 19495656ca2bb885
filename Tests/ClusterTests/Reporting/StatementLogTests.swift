import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("The statement log", .serialized, .requiresPostgres, .requiresCluster)
    struct StatementLogTests {
        @Test("It has the agent's repair of a role, and none of its probes", .tags(.slow))
        func probes() throws {
            let cluster = try Arena.makeCluster(nodes: 2)
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let node = try cluster.primary()
            func untilLogged(_ text: String) throws -> Substring {
                let before = node.log().count
                try cluster.until(text, within: Arena.timeout) { node.log().dropFirst(before).contains(text) }
                return node.log().dropFirst(before)
            }
            try node.order("config", "set", "log_statement=all")
            let round = "set pgaudit.log"
            for _ in 0..<2 { _ = try untilLogged(round) }
            let idle = try untilLogged(round)
            for probe in ["pg_is_in_recovery", "pg_logical_emit_message", "pg_stat", "pg_replication_slots"] {
                #expect(!idle.contains(probe))
            }
            _ = try node.value("ALTER ROLE repluser NOLOGIN")
            #expect(try untilLogged("alter role").contains("repluser"))
            try cluster.destroy()
        }

        private static var hasPgaudit: Bool {
            (try? PostgresInstallation.chosen()).map { Files.exists($0.bin + "/../lib/pgaudit.so") } ?? false
        }

        @Test(
            "pgaudit records a user's statements, and nothing of an idle cluster", .tags(.clients),
            .enabled(if: hasPgaudit, "needs pgaudit for this version of PostgreSQL"))
        func audit() throws {
            let cluster = try Arena.makeCluster(nodes: 2)
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try cluster.nodes[0].order("config", "set", "shared_preload_libraries=pgaudit")
            try cluster.nodes[0].order("restart", "--rolling", within: Arena.timeout * 2)
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try cluster.nodes[0].order("config", "set", "pgaudit.log=all")
            for node in cluster.nodes {
                try cluster.until("\(node.name) audits") {
                    _ = try node.value("select 4711")
                    return node.log().contains(#/AUDIT.*select 4711/#)
                }
            }
            var (lines, since) = (0, Moment.current)
            try cluster.until("all probes have run without a line", within: Arena.timeout) {
                let now = cluster.nodes.map { $0.log().ranges(of: "AUDIT").count }.reduce(0, +)
                if now != lines { (lines, since) = (now, .current) }
                return Moment.current - since > .seconds(50)
            }
            try cluster.destroy()
        }
    }
}
