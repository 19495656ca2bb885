import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Upgrades among other features", .tags(.upgrade), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct UpgradeCombinationTests {
        private static let notes = "select string_agg(note, ' ' order by note) from notes"

        private func stage(nodes: Int, wrapper: (Cluster) -> String = { _ in "" }) throws -> RestoreStage {
            let program = try #require(NewPostgres.pgBackRest, "run scripts/fetch/pgbackrest")
            let stage = try RestoreStage(nodes: nodes) {
                try $0.wrapPgBackRest(program, in: wrapper($0))
            }
            try stage.cluster.configureBackups(Cluster.noSchedule)
            return stage
        }

        private func expect(_ notes: String, from flags: [String], _ stage: RestoreStage) throws {
            try stage.withCopy(on: stage.cluster.nodes[0], flags) { copy, _ in
                let restored = try copy.value(Self.notes)
                #expect(restored == notes, "\(flags)")
            }
        }

        @Test("The target chooses the version, through an upgrade and its rollback, and no alarm is raised")
        func everyMoment() throws {
            let stage = try stage(nodes: 3)
            let (cluster, node) = (stage.cluster, try stage.cluster.primary())
            defer { _ = try? cluster.destroy() }
            try node.order("backup", "create")
            try stage.sql("create table notes as select 'a' as note")
            let old = try stage.now()
            try node.upgrade()
            let list = try node.order("backup", "list").output
            #expect(list.contains("Can be restored") && !list.contains("no backup yet"), "\(list)")
            try expect("a", from: ["--to-time", old], stage)
            try stage.expectRefusal(["--latest"], saying: "restore --major \(ChosenPostgres.major)`")
            try node.order("backup", "create")
            try stage.sql("insert into notes values ('b')")
            let (new, reserve) = (try stage.now(), try cluster.reserve())
            func alarms() -> [Substring] {
                cluster.nodes.flatMap { $0.log().matches(of: #/Z error: .*event=.*/#).map(\.0) }
            }
            #expect(alarms() == [])

            try node.order("upgrade", "rollback", "--yes")
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try stage.sql("insert into notes values ('c')")
            try expect("a c", from: ["--latest"], stage)
            try cluster.primary().order("backup", "create")
            try expect("a", from: ["--to-time", old], stage)
            try expect("a b", from: ["--to-time", new], stage)
            try expect("a", from: ["--to-time", new, "--major", "\(ChosenPostgres.major)"], stage)
            #expect(try BackupList(on: node).backups.count == 3)
            // After the rollback the reserve was alone until the others were cloned.
            #expect(alarms().filter { !$0.contains("no synchronous standby answers \(reserve.name)") } == [])
        }

        @Test("A rollback stops nothing while the reserve would not serve")
        func reserveIsTried() throws {
            let cluster = try Arena.makeCluster()
            defer { _ = try? cluster.destroy() }
            try cluster.start()
            try cluster.until(.counted(2), within: Arena.timeout)
            let primary = try cluster.primary()
            try primary.upgrade()
            let (reserve, rules) = (try cluster.reserve(), cluster.directory + "/shared/rules")
            _ = try reserve.stop()
            try primary.order("config", "set", "transaction_timeout=1h")
            try cluster.machine.write("host all /^post all scram-sha-256\n", to: rules)
            try primary.order("access", "set", "--yes", rules)
            try reserve.start()
            let client = try Session(primary.entrance, within: .seconds(10))
            let remedies = [
                ("transaction_timeout", ["config", "reset", "transaction_timeout"]),
                ("regular expression", ["access", "reset", "--yes"]),
            ]
            for (cause, remedy) in remedies {
                try cluster.until("the rollback is refused for the \(cause)") {
                    let outcome = try primary.command("upgrade", "rollback", "--yes", within: .seconds(150))
                    try #require(try primary.view().upgrade?.phase == "switched", "\(outcome)")
                    return outcome.status == 1 && outcome.error.contains(cause)
                }
                try client.run("create table if not exists alive ()")
                try #require(try primary.command(remedy).status == 0)
            }
            try primary.order("upgrade", "rollback", "--yes")
            try cluster.expectSound(on: ChosenPostgres.major)
        }

        @Test("An upgrade does not go on while WAL of the old version is not archived")
        func failingArchive() throws {
            let stage = try stage(nodes: 1) { cluster in
                """
                case "$*" in *pg_wal/*)
                    test -e \(cluster.directory)/away && grep -qf \(cluster.directory)/away postmaster.pid &&
                        { echo 'ERROR: the repository is away' >&2; exit 1; } ;;
                esac
                """
            }
            let (cluster, node) = (stage.cluster, stage.cluster.nodes[0])
            defer { _ = try? cluster.destroy() }
            for (state, words) in [("ready", "the repository is away"), ("stopping", "is not archived")] {
                try cluster.machine.write(state + "\n", to: cluster.directory + "/away")
                try cluster.until("the archive is up to date") { try node.shows("archive_failing", 0) }
                let outcome = try node.command(NewPostgres.upgrade, within: .seconds(300))
                #expect(outcome.status == 1 && (outcome.output + outcome.error).contains(words), "\(outcome)")
                #expect(node.dataVersion == ChosenPostgres.major)
            }
            try cluster.until(.writable, within: Arena.timeout)
        }

        @Test("A view that the new version refuses is named, with its database, the error and a log")
        func refusedView() throws {
            let stage = try RestoreStage(nodes: 1)
            let node = stage.cluster.nodes[0]
            defer { _ = try? stage.cluster.destroy() }
            // Each of these has lost a column in a later version.
            let catalog = ChosenPostgres.major < 17 ? "pg_stat_bgwriter" : "pg_stat_wal"
            try stage.sql("create view figures as select * from \(catalog)")
            let outcome = try node.command(NewPostgres.upgrade + ["--dry-run"], within: .seconds(300))
            #expect(outcome.status == 1)
            for words in [#"VIEW "public.figures""#, #"in database "postgres""#, "does not exist"] {
                #expect(outcome.output.contains(words), "\(outcome.output)")
            }
            let log = try #require(outcome.output.firstMatch(of: #/\(log: (\S+)\)/#)?.1)
            #expect(try Files.readText(String(log)).contains("CREATE VIEW"))
        }
    }
}
