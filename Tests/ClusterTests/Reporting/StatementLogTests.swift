import Lab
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
    }
}
