import Glibc
import Lab
import Platform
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
                try expectEventNamesTable(on: other)
                try handOverUnasked(cluster)
                _ = try cluster.primary().value("drop table carts")
            }
        }

        private func expectEventNamesTable(_ name: String = "carts", on node: ClusterNode) throws {
            #expect(node.log().contains("unlogged tables of database postgres: public.\(name)"))
        }

        /// A signal and a stop can't ask, so they hand over and say what that costs.
        private func handOverUnasked(_ cluster: Cluster) throws {
            for (table, signal) in [("baskets", SIGUSR1), ("bags", SIGTERM)] {
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                let primary = try cluster.primary()
                _ = try primary.value("create unlogged table \(table) as select 1")
                try primary.signalAgent(signal)
                try cluster.until(.primary(isNot: primary.name), seenBy: cluster.others(than: primary))
                try expectEventNamesTable(table, on: primary)
                _ = try cluster.primary().value("drop table \(table)")
                guard signal == SIGTERM else { continue }
                _ = try primary.waitForAgent(within: Arena.timeout)
                try primary.start()
            }
        }

        @Test("After a failed restore of a cluster, the agent creates no empty one")
        func failedRestore() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            let node = cluster.nodes[0]
            try node.configure(["bootstrap_expect": "1"])
            let failed = try node.command("restore", "--latest", "--new-cluster", "--repository", "/nowhere")
            #expect(failed.status != 0 && failed.error.contains("will not start"), "\(failed)")
            try node.start()
            #expect(try !node.waitForAgent(within: Arena.timeout).isSuccess)
            #expect(node.log().contains("would create an empty cluster"))
            // A restore that was killed while it copied does not stand in the way of the next.
            let work = node.dataDirectory + ".restored/matriarch.restoring"
            try cluster.machine.makeDirectory(work)
            try cluster.machine.write("", to: work + "/copying")
            let again = try node.command("restore", "--latest", "--new-cluster", "--repository", "/nowhere")
            #expect(again.error == failed.error)
            try Files.removeTree(node.dataDirectory + ".restored")
            try node.start()
            try cluster.until(.writable, within: Arena.timeout)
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
                let pooled = try Session(standby.readers, within: .seconds(10))
                #expect(try pooled.value("select pg_is_in_recovery()") == "t")
                try cluster.until("the read port refuses", within: .seconds(90)) {
                    do { _ = try standby.value("select 1", at: standby.readers) } catch {
                        return "\(error)".contains("replication lag is unknown")
                    }
                    return false
                }
                #expect(throws: SessionError.self) { try pooled.value("select 1") }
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
