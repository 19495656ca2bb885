import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Readiness", .serialized, .requiresPostgres, .requiresHerd)
    struct ReadinessTests {
        @Test("A healthy cluster lists what it has tried, and the proofs write nothing into any log")
        func healthy() throws {
            let herd = try Arena.wholeHerd()
            try herd.untilCheckPasses()
            try herd.until(.allReady)
            let before = herd.nodes.map { $0.log().count }
            let checks = try herd.nodes[1].command("checks", "--now").output
            for node in herd.nodes {
                for name in [
                    "login", "tls", "rules", "libraries", "programs", "start", "proxy", "replication",
                ] {
                    #expect(
                        checks.contains(try Regex("\(node.name) +readiness +\(name) +passing")), "\(checks)")
                }
            }
            for (node, known) in zip(herd.nodes, before) {
                let new = node.log().dropFirst(known)
                #expect(!new.contains(#/FATAL|ERROR|SSL|startup packet|warning|readiness/#), "\(new)")
            }
            let member = try herd.nodes[0].command("status", "pg2", "--json").output
            #expect(member.contains(#""name":"pg2""#) && member.contains(#""ready":true"#), "\(member)")
            for command in ["status", "checks"] {
                let refusal = try herd.nodes[0].command(command, "pg9")
                #expect(refusal.status == 1 && refusal.error.contains("the members are pg1, pg2, pg3"))
            }
        }

        @Test(
            "A standby that would not start again is reported everywhere, and gets no readers"
        )
        func brokenFile() throws {
            let herd = try Arena.wholeHerd()
            let primary = try herd.primary()
            let (broken, sound) = (herd.others(than: primary)[0], herd.others(than: primary)[1])
            try herd.untilCheckPasses()
            let before = try broken.rewrite("postgresql.conf") { "shared_preload_libraries = 'gone'\n" + $0 }
            defer { _ = try? broken.rewrite("postgresql.conf") { _ in before } }
            try herd.until(.notReady(broken, by: "start"))
            try sound.expectEverywhere("could not access file", of: broken)
            #expect(try primary.view().writable)
            try herd.until("readers go to the other standby") {
                try broken.get("/replica").status == 503
                    && broken.value("show unix_socket_directories", at: broken.readers)
                        == sound.runtimeDirectory
            }
            #expect(try sound.get("/replica").status == 200)
            let refusal = try primary.command("switchover", "--to", broken.name)
            #expect(refusal.status == 1 && refusal.error.contains("is not ready"), "\(refusal)")
            try herd.until("an alarm is raised") { broken.log().contains("\(broken.name) is not ready") }

            try broken.rewrite("postgresql.conf") { _ in before }
            try herd.until(.allReady)
            try herd.until("readers come back") { try broken.get("/replica").status == 200 }
            #expect(broken.log().contains("\(broken.name) is ready again"))
        }
    }
}
