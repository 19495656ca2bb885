import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Two nodes and a witness", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct WitnessTests {
        // row 39
        @Test("The witness runs no Postgres, leads clients to the primary, and lets the other node take over")
        func takesOver() throws {
            let cluster = try Arena.makeCluster()
            let witness = cluster.nodes[2]
            // Nothing of Postgres is there for it.
            try witness.configure(["node_kind": "witness", "postgres_bin_directory": "/nonexistent"])
            do {
                try cluster.start()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try cluster.until(.counted(1), within: Arena.timeout)
                let primary = try cluster.primary()
                #expect(primary.name != witness.name)
                let seen = try #require(try primary.view().member(witness.name))
                #expect(seen.role == "witness" && seen.voter)
                let session = try Session(witness.entrance, within: .seconds(10))
                #expect(try session.run("select pg_is_in_recovery()") == [["f"]])
                try cluster.until("the others are no longer bound by promises") {
                    cluster.nodes.allSatisfy { $0.age.map { $0 > Arena.lease * 2 } == true }
                }
                try primary.losePower()
                let left = cluster.others(than: primary)
                try cluster.until(.primary(isNot: primary.name), seenBy: left, within: Arena.timeout)
                let refused = try witness.command("failover", "--to", witness.name)
                #expect(refused.status == 1 && refused.error.contains("witness"), "\(refused.error)")
                try primary.returnPower()
                try cluster.until(.replica(primary.name), within: Arena.timeout)
            } catch {
                Issue.record("logs: \(try cluster.keepLogs())")
                try cluster.destroy()
                throw error
            }
            try cluster.destroy()
        }
    }
}
