import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A source that changes", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct SourceChangeTests {
        private static let slots =
            "select count(*) from pg_replication_slots where slot_name like 'standby\\_%'"

        /// A cluster of two, and a standby cluster that follows it.
        private func withSites(nodes: Int, _ body: (_ source: Cluster, _ site: Cluster) throws -> Void) throws
        {
            let origin = try RepositoryStage(
                try Arena.makeCluster(nodes: 2, placement: .loopback, lease: .seconds(4)))
            let source = origin.cluster
            defer { _ = try? source.destroy() }
            try origin.ask("create role site login replication password 'far away'; select 1")
            let rules = "hostssl replication site all scram-sha-256\nhost all all all scram-sha-256\n"
            try source.primary().order("access", "set", "--yes", try origin.file("rules", rules))
            let site = try Arena.makeCluster(nodes: nodes, placement: .loopback, lease: .seconds(4))
            defer { _ = try? site.destroy() }
            try site.follow(source.nodes.map(\.address), port: 5433, as: "site", password: "far away")
            try site.start()
            try site.untilFollowing()
            do { try body(source, site) } catch {
                Issue.record("\(site.nodes.map { $0.logTail(30) }.joined(separator: "\n\n"))")
                throw error
            }
            for each in [source, site] { try each.destroy() }
        }

        private func untilOnlyThePrimaryHasTheSlot(_ source: Cluster, _ site: Cluster) throws {
            let primary = try source.primary()
            try site.untilReplayed(from: primary.database)
            try source.until("the slot is on \(primary.name) alone", within: Arena.timeout) {
                source.nodes.allSatisfy { (try? $0.value(Self.slots)) == ($0 === primary ? "1" : "0") }
            }
        }

        @Test("The slot follows the source's primary, also when the standby cluster is far behind")
        func slotAtTheSource() throws {
            try withSites(nodes: 1) { source, site in
                let node = site.nodes[0]
                try source.primary().order("switchover")
                try untilOnlyThePrimaryHasTheSlot(source, site)

                try node.stop()
                let former = try source.primary()
                let (next, needed) = (source.others(than: former)[0], try former.switchWAL())
                try source.until("\(next.name) has removed \(needed)", within: Arena.timeout) {
                    for _ in 1...5 {
                        _ = try former.value(
                            "select pg_logical_emit_message(true, '', '')", "select pg_switch_wal()")
                    }
                    for each in [former, next] { _ = try each.value("checkpoint") }
                    return !Files.exists("\(next.dataDirectory)/pg_wal/\(needed)")
                }
                try former.order("switchover")
                try node.start()
                try untilOnlyThePrimaryHasTheSlot(source, site)

                if ChosenPostgres.major >= 18 {
                    try node.stop()
                    _ = try next.value(
                        "alter system set idle_replication_slot_timeout = 1", "select pg_reload_conf()")
                    try source.until("the slot is invalid") {
                        try next.value("checkpoint", Self.slots + " and invalidation_reason is not null")
                            == "1"
                    }
                    _ = try next.value(
                        "alter system reset idle_replication_slot_timeout", "select pg_reload_conf()")
                    try node.start()
                    try untilOnlyThePrimaryHasTheSlot(source, site)
                }
                #expect(node.log().ranges(of: "event=clone ").count == 1)
            }
        }

        @Test("A limit that the source raises needs no restart by hand, and outlasts the promotion")
        func raisedLimit() throws {
            try withSites(nodes: 1) { source, site in
                let node = site.nodes[0]
                try source.primary().order("config", "set", "max_connections=200")
                try source.primary().order("restart", "--rolling", within: .seconds(180))
                try site.untilReplayed(from: try source.primary().database)
                try site.until("no restart is asked for", within: Arena.timeout) {
                    try node.value(
                        "select setting || pending_restart from pg_settings where name = 'max_connections'")
                        == "200false"
                        && node.command("config", "export").output.contains("max_connections")
                        && node.command("status", "--check").status == 0
                }
                try source.nodes.losePower()
                try node.order("cluster", "promote", "--force", "--yes")
                try node.order("restart", node.name)
                #expect(try node.value("show max_connections") == "200")
            }
        }

        @Test("After a major upgrade of the source one command clones it again")
        func upgradedSource() throws {
            try withSites(nodes: 3) { source, site in
                let early = try site.nodes[0].command(NewPostgres.upgrade)
                #expect(early.status == 1 && early.error.contains("upgrade the source first"), "\(early)")
                try source.primary().upgrade()
                let advice = "`matriarch upgrade --to \(NewPostgres.major)`"
                // The leader may not have seen the new system identifier yet.
                let head = try site.node(try site.nodes[0].view().leader ?? "")
                let atOnce = try head.command("reinit", head.name)
                #expect(atOnce.status == 1 && atOnce.error.contains("matriarch upgrade"), "\(atOnce)")
                let view = try site.until(
                    Condition("it names the upgrade") { $0.source?.failure?.contains(advice) == true })
                let leader = try site.node(view.leader ?? "")
                #expect(try leader.command("reinit", leader.name).error.contains(advice))

                // The leader is lost in its clone.
                let (asked, third) = (site.others(than: leader)[0], site.others(than: leader)[1])
                let command = try Beside { try asked.command(NewPostgres.upgrade, within: .seconds(300)) }
                try site.until("the leader has set its data aside", within: Arena.timeout) {
                    Files.exists(leader.dataDirectory + ".previous/global/pg_control")
                }
                try leader.losePower()
                let outcome = try command.value()
                #expect(outcome.status == 0, "\(outcome)")
                #expect([asked, third].allSatisfy { $0.dataVersion == NewPostgres.major })
                #expect(Files.exists(leader.dataDirectory + ".previous/global/pg_control"))
                try leader.returnPower()
                try site.untilFollowing()
                try site.untilReplayed(from: try source.primary().database)
                try site.until("the old data is gone", within: Arena.timeout) {
                    site.nodes.allSatisfy { !Files.exists($0.dataDirectory + ".previous") }
                }

                try source.primary().order("pause")
                try source.primary().stop()
                try leader.order("cluster", "promote")
                try site.until(site.bearsALoss, within: Arena.timeout)
                try site.untilCheckPasses()
            }
        }
    }
}

extension Cluster {
    /// Waits until these nodes, or else all, have replayed a commit that is made at the source now.
    func untilReplayed(from source: Endpoint, on chosen: [ClusterNode]? = nil) throws {
        let (table, nodes) = ("mark_\(UInt32.random(in: 0 ... .max))", chosen ?? nodes)
        try Session(source, within: .seconds(30)).run("create table \(table) ()", within: Arena.timeout)
        for node in nodes {
            let question = "select count(*) from \(table)"
            let arrived = waitUntil("\(node.name) has \(table)", within: Arena.timeout) {
                (try? node.value(question)) == "0"
            }
            try #require(arrived, "\(nodes.map { $0.logTail(25) }.joined(separator: "\n\n"))")
        }
    }
}
