import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("What a major upgrade carries", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct UpgradeContentTests {
        @Test(
            "Tablespaces, wal_directory, settings and backups go along, also back; an absent member is cloned"
        )
        func everything() throws {
            let pgBackRest = try #require(Machine.newestPgBackRest, "run scripts/pgbackrest")
            let herd = try Arena.makeHerd(nodes: 4, settings: ["pgbackrest_program": pgBackRest])
            for node in herd.nodes { try node.configure(["wal_directory": node.volume + "/wal"]) }
            try Arena.trial(on: herd, once: .counted(3)) { herd, trial in
                let space = herd.nodes[0].volume + "/fast"
                for node in herd.nodes { try node.makeDirectory(onVolume: "fast") }
                let session = try Session(try herd.primary().database, within: .seconds(10))
                try session.run("create tablespace fast location '\(space)'")
                try session.run("create table spaced tablespace fast as select generate_series(1, 1000) n")
                try herd.primary().order("config", "set", "work_mem=7MB")
                try herd.configureBackups(Herd.noSchedule)
                try herd.primary().order("backup", "create")
                func expectContent(on major: Int) throws {
                    try herd.expectSound(on: major)
                    for node in herd.nodes {
                        #expect(try node.value("select count(*) from spaced") == "1000")
                        #expect(try node.value("show work_mem") == "7MB")
                        #expect(
                            try Files.list(node.ownVolume + "/fast").map { $0.prefix(5) } == ["PG_\(major)"])
                        let link = try Tool.run(["readlink", node.dataDirectory + "/pg_wal"])
                        #expect(link.hasPrefix(node.volume + "/wal"))
                    }
                    try herd.primary().order("backup", "create")
                    try herd.primary().order("backup", "verify", within: .seconds(240))
                }

                try herd.primary().upgrade()
                try herd.primary().order("upgrade", "rollback", "--yes")
                try expectContent(on: ChosenPostgres.major)

                try herd.until(.counted(3), within: Arena.patience)
                let view = try herd.primary().view()
                let away = try herd.node(try #require(view.members.first { !$0.voter }).name)
                try away.losePower()
                try herd.until(
                    Condition("it is away") { $0.member(away.name)?.reachable == false },
                    seenBy: herd.others(than: away))
                let before = Moment.current
                #expect(try herd.primary().upgrade().contains("\(away.name) is not waited for"))
                try herd.primary().order("upgrade", "finish")
                try away.returnPower()
                try expectContent(on: NewPostgres.major)
                #expect(
                    try trial.writer.lost(readingFrom: herd.primary().entrance).allSatisfy { $0.at < before })
            }
        }

        @Test("An adopted primary alone has another first role, no checksums and other segments")
        func adopted() throws {
            let herd = try Herd.forAdoption(joiners: 1)
            defer { _ = try? herd.destroy() }
            var old = OldPostgres(on: herd.nodes[0])
            old.superuser = "dba"
            try old.create("--encoding=LATIN1 --locale=C --wal-segsize=4 --allow-group-access")
            try old.start()
            try old.sql(
                "create table treasure as select generate_series(1, 42) n; create index on treasure (n)")
            try old.handOver()
            try herd.untilWhole([old])
            let (node, joiner) = (old.node, herd.spares[0])
            let rules = try node.order("access", "show").output
            #expect(try node.upgrade().contains("the only way back is a backup"))
            try herd.until("the upgrade finishes by itself") { try node.view().upgrade?.phase == "finished" }
            #expect(try node.order("access", "show").output == rules)

            // The programs are found again after a restart, and by a new member that has the old ones.
            _ = try node.stop()
            try node.start()
            try herd.untilWhole([old])
            try joiner.start()
            try herd.until(.whole([node.name, joiner.name]), seenBy: [node, joiner], within: Arena.patience)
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
            let herd = try Herd.forAdoption(joiners: 2)
            defer { _ = try? herd.destroy() }
            var olds = (herd.nodes + herd.spares).map { OldPostgres(on: $0) }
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
                try herd.untilWhole(Array(olds.prefix(count)))
            }
            func inodes() throws -> [String] {
                try olds.map { try $0.shell("stat -c %i \($0.node.dataDirectory)/\(file)") }
            }
            let before = try inodes()
            #expect(try olds[0].node.upgrade().contains("\(olds[2].node.name) is not waited for"))
            try herd.until("all have the new version", within: Arena.patience) {
                olds.allSatisfy { $0.node.dataVersion == NewPostgres.major }
            }
            try herd.untilWhole(olds)
            #expect(try inodes() == before)
            for old in olds {
                let server = "-h \(old.node.address) -p 5433"
                #expect(try old.shell("psql -XAt \(server) -c 'select count(*) from treasure'") == "42\n")
            }
        }

        @Test(
            "A logical slot is kept once its consumer has caught up, and goes on after a switchover",
            .enabled(if: ChosenPostgres.major >= 17, "pg_upgrade keeps logical slots from 17 on"))
        func logicalSlot() throws {
            let herd = try Arena.makeHerd()
            defer { _ = try? herd.destroy() }
            try herd.start()
            try herd.until(.counted(2), within: Arena.patience)
            try herd.primary().order("config", "set", "wal_level=logical")
            try herd.until("all wait for a restart") {
                try herd.primary().view().members.allSatisfy(\.pendingRestart)
            }
            try herd.primary().order("restart", "--rolling", within: .seconds(180))
            try herd.until(.counted(2), within: Arena.patience)
            func run(_ text: String) throws -> String? { try herd.primary().value(text) }
            _ = try run("create table notes (n int)")
            _ = try run("select pg_create_logical_replication_slot('app', 'test_decoding')")
            _ = try run("insert into notes values (1)")
            try herd.primary().createSubscriptions(11)
            let crowded = try herd.primary().command(NewPostgres.upgrade, within: .seconds(300))
            #expect(crowded.status == 1 && crowded.output.contains("drop all but 10"), "\(crowded)")
            _ = try run("drop subscription feed11")
            let refused = try herd.primary().command(NewPostgres.upgrade, within: .seconds(300))
            #expect(refused.output.contains("have no consumer: app"), "\(refused)")
            #expect(refused.status == 1 && refused.error.contains("\"app\" has not consumed"), "\(refused)")
            try herd.until(.counted(2), within: Arena.patience)

            let consumer = try stream("app", from: try herd.primary(), into: herd.directory + "/changes")
            try herd.until("the consumer streams") {
                try run("select active from pg_replication_slots where slot_name = 'app'") == "t"
            }
            try herd.primary().upgrade()
            consumer.join()
            #expect(try Files.readText(herd.directory + "/changes").contains("n[integer]:1"))
            try herd.primary().order("upgrade", "finish")
            _ = try run("insert into notes values (2)")
            try herd.expectSound(on: NewPostgres.major)
            try herd.primary().order("switchover")
            let changes = "select string_agg(data, ',') from pg_logical_slot_get_changes('app', null, null) "
            #expect(
                try run(changes + "where data like '%notes%'") == "table public.notes: INSERT: n[integer]:2")
        }

        /// The thread ends when the server stops.
        private func stream(_ slot: String, from node: HerdNode, into file: String) throws -> Thread {
            let door = node.database
            let server = "host=\(door.address) port=\(door.port) user=\(door.user) dbname=\(door.database)"
            let words =
                ["env", "PGPASSWORD=\(door.password)", node.postgresBin + "/pg_recvlogical"]
                + ["-d", server, "-S", slot, "--start", "--no-loop", "-f", file]
            return try Thread.start(name: "consumer") { _ = try? Tool.attempt(words, within: .seconds(300)) }
        }
    }
}
