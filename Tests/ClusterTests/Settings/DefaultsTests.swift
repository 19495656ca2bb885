import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    /// With untouched settings, planned work loses no rows, and no reader gets an answer of unknown age.
    @Suite("Untouched settings", .serialized, .requiresPostgres, .requiresCluster)
    struct DefaultsTests {
        @Test("Planned work neither empties an unlogged table nor drops a database without --yes")
        func plannedWork() throws {
            try Arena.trial { cluster, _ in
                let primary = try cluster.primary()
                let other = cluster.others(than: primary)[0]
                _ = try primary.value("create unlogged table carts as select generate_series(1, 9) id")
                try other.order("database", "create", "shop")
                for words in [
                    ["switchover"], ["switchover", "--at", "in 1h"], ["database", "drop", "shop"],
                ] {
                    let refused = try other.command(words)
                    #expect(refused.status == 1 && refused.error.contains("pass --yes"), "\(refused)")
                }
                try other.order("database", "drop", "shop", "--yes")
                let rolled = try other.order("restart", "--rolling", within: .seconds(180))
                #expect(rolled.output.contains("public.carts"), "\(rolled)")
                #expect(try cluster.primary().name == primary.name)
                #expect(try primary.value("select count(*) from carts") == "9")
                try other.order("switchover", "--yes")
                _ = try cluster.primary().value("drop table carts")
            }
        }

        @Test("A password in the agent's environment reaches neither a hook nor Postgres")
        func environment() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            let node = cluster.nodes[0]
            let hook = node.directory + "/hook"
            try cluster.machine.write("#!/bin/sh\n! env | grep _PASSWORD=\n", to: hook)
            #expect(chmod(hook, 0o755) == 0)
            try node.configure(["hook_command": hook])
            try node.start(environment: [
                "OPERATOR_PASSWORD": node.entrance.password, "REPL_PASSWORD": "sesame",
            ])
            try cluster.until(.writable, within: Arena.timeout)
            try node.order("alarms", "--test")
            _ = try node.value("create table seen (line text)")
            _ = try node.value("copy seen from program 'env | cut -d= -f1'")
            let names = try #require(try node.value("select string_agg(line, ' ') from seen"))
            #expect(names.contains("PATH") && !names.contains("_PASSWORD"), "\(names)")
        }

        @Test("A standby that is cut off stops serving reads on the read port", .tags(.slow))
        func staleReads() throws {
            try Arena.trial { cluster, _ in
                let standby = cluster.others(than: try cluster.primary())[0]
                try standby.cut(.everything)
                #expect(try standby.value("select pg_is_in_recovery()", at: standby.readers) == "t")
                try cluster.until("the read port refuses", within: .seconds(90)) {
                    do { _ = try standby.value("select 1", at: standby.readers) } catch {
                        return "\(error)".contains("replication lag is unknown")
                    }
                    return false
                }
                try cluster.until("the lag check fails") {
                    try standby.get("/replica?lag=16MB").status == 503
                }
                #expect(try standby.value("select pg_is_in_recovery()") == "t")
                try standby.heal()
                try cluster.until("it serves again", within: Arena.timeout) {
                    try standby.get("/replica?lag=16MB").status == 200
                        && (try? standby.value("select 1", at: standby.readers)) == "1"
                }
            }
        }
    }
}
