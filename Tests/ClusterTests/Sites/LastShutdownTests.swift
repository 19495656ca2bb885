import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "One site takes writes", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct LastShutdownTests {
        /// How the source's second run escapes the cluster.
        enum Escape: CaseIterable { case refusedLogin, restartedAgent, suspendedAgent, otherSystem }

        private var mayHaveRunAgain: Regex<Substring> {
            #/was started again after its shutdown|is past its shutdown record/#
        }

        @Test("An old shutdown of the source is not taken for its last", arguments: Escape.allCases)
        func oldShutdown(_ escape: Escape) throws {
            let pair = try PlainPostgresPair(.strangers, placement: .loopback)
            let source = pair.first
            func run(_ sql: String) throws { try Session(source.endpoint, within: .seconds(30)).run(sql) }
            try run("create role site login replication password 'old'; create table t as select 1 as n")
            let cluster = try Arena.makeCluster(nodes: 1, placement: .loopback)
            let node = cluster.nodes[0]
            try Session(pair.second.endpoint, within: .seconds(30))
                .run("create role site login replication password 'old'")
            try pair.second.stop()
            let hosts = [source, pair.second].map(\.endpoint.address)
            try cluster.follow(hosts, port: 5433, as: "site", password: "old")
            try node.start()
            try untilGreen(cluster)

            if escape != .otherSystem { try run("alter role site password 'new'") }
            try source.stop()
            try hide(escape, from: cluster, other: pair.second) {
                try source.start()
                try run("insert into t select generate_series(2, 1000)")
                try source.stop()
            }
            let refusal = try node.command("cluster", "promote")
            try #require(refusal.status == 1 && refusal.error.contains(mayHaveRunAgain), "\(refusal)")

            try source.start()
            try run("alter role site password 'old'")
            try untilGreen(cluster)
            let before = WallClock.iso8601().prefix(19)
            try source.stop()
            let after = WallClock.iso8601().prefix(19)
            let told = try node.order("cluster", "promote")
            let time = try #require((told.output + told.error).firstMatch(of: #/shutdown at (\S+)Z/#)).1
            #expect((before...after).contains(time))
            #expect(try node.value("select count(*) from t") == (escape == .otherSystem ? "1" : "1000"))
            try cluster.destroy()
        }

        private func hide(
            _ escape: Escape, from cluster: Cluster, other: PlainPostgres, _ secondRun: () throws -> Void
        ) throws {
            let node = cluster.nodes[0]
            switch escape {
            case .refusedLogin: try secondRun()
            case .restartedAgent:
                try node.stop()
                try secondRun()
                try node.start()
                try cluster.until(Condition("it has looked at the source") { $0.source?.failure != nil })
            case .suspendedAgent:
                try node.signalAgent(SIGSTOP)
                try secondRun()
                // The agent bears a gap of a second.
                pause(.seconds(1))
                try node.signalAgent(SIGCONT)
            case .otherSystem:
                // A major upgrade gives the source a new system identifier.
                try other.start()
                try cluster.until(
                    Condition("it is seen") { $0.source?.failure?.contains("system identifier") == true })
                try other.stop()
            }
        }

        @Test("The first site does not open with standby_source, and the promoted site does")
        func firstSite() throws {
            let (first, second) = try twoSites()
            let (old, new) = (first.nodes[0], second.nodes[0])
            try old.stop()
            try new.order("cluster", "promote")

            try first.follow([new.address], port: 5433, as: "site", password: "far")
            try old.start()
            try first.until("it has decided") {
                let check = try old.command("status", "--check")
                return check.status == 0
                    || (check.output + check.error).contains(
                        "does not accept writes as primary yet: standby_source")
            }
            try new.stop()
            try new.start()
            try untilGreen(second)
            #expect(try old.command("status", "--check").status == 1)
            #expect(old.log().contains("standby_source is set"))
            #expect(throws: (any Error).self) { try old.value("create table split ()") }

            try old.stop()
            try old.configure(["standby_source": nil])
            try old.start()
            try first.until("it has heard of the promotion", within: Arena.timeout) {
                old.log().contains("rule=record-successor")
            }
            try first.until("it is reopened", within: Arena.timeout) {
                try old.command("cluster", "promote", "--force", "--yes").status == 0
            }
            try first.until(.writable, within: Arena.timeout)
            for each in [first, second] { try each.destroy() }
        }

        @Test("The shutdown before a major upgrade of the source is not its last")
        func upgradedSource() throws {
            let (first, second) = try twoSites()
            try first.nodes[0].upgrade()
            try first.nodes[0].value("create table later ()")
            try first.nodes[0].stop()
            let refusal = try second.nodes[0].command("cluster", "promote")
            #expect(refusal.status == 1 && refusal.error.contains(mayHaveRunAgain), "\(refusal)")
            for each in [first, second] { try each.destroy() }
        }

        /// Two clusters of one member, of which the second follows the first.
        private func twoSites() throws -> (Cluster, Cluster) {
            let first = try Arena.makeCluster(nodes: 1, placement: .loopback)
            try first.start()
            try untilGreen(first)
            let second = try Arena.makeCluster(nodes: 1, placement: .loopback)
            let (old, new) = (first.nodes[0], second.nodes[0])
            _ = try old.value("create role site login replication password 'far'")
            let rules = old.directory + "/rules.conf"
            try Files.replaceDurably(rules, Array("host all,replication all all md5\n".utf8), mode: 0o644)
            try old.order("access", "set", "--yes", rules)
            try second.follow([old.address], port: 5433, as: "site", password: "far")
            try new.start()
            try untilGreen(second)
            return (first, second)
        }

        private func untilGreen(_ cluster: Cluster) throws {
            try cluster.until("`status --check` passes", within: Arena.timeout) {
                try cluster.nodes[0].command("status", "--check").status == 0
            }
        }
    }
}
