import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Alarms", .requiresRoot, .requiresCluster) struct AlarmTests {
        private func hear(_ call: String, _ pager: Pager, _ cluster: Cluster) throws -> String {
            try cluster.until("the hook hears \(call)", within: Arena.timeout) {
                pager.calls.contains { $0.description == call }
            }
            return pager.calls.last { $0.description == call }?.text ?? ""
        }

        @Test("A dead standby is one alarm on every screen, through a switchover and new agents")
        func deadStandby() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let pager = try Pager(of: cluster)
            let (primary, standbys) = try cluster.startUntilReady()
            let (lost, other) = (standbys[0], standbys[1])
            #expect(!primary.log().contains("password authentication failed"))
            try primary.order("config", "set", "hot_standby_feedback=on")
            try cluster.until("the slots hold rows") {
                try primary.value("select count(xmin) from pg_replication_slots") == "2"
            }
            try lost.losePower()
            let id = "member-lost/\(lost.name)"
            let text = try hear("alarm \(id)", pager, cluster)
            #expect(text.contains("held back vacuum") && text.contains("member remove \(lost.name)"))
            #expect(primary.log().contains("error: \(lost.name) is unreachable"))
            for (word, status) in [("alarms", 1), ("doctor", 1), ("status", 0), ("explain", 0)] {
                let told = try other.command(word)
                let alarms = told.output.split(separator: "\n").filter { $0.hasPrefix("alarm ") }
                #expect(
                    told.status == status && alarms.count == 1 && alarms[0].contains(lost.name), "\(told)")
                let findings = told.output.split(separator: "\n").filter { $0.contains(#/^(warning|note) /#) }
                #expect(!findings.contains { $0.contains(lost.name) }, "\(told)")
            }
            #expect(try other.get("/ui").body.contains("member remove \(lost.name)"))
            #expect(try other.get("/metrics").body.contains("kind=\"member-lost\",member=\"\(lost.name)\""))

            try primary.order("switchover")
            for node in [primary, other] { try node.signalAgent(SIGUSR2) }
            try cluster.until("the new agents run") {
                [primary, other].allSatisfy { $0.log().ranges(of: " runs node=").count == 2 }
            }
            try lost.returnPower()
            _ = try hear("resolved \(id)", pager, cluster)
            try cluster.until("no alarm is left") { try primary.command("alarms", "--json").output == "[]\n" }
            #expect(
                pager.calls.map(\.description).filter { $0.contains(id) } == [
                    "alarm \(id)", "resolved \(id)",
                ])
        }

        @Test("A reboot of all by the manual raises nothing, and loses no WAL worth a word", .tags(.slow))
        func reboot() throws {
            let cluster = try Arena.makeCluster(lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let pager = try Pager(of: cluster)
            let (primary, standbys) = try cluster.startUntilReady()
            for node in standbys + [primary] { try node.stop() }
            for node in standbys { try node.start() }
            try cluster.until(.primary(isNot: primary.name), seenBy: standbys, within: Arena.timeout)
            try primary.start()
            try cluster.untilCheckPasses()
            let events = try primary.order("events").output
            #expect(events.contains("at least") && events.contains("no data changes"), "\(events)")
            // The rewind names its cause, and that nothing was lost. No other event speaks of diverged WAL.
            let rest = events.replacing(
                #/its WAL has diverged: it ends|diverged WAL of \S+ contained no/#, with: "")
            #expect(!rest.contains("diverged") && !rest.contains("stopped responding"), "\(events)")
            #expect(pager.calls == [])
        }

        @Test("A dead proxy member and a witness that was shut down are warnings", .tags(.slow))
        func withoutData() throws {
            let cluster = try Arena.makeCluster(spares: 2, lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let pager = try Pager(of: cluster)
            let (primary, _) = try cluster.startUntilReady()
            for (node, kind) in zip(cluster.spares, ["proxy", "witness"]) {
                try node.configure(["node_kind": kind])
                try node.start()
                try cluster.until("it has joined") {
                    try primary.command("status", node.name, "--check").status == 0
                }
            }
            try cluster.spares[0].losePower()
            try cluster.until("it is missed") { primary.log().contains("event=member-lost") }
            #expect(try primary.command("status", "--check").status == 0)
            try cluster.spares[1].stop()
            try cluster.until("its stop is known") { primary.log().contains("event=member-stopped") }
            #expect(try primary.command("alarms").status == 0 && pager.calls == [])
        }

        /// Moves the next transaction ID of a stopped node to 3000 before Postgres' limit.
        private func age(_ node: ClusterNode, oldest: Int) throws {
            let next = oldest + Int(Int32.max) - 3_003_000
            let segment = "0" + String(next >> 20, radix: 16, uppercase: true)
            for words in [
                [node.postgresBin + "/pg_resetwal", "-x", "\(next)", "-u", "\(oldest)", node.dataDirectory],
                ["truncate", "-s", "256K", "\(node.dataDirectory)/pg_xact/\(segment)"],
            ] {
                try Tool.run(Machine().asPostgres + words)
            }
        }

        @Test("Old multixact IDs are an alarm until they are frozen", .tags(.slow))
        func multixacts() throws {
            let cluster = try Arena.makeCluster(nodes: 1, lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (pager, node) = (try Pager(of: cluster), cluster.nodes[0])
            try cluster.start()
            try cluster.untilCheckPasses()
            try node.order("config", "set", "max_prepared_transactions=1", "autovacuum_naptime=1s")
            try node.order("restart")
            _ = try node.value("create table t (a int)", "begin; lock table t; prepare transaction 'held'")
            try node.stop()
            // A segment of offsets has 32 pages.
            let (next, perSegment) = (1_500_000_001, ChosenPostgres.major < 19 ? 65536 : 32768)
            let segment = String(next / perSegment, radix: 16, uppercase: true)
            for words in [
                [node.postgresBin + "/pg_resetwal", "-m", "\(next),1", node.dataDirectory],
                ["truncate", "-s", "256K", "\(node.dataDirectory)/pg_multixact/offsets/\(segment)"],
            ] {
                try Tool.run(Machine().asPostgres + words)
            }
            try node.start()
            #expect(try hear("alarm wraparound", pager, cluster).contains("multixact IDs are left"))
            _ = try node.value("rollback prepared 'held'")
            _ = try hear("resolved wraparound", pager, cluster)
        }

        @Test(
            "A forgotten slot is named before the wraparound, and the primary opens at the limit",
            .tags(.slow))
        func wraparound() throws {
            let cluster = try Arena.makeCluster(nodes: 1, spares: 2, lease: Arena.longLease)
            defer { _ = try? cluster.destroy() }
            let (pager, first, standby) = (try Pager(of: cluster), cluster.nodes[0], cluster.spares[0])
            try cluster.start()
            try cluster.untilCheckPasses()
            try first.order("config", "set", "wal_level=logical", "log_min_messages=error")
            try first.order("restart")
            _ = try first.value("select pg_create_logical_replication_slot('forgotten', 'pgoutput')")
            let oldest = try first.value(
                "select catalog_xmin from pg_replication_slots where plugin is not null")
            try first.stop()
            try age(first, oldest: try #require(oldest.flatMap { Int($0) }))
            for node in cluster.nodes + cluster.spares { try node.start() }
            let text = try hear("alarm wraparound", pager, cluster)
            #expect(text.contains("pg_drop_replication_slot('forgotten')"), "\(text)")
            try cluster.until(.counted(2), within: Arena.timeout)
            #expect(try first.get("/metrics").body.contains(#/matriarch_xid_age\{.*\} 21444\d{5}\n/#))
            let doctor = try standby.command("doctor").output
            #expect(doctor.contains("forgotten") && !doctor.contains("template0"), "\(doctor)")

            let burn =
                "do $$ begin for i in 1..9000 loop perform pg_current_xact_id(); commit; end loop; end $$"
            #expect(throws: SessionError.self) { try first.value(burn) }
            try cluster.until("a standby names the cause") {
                try standby.command("explain").output.contains(#/why: +Postgres refuses writes to prevent/#)
            }
            try first.order("restart")
            for statement in ["select pg_drop_replication_slot('forgotten')", "vacuum"] {
                try standby.order("connect", "--", "-c", statement)
            }
            try first.order("config", "set", "autovacuum_naptime=1s")
            _ = try hear("resolved wraparound", pager, cluster)
            try cluster.untilCheckPasses()
            #expect(pager.calls.count { $0.kind == "wraparound" } == 2)
        }
    }
}
