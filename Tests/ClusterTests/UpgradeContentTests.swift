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

        @Test("A failure of pg_upgrade that the rehearsal can't see ends with the old version")
        func failure() throws {
            try Arena.trial(on: try Arena.makeHerd(), once: .counted(2)) { herd, trial in
                let primary = try herd.primary()
                let foreign = primary.dataDirectory + ".upgrade"
                try herd.machine.makeDirectory(foreign)
                try herd.machine.write("15", to: foreign + "/PG_VERSION")
                let refused = try primary.command(NewPostgres.upgrade, within: .seconds(240))
                #expect(
                    refused.status == 1 && refused.error.contains("move that directory away"), "\(refused)")
                try Files.removeDurably(foreign + "/PG_VERSION")

                let command = try BackgroundCommand(NewPostgres.upgrade, on: primary)
                try herd.until("it is prepared", within: .seconds(240)) {
                    try primary.view().upgrade?.phase == "preparing"
                }
                try Session(primary.database, within: .seconds(10)).run("create table late (handler regproc)")
                let outcome = try command.outcome(in: herd)
                #expect(outcome.status == 1 && outcome.error.contains("late.handler"), "\(outcome)")
                try herd.expectSound(on: ChosenPostgres.major)
                try trial.writesGoOn(through: herd.entrances)
                try trial.expectNothingLost()
            }
        }
    }
}
