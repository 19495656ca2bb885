import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "What a major upgrade carries", .tags(.upgrade), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct UpgradeContentTests {
        @Test(
            "Tablespaces, wal_directory, settings and backups go along, also back; an absent member is cloned"
        )
        func everything() throws {
            let pgBackRest = try #require(NewPostgres.pgBackRest, "run scripts/fetch/pgbackrest")
            let cluster = try Arena.makeCluster(nodes: 4, settings: ["pgbackrest_program": pgBackRest])
            for node in cluster.nodes { try node.configure(["wal_directory": node.volume + "/wal"]) }
            try Arena.trial(on: cluster, once: .counted(3)) { cluster, trial in
                let space = cluster.nodes[0].volume + "/fast"
                for node in cluster.nodes { try node.makeDirectory(onVolume: "fast") }
                let session = try Session(try cluster.primary().database, within: .seconds(10))
                try session.run("create tablespace fast location '\(space)'")
                try session.run("create table spaced tablespace fast as select generate_series(1, 1000) n")
                try cluster.primary().order("config", "set", "work_mem=7MB")
                try cluster.configureBackups(Cluster.noSchedule)
                try cluster.primary().order("backup", "create")
                func expectContent(on major: Int) throws {
                    try cluster.expectSound(on: major)
                    for node in cluster.nodes {
                        #expect(try node.value("select count(*) from spaced") == "1000")
                        #expect(try node.value("show work_mem") == "7MB")
                        #expect(
                            try Files.list(node.ownVolume + "/fast").map { $0.prefix(5) } == ["PG_\(major)"])
                        let link = try Tool.run(["readlink", node.dataDirectory + "/pg_wal"])
                        #expect(link.hasPrefix(node.volume + "/wal"))
                    }
                    try cluster.primary().order("backup", "create")
                    try cluster.primary().order("backup", "verify", within: .seconds(240))
                }

                try cluster.primary().upgrade()
                try cluster.primary().order("upgrade", "rollback", "--yes")
                try expectContent(on: ChosenPostgres.major)

                try cluster.until(.counted(3), within: Arena.timeout)
                let view = try cluster.primary().view()
                let away = try cluster.node(try #require(view.members.first { !$0.voter }).name)
                try away.losePower()
                try cluster.until(
                    Condition("it is away") { $0.member(away.name)?.reachable == false },
                    seenBy: cluster.others(than: away))
                let before = Moment.current
                #expect(try cluster.primary().upgrade().contains("will not wait for \(away.name)"))
                try cluster.primary().order("upgrade", "finish", "--yes")
                try away.returnPower()
                try expectContent(on: NewPostgres.major)
                #expect(
                    try trial.writer.lost(readingFrom: cluster.primary().entrance).allSatisfy {
                        $0.at < before
                    })
            }
        }

        @Test("wait_for_lsn and a view that calls it survive, and dumps leave the function out again")
        func applicationFunctions() throws {
            let cluster = try Arena.makeCluster(nodes: 1)
            defer { _ = try? cluster.destroy() }
            let node = cluster.nodes[0]
            try cluster.start()
            try cluster.until(.whole([node.name]), within: Arena.timeout)
            func value(_ statement: String, in database: String) throws -> String? {
                try Session(node.database.to(database), within: .seconds(10)).value(statement)
            }
            let call = "select matriarch.wait_for_lsn('0/0')"
            for name in ["viewing", "unused"] { _ = try value("create database \(name)", in: "postgres") }
            _ = try value("create view v as \(call)", in: "viewing")
            #expect(try !node.upgrade().contains("incomplete copy"))
            #expect(try value("table v", in: "viewing") == "t")
            let hidden = """
                select count(*) from pg_depend where deptype = 'e'
                and classid = 'pg_namespace'::regclass and objid = 'matriarch'::regnamespace
                """
            for name in ["postgres", "template1", "viewing", "unused"] {
                #expect(try value(call, in: name) == "t")
                try cluster.until("dumps of \(name) leave the schema out") {
                    try value(hidden, in: name) == "1"
                }
            }
        }

        @Test("An adopted primary alone has another first role, no checksums and other segments")
        func adopted() throws {
            let cluster = try Cluster.forAdoption(joiners: 1)
            defer { _ = try? cluster.destroy() }
            var old = OldPostgres(on: cluster.nodes[0])
            old.superuser = "dba"
            try old.create("--encoding=LATIN1 --locale=C --wal-segsize=4 --allow-group-access")
            try old.start()
            try old.sql(
                "create table treasure as select generate_series(1, 42) n; create index on treasure (n)")
            try old.handOver()
            try cluster.untilWhole([old])
            let (node, joiner) = (old.node, cluster.spares[0])
            let rules = try node.order("access", "show").output
            #expect(try node.upgrade().contains("the only way to roll back is to restore"))
            try cluster.until("the upgrade finishes by itself") {
                try node.view().upgrade?.phase == "finished"
            }
            #expect(try node.order("access", "show").output == rules)

            // The programs are found again after a restart, and by a new member that has the old ones.
            _ = try node.stop()
            try node.start()
            try cluster.untilWhole([old])
            try joiner.start()
            try cluster.until(
                .whole([node.name, joiner.name]), seenBy: [node, joiner], within: Arena.timeout)
            for member in [node, joiner] {
                let question = "select count(*), current_setting('data_checksums') from treasure"
                #expect(
                    try old.shell("psql -XAt -h \(member.address) -p 5433 -c \"\(question)\"") == "42|off\n")
                #expect(member.dataVersion == NewPostgres.major)
            }
            try old.shell("\(try NewPostgres.bin)/pg_amcheck -h \(node.address) --install-missing --all")
            #expect(try old.shell("stat -c %a \(node.dataDirectory)/base/1/1259") == "640\n")
        }

        @Test("An adopted standby and one in another region link their own files")
        func standbys() throws {
            let cluster = try Cluster.forAdoption(joiners: 2)
            defer { _ = try? cluster.destroy() }
            var olds = (cluster.nodes + cluster.spares).map { OldPostgres(on: $0) }
            for index in olds.indices { olds[index].superuser = "dba" }
            try olds[2].node.configure(["region": "far"])
            try olds[0].create()
            try olds[0].start()
            try olds[0].sql("create table treasure as select generate_series(1, 42) n")
            let file = try olds[0].sql("select pg_relation_filepath('treasure')")
            for old in olds.dropFirst() {
                try old.clone(olds[0])
                try old.start()
            }
            for count in 1...olds.count {
                try olds[count - 1].handOver()
                try cluster.untilWhole(Array(olds.prefix(count)))
            }
            func inodes() throws -> [String] {
                try olds.map { try $0.shell("stat -c %i \($0.node.dataDirectory)/\(file)") }
            }
            let before = try inodes()
            #expect(try olds[0].node.upgrade().contains("will not wait for \(olds[2].node.name)"))
            try cluster.until("all have the new version", within: Arena.timeout) {
                olds.allSatisfy { $0.node.dataVersion == NewPostgres.major }
            }
            try cluster.untilWhole(olds)
            #expect(try inodes() == before)
            for old in olds {
                let server = "-h \(old.node.address) -p 5433"
                #expect(try old.shell("psql -XAt \(server) -c 'select count(*) from treasure'") == "42\n")
            }
        }

        @Test(
            "A logical slot is kept once its consumer has caught up, and goes on after a switchover",
            .tags(.slotUpgrade),
            .enabled(if: ChosenPostgres.major >= 17, "pg_upgrade keeps logical slots from 17 on"))
        func logicalSlot() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(.counted(2), within: Arena.timeout)
            try cluster.primary().order("config", "set", "wal_level=logical")
            try cluster.until("all wait for a restart") {
                try cluster.primary().view().members.allSatisfy(\.pendingRestart)
            }
            try cluster.primary().order("restart", "--rolling", within: .seconds(180))
            try cluster.until(.counted(2), within: Arena.timeout)
            func run(_ text: String) throws -> String? { try cluster.primary().value(text) }
            _ = try run("create table notes (n int)")
            _ = try run("select pg_create_logical_replication_slot('app', 'test_decoding')")
            _ = try run("insert into notes values (1)")
            try cluster.primary().createSubscriptions(11)
            let crowded = try cluster.primary().command(NewPostgres.upgrade, within: .seconds(300))
            #expect(
                crowded.status == 1 && crowded.output.contains("reduce the subscriptions to 10"), "\(crowded)"
            )
            _ = try run("drop subscription feed11")
            let refused = try cluster.primary().command(NewPostgres.upgrade, within: .seconds(300))
            #expect(refused.output.contains("have no connected consumer: app"), "\(refused)")
            #expect(refused.status == 1 && refused.error.contains("\"app\" has not consumed"), "\(refused)")
            try cluster.until(.counted(2), within: Arena.timeout)

            let consumer = try stream(
                "app", from: try cluster.primary(), into: cluster.directory + "/changes")
            try cluster.until("the consumer streams") {
                try run("select active from pg_replication_slots where slot_name = 'app'") == "t"
            }
            try cluster.primary().upgrade()
            consumer.join()
            #expect(try Files.readText(cluster.directory + "/changes").contains("n[integer]:1"))
            try cluster.primary().order("upgrade", "finish", "--yes")
            _ = try run("insert into notes values (2)")
            try cluster.expectSound(on: NewPostgres.major)
            try cluster.primary().order("switchover")
            let changes = "select string_agg(data, ',') from pg_logical_slot_get_changes('app', null, null) "
            #expect(
                try run(changes + "where data like '%notes%'") == "table public.notes: INSERT: n[integer]:2")
        }

        /// The thread ends when the server stops.
        private func stream(_ slot: String, from node: ClusterNode, into file: String) throws -> Thread {
            let endpoint = node.database
            let server =
                "host=\(endpoint.address) port=\(endpoint.port) "
                + "user=\(endpoint.user) dbname=\(endpoint.database)"
            let words =
                ["env", "PGPASSWORD=\(endpoint.password)", node.postgresBin + "/pg_recvlogical"]
                + ["-d", server, "-S", slot, "--start", "--no-loop", "-f", file]
            return try Thread.start(name: "consumer") { _ = try? Tool.attempt(words, within: .seconds(300)) }
        }
    }
}
