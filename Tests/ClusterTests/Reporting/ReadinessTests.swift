import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Readiness", .serialized, .requiresPostgres, .requiresCluster)
    struct ReadinessTests {
        @Test("A healthy cluster lists what it has tried, and the proofs write nothing into any log")
        func healthy() throws {
            let cluster = try Arena.wholeCluster()
            try cluster.untilCheckPasses()
            try cluster.until(.allReady)
            let before = cluster.nodes.map { $0.log().count }
            let checks = try cluster.nodes[1].command("checks", "--now").output
            for node in cluster.nodes {
                for name in [
                    "login", "tls", "rules", "libraries", "programs", "start", "proxy", "replication",
                ] {
                    #expect(
                        checks.contains(try Regex("\(node.name) +readiness +\(name) +passing")), "\(checks)")
                }
            }
            for (node, known) in zip(cluster.nodes, before) {
                let new = node.log().dropFirst(known)
                #expect(!new.contains(#/FATAL|ERROR|SSL|startup packet|warning|readiness/#), "\(new)")
            }
            let member = try cluster.nodes[0].command("status", "pg2", "--json").output
            #expect(member.contains(#""name":"pg2""#) && member.contains(#""ready":true"#), "\(member)")
            for command in ["status", "checks"] {
                let refusal = try cluster.nodes[0].command(command, "pg9")
                #expect(refusal.status == 1 && refusal.error.contains("the members are pg1, pg2, pg3"))
            }
        }

        @Test(
            "A standby that would not start again is reported everywhere, and gets no readers"
        )
        func brokenFile() throws {
            let cluster = try Arena.wholeCluster()
            let primary = try cluster.primary()
            let (broken, sound) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
            try cluster.untilCheckPasses()
            let before = try broken.rewrite("postgresql.conf") { "shared_preload_libraries = 'gone'\n" + $0 }
            defer { _ = try? broken.rewrite("postgresql.conf") { _ in before } }
            try cluster.until(.notReady(broken, by: "start"))
            try sound.expectEverywhere("could not access file", of: broken)
            #expect(try primary.view().writable)
            try cluster.until("readers go to the other standby") {
                try broken.get("/replica").status == 503
                    && broken.value("show unix_socket_directories", at: broken.readers)
                        == sound.runtimeDirectory
            }
            #expect(try sound.get("/replica").status == 200)
            let refusal = try primary.command("switchover", "--to", broken.name)
            #expect(refusal.status == 1 && refusal.error.contains("is not ready"), "\(refusal)")
            try cluster.until("an alarm is raised") { broken.log().contains("\(broken.name) is not ready") }

            try broken.rewrite("postgresql.conf") { _ in before }
            try cluster.until(.allReady)
            try cluster.until("readers come back") { try broken.get("/replica").status == 200 }
            #expect(broken.log().contains("\(broken.name) is ready again"))
        }
    }
}
