import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "The disaster drill", .tags(.sites), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct DrillTests {
        private static let foreignSlots =
            "select count(*) from pg_replication_slots where slot_name not like 'matriarch\\_%'"

        private func withSites(nodes: Int, _ body: (TwoSites) throws -> Void) throws {
            var both: [Cluster] = []
            defer { for site in both { _ = try? site.destroy() } }
            do {
                let sites = try TwoSites {
                    both.append(try Arena.makeCluster(nodes: nodes, placement: .loopback, lease: .seconds(4)))
                    return both[both.count - 1]
                }
                try body(sites)
            } catch {
                Issue.record("\(both.flatMap(\.nodes).map { $0.logTail(30) }.joined(separator: "\n\n"))")
                throw error
            }
            for site in both { try site.destroy() }
        }

        private func count(_ event: String, at site: Cluster) -> Int {
            site.nodes.map { $0.log().ranges(of: "event=\(event) ").count }.reduce(0, +)
        }

        private func untilMoved(from site: Cluster, _ sites: TwoSites) throws {
            let writing = sites.other(than: site)
            try writing.until(writing.bearsALoss, within: Arena.timeout)
            try site.untilFollowing()
            try site.untilReplayed(from: try writing.primary().entrance)
        }

        @Test("To the second site and back, under load: nothing is lost or copied, and backups go on")
        func thereAndBack() throws {
            try withSites(nodes: 3) { sites in
                let (first, second) = (sites.first, sites.second)
                try first.configureBackups()
                try first.primary().order("config", "set", "work_mem=5MB", "wal_level=logical")
                try first.primary().order("restart", "--rolling", within: .seconds(180))
                try first.primary().order("backup", "create", within: .seconds(180))
                _ = try first.primary().value("select pg_create_logical_replication_slot('cdc', 'pgoutput')")
                let entrances = [first, second].map { $0.nodes[1].entrance }
                try PgBench.prepare(entrances[0], scale: 1)
                try Writer.prepare(entrances[0])
                let (load, writer) = (try SteadyLoad(through: entrances), Writer(through: entrances))
                defer { load.stop() }
                try writer.start()
                defer { writer.stop() }
                let clones = [first, second].map { count("clone", at: $0) }

                let wrong = try first.nodes[0].command(try sites.demotion(of: first, password: "wrong"))
                #expect(
                    wrong.status == 1 && wrong.error.contains("password authentication failed"), "\(wrong)")
                try first.until("the plan names the slot", within: Arena.timeout) {
                    try first.nodes[0].command(try sites.demotion(of: first) + ["--dry-run"]).output
                        .contains("the logical slots cdc will be dropped")
                }
                try sites.move(from: first)
                try untilMoved(from: first, sites)
                try second.configureBackups()
                try second.primary().order("backup", "create", within: .seconds(180))
                try first.until("no slot holds the second site back", within: Arena.timeout) {
                    try first.nodes.allSatisfy {
                        try $0.value(Self.foreignSlots + " or slot_name = 'matriarch_archive'") == "0"
                    }
                }
                #expect(try first.nodes[0].command("status", "--check").status == 0)
                let alarms = try first.nodes[0].command("alarms")
                #expect(alarms.status == 0, "\(alarms)")

                let backups = try backupCount(at: first)
                try sites.move(from: second)
                try untilMoved(from: second, sites)
                try first.until("the first site makes a backup by itself", within: .seconds(240)) {
                    try backupCount(at: first) > backups && first.nodes[0].command("alarms").status == 0
                }
                for words in ["no member has", "no member could supply", "changed by hand"] {
                    #expect(!first.nodes.contains { $0.log().contains(words) }, "\(words)")
                }
                #expect(
                    try first.nodes[0].command("events").output.contains("the standby cluster was promoted"))
                #expect(try !first.nodes[0].command("doctor").output.contains("on this member only"))
                #expect(
                    try second.nodes[0].command("explain").output.contains("no member is promoted until"))
                writer.stop()
                #expect(try writer.count > 0 && writer.lost(readingFrom: entrances[0]).isEmpty)
                #expect(try SteadyLoad.booksBalance(at: entrances[0]))
                #expect(try first.primary().value("show work_mem") == "5MB")
                #expect([first, second].map { count("clone", at: $0) } == clones)
                #expect(count("rewind", at: first) + count("rewind", at: second) == 0)
            }
        }

        private func backupCount(at site: Cluster) throws -> Int {
            let files = try Tool.run(["find", site.repository, "-name", "backup.manifest"])
            return files.split(separator: "\n").count
        }

        @Test("No reboot opens a demoted site, and only force undoes a demotion")
        func reboots() throws {
            try withSites(nodes: 1) { sites in
                let (node, other) = (sites.first.nodes[0], sites.second.nodes[0])
                _ = try node.demand(try sites.demotion(of: sites.first) + ["--yes"], within: Arena.timeout)
                try node.losePower()
                try node.returnPower()
                try sites.first.until(
                    Condition("it waits") { $0.source?.failure?.contains("not promoted yet") == true })
                let refusal = #expect(throws: SessionError.self) {
                    try Session(node.entrance, within: .seconds(10))
                }
                #expect(refusal?.description.contains("takes no writes") == true)
                #expect(try node.command("cluster", "promote").status == 1)
                try node.order("cluster", "promote", "--force", "--yes")
                try sites.second.untilReplayed(from: node.entrance)

                try sites.move(from: sites.first)
                try sites.first.untilFollowing()
                try node.losePower()
                try node.returnPower()
                try sites.first.untilReplayed(from: other.entrance)
                try sites.first.until("the second site's slot is gone", within: Arena.timeout) {
                    try node.value(Self.foreignSlots) == "0"
                }
            }
        }

        @Test("Idle sessions end before writes stop", arguments: ["close", "keep"])
        func idleSessions(_ mode: String) throws {
            try withSites(nodes: 1) { sites in
                let node = sites.first.nodes[0]
                try node.order("config", "set", "proxy_sessions=\(mode)")
                let idle = try (0..<60).map { _ in try Session(node.entrance, within: .seconds(10)) }
                try withExtendedLifetime(idle) { try sites.move(from: sites.first) }
                let log = node.log()
                let stop = try #require(log.firstRange(of: "event=cluster-demoted "))
                #expect(log[..<stop.lowerBound].ranges(of: "due to administrator command").count >= 60)
            }
        }

        @Test(
            "Slots that Postgres has synced are dropped too", .tags(.failoverSlots),
            .enabled(if: ChosenPostgres.major >= 17, "Postgres syncs slots from 17 on"))
        func syncedSlots() throws {
            try withSites(nodes: 3) { sites in
                let first = sites.first
                func until(_ question: String, is answer: String, on nodes: [ClusterNode]) throws {
                    try first.until("\(question): \(answer)", within: .seconds(180)) {
                        nodes.allSatisfy { (try? $0.value(question)) == answer }
                    }
                }
                try first.primary().order("config", "set", "wal_level=logical", "hot_standby_feedback=on")
                try first.primary().order("restart", "--rolling", within: .seconds(180))
                try first.primary().order("config", "set", "sync_replication_slots=on")
                _ = try first.primary().value(
                    "select pg_create_logical_replication_slot('cdc', 'pgoutput', failover => true)")
                try until(
                    Self.foreignSlots + " and synced and not temporary", is: "1",
                    on: first.others(than: try first.primary()))
                try sites.move(from: first)
                try until(Self.foreignSlots, is: "0", on: first.nodes)
                try until(
                    "select count(catalog_xmin) from pg_replication_slots", is: "0",
                    on: [try sites.second.primary()])
                try untilMoved(from: first, sites)
                try sites.move(from: sites.second)
                try until("show sync_replication_slots", is: "on", on: first.nodes)
            }
        }

        /// The first site gets `standby_source` only after the loss. The second has had it from its creation.
        @Test("After a drill standby_source keeps a lost site closed", arguments: [true, false])
        func closedAfterDrill(_ losesFirst: Bool) throws {
            try withSites(nodes: 1) { sites in
                let (lost, kept) = losesFirst ? (sites.first, sites.second) : (sites.second, sites.first)
                for site in losesFirst ? [lost, kept] : [kept] {
                    try sites.move(from: site)
                    try site.untilFollowing()
                    try site.untilReplayed(from: sites.other(than: site).nodes[0].entrance)
                }
                try kept.nodes.losePower()
                _ = try lost.nodes[0].value("create table only_here as select 1")
                try lost.nodes.losePower()
                try kept.nodes[0].returnPower()
                try kept.until("its agent answers", within: Arena.timeout) {
                    (try? kept.nodes[0].view()) != nil
                }
                _ = try kept.nodes[0].demand(
                    ["cluster", "promote", "--force", "--yes"], within: Arena.timeout)
                if losesFirst { try sites.nameSource(of: lost) }
                try lost.nodes[0].returnPower()
                try lost.until("it says why it is closed", within: Arena.timeout) {
                    try lost.nodes[0].command("explain").output.contains(
                        #/this cluster refuses writes|former primary site takes no writes/#)
                }
                #expect(try !lost.nodes[0].view().writable)
                try lost.until("it refuses clients instead of holding them", within: Arena.timeout) {
                    do { _ = try lost.nodes[0].value("select 1", at: lost.nodes[0].entrance) } catch {
                        return "\(error)".contains("takes no writes")
                    }
                    return false
                }

                let told = try lost.nodes[0].demand(
                    try sites.demotion(of: lost) + ["--yes"], within: Arena.timeout)
                #expect("\(told)".contains("those writes are discarded"), "\(told)")
                try lost.untilFollowing()
                try lost.untilReplayed(from: kept.nodes[0].entrance)
            }
        }

        @Test("A copy is promoted beside its source, which stays open")
        func copy() throws {
            try withSites(nodes: 1) { sites in
                let (source, copy) = (sites.first.nodes[0], sites.second.nodes[0])
                try copy.order("cluster", "promote", "--copy")
                _ = try copy.value("create table trial ()", at: copy.entrance)
                try source.losePower()
                try source.returnPower()
                try sites.first.until(.writable, within: Arena.timeout)
                _ = try source.value("create table trial ()", at: source.entrance)
                #expect(try copy.command("alarms").status == 0)
            }
        }

        @Test("After a forced promotion the old site is rewound, and keeps its diverged WAL")
        func afterForce() throws {
            try withSites(nodes: 3) { sites in
                let (first, second) = (sites.first, sites.second)
                try first.until(first.bearsALoss, within: Arena.timeout)
                try second.nodes[0].order("cluster", "promote", "--force", "--yes")
                try first.until("the open site closes", within: Arena.timeout) {
                    try first.nodes[0].command("explain").output.contains(
                        "former primary site takes no writes")
                }
                #expect(try first.nodes[0].command("cluster", "promote").status == 1)
                try first.nodes[0].order("cluster", "promote", "--force", "--yes")
                _ = try first.primary().value("create table only_here as select 1", at: first.entrances[0])
                try first.nodes.losePower()
                for node in first.nodes { try node.returnPower() }
                try first.until(.writable, within: Arena.timeout)
                let clones = count("clone", at: first)
                try second.until("both sites accept writes, which is an alarm", within: Arena.timeout) {
                    try second.nodes[0].command("alarms").output.contains(
                        "both this cluster and the other site")
                }

                let question = try first.nodes[0].commandAtTerminal(try sites.demotion(of: first))
                #expect(question.status == 1 && question.output.contains("saves at most 1"), "\(question)")
                let scripted = try first.nodes[0].command(try sites.demotion(of: first))
                #expect(scripted.status == 1 && scripted.error.contains("pass --yes"), "\(scripted)")
                #expect(count("cluster-demoted", at: first) == 0)

                let told = try first.nodes[0].demand(
                    try sites.demotion(of: first) + ["--yes"], within: Arena.timeout)
                #expect("\(told)".contains("those writes are discarded"), "\(told)")
                try untilMoved(from: first, sites)
                #expect(count("clone", at: first) == clones)
                try second.until("the alarm ends", within: Arena.timeout) {
                    try !second.nodes[0].command("alarms").output.contains("both this cluster")
                }
                #expect(try second.nodes[0].command("alarms").output.contains("commits-lost"))
                for node in first.nodes {
                    #expect(try node.value("select to_regclass('only_here') is null") == "t")
                    #expect(try !Files.list(node.dataDirectory + ".diverged").isEmpty)
                }
                try sites.move(from: second)
                try untilMoved(from: second, sites)
            }
        }
    }
}
