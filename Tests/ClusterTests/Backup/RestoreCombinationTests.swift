import FoundationEssentials
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Restores after all that has changed", .tags(.backupFaults), .serialized, .requiresRoot,
        .requiresPostgres, .requiresCluster
    )
    struct RestoreCombinationTests {
        private static let notes = "select string_agg(note, ' ' order by note) from notes"

        @Test("A new cluster has the last rules and no copy's timeline, and the old data keeps its WAL")
        func wholeCluster() throws {
            let stage = try RestoreStage(nodes: 2) { cluster in
                for node in cluster.nodes { try node.configure(["wal_directory": node.directory + "/wal"]) }
            }
            let (cluster, node) = (stage.cluster, try stage.cluster.primary())
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule)
            try stage.sql("create table notes as select 'a' as note")
            try node.order("backup", "create")
            let rules = "host all clerk all reject\nhost all all all scram-sha-256\n"
            try cluster.machine.write(rules, to: stage.shared + "/rules")
            // The note in the repository gets shorter again.
            try cluster.machine.write(
                "# \(String(repeating: "x", count: 500))\n" + rules, to: stage.shared + "/long")
            try node.order("access", "set", "--yes", stage.shared + "/long")
            try cluster.until("the repository has the first rules") {
                try stage.stored(in: "archive", "matriarch.json").contains {
                    try Files.readText($0).contains("xxx")
                }
            }
            try node.order("access", "set", "--yes", stage.shared + "/rules")
            try node.archiveFromPlainCopy(of: cluster, running: "insert into notes values ('foreign')")
            #expect(try node.order("backup", "list").output.contains("has archived timeline 2"))
            try stage.sql("insert into notes values ('b')")
            try cluster.until("the repository knows of both") {
                try stage.stored(in: "archive", "matriarch.json").contains {
                    try Files.readText($0).contains(#/(?=.*clerk).*\[2\]/#)
                }
            }

            for member in cluster.others(than: node) + [node] { _ = try member.stop() }
            for member in cluster.nodes {
                let state = ["state.a", "state.b"].map { "\(member.stateDirectory)/\($0)" }
                try Tool.run(["mkdir", member.directory + "/before"])
                try Tool.run(["mv", member.dataDirectory] + state + [member.directory + "/before"])
                try member.configure(["bootstrap_expect": member === node ? "1" : nil])
            }
            try node.order(
                "restore", "--latest", "--new-cluster", "--repository", cluster.repository,
                within: .seconds(180)
            )
            try node.start()
            try cluster.until(.whole([node.name]), seenBy: [node], within: Arena.timeout)
            try cluster.others(than: node)[0].start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            #expect(try node.value(Self.notes) == "a b")
            #expect(try node.order("access", "show").output.contains("clerk"))
            for member in cluster.nodes {
                #expect(try notes(in: member.directory + "/before/data", stage).contains("a b"))
            }
        }

        /// Runs Postgres on data that was set aside.
        private func notes(in directory: String, _ stage: RestoreStage) throws -> String {
            try Tool.run(["rm", "-f", directory + "/standby.signal"])
            let script = #"echo "$2" | "$0" --single -D "$1" -c archive_mode=off postgres"#
            let program = stage.cluster.nodes[0].postgresBin + "/postgres"
            return try Tool.run(
                stage.cluster.machine.asPostgres + ["sh", "-c", script, program, directory, Self.notes])
        }

        @Test("A switchover does not take the timeline of a copy")
        func foreignTimeline() throws {
            let stage = try RestoreStage(nodes: 3)
            let (cluster, node) = (stage.cluster, try stage.cluster.primary())
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule)
            try stage.sql("create table notes as select 'a' as note")
            try node.order("backup", "create")
            try node.archiveFromPlainCopy(of: cluster, running: "insert into notes values ('foreign')")
            try node.order("switchover")
            #expect(try cluster.primary().view().timeline == 3)
            try stage.sql("insert into notes values ('b')")
            for note in try stage.stored(in: "archive", "matriarch.json") {
                try Tool.run(["truncate", "-s5", note])
            }
            try stage.withCopy(on: node, ["--latest"]) { copy, _ in
                let restored = try copy.value(Self.notes)
                #expect(restored == "a b")
            }
            #expect(try node.order("backup", "list").output.contains("has archived timeline 2"))
        }

        @Test("Nor does it while an earlier look at the repository is still running")
        func foreignTimelineDuringALook() throws {
            let stage = try RestoreStage(nodes: 3) { cluster in
                let (program, shared) = (cluster.machine.pgBackRest, cluster.directory + "/shared")
                let hold = """
                    case "$*" in *history\\$*) if rm \(shared)/hold 2>/dev/null; then
                        \(program) "$@"; until test -e \(shared)/go; do sleep 0.1; done; exec sleep 0.7
                    fi ;; esac
                    """
                try cluster.wrapPgBackRest(program, in: hold)
            }
            let (cluster, node) = (stage.cluster, try stage.cluster.primary())
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule)
            try node.order("backup", "create")
            try cluster.machine.write("", to: stage.shared + "/hold")
            try cluster.until("a look is held", within: Arena.timeout) {
                !Files.exists(stage.shared + "/hold")
            }
            try node.archiveFromPlainCopy(of: cluster, running: "create table copied ()")
            try cluster.machine.write("", to: stage.shared + "/go")
            try node.order("switchover")
            #expect(try cluster.primary().view().timeline == 3)
        }

        @Test("After a failover that took a copy's timeline, a switchover and a backup mend the archive")
        func foreignTimelineAtAFailover() throws {
            let stage = try RestoreStage(nodes: 3) { cluster in
                let blind = "case \"$*\" in *history\\$*) test -e \(cluster.directory)/blind && exit ;; esac"
                try cluster.wrapPgBackRest(cluster.machine.pgBackRest, in: blind)
            }
            let (cluster, node) = (stage.cluster, try stage.cluster.primary())
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule + ["--archive-timeout", "5s"])
            try stage.sql("create table notes as select 'a' as note")
            try node.order("backup", "create")
            try cluster.machine.write("", to: cluster.directory + "/blind")
            try node.archiveFromPlainCopy(of: cluster, running: "insert into notes values ('foreign')")
            try node.losePower()
            let survivor = cluster.others(than: node)[0]
            try cluster.until(.primary(isNot: node.name), seenBy: [survivor], within: Arena.timeout)
            try Files.removeDurably(cluster.directory + "/blind")
            try node.returnPower()
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
            try #require(try cluster.primary().view().timeline == 2)
            try stage.sql("insert into notes values ('b')")
            _ = try cluster.primary().switchWAL()
            try cluster.until("the status has the cause", within: Arena.timeout) {
                try cluster.primary().order("status", "--json").output.contains("different checksum")
            }

            try survivor.order("switchover")
            try survivor.order("backup", "create", within: .seconds(120))
            try stage.sql("insert into notes values ('c')")
            try stage.withCopy(on: survivor, ["--latest"]) { copy, _ in
                let restored = try copy.value(Self.notes)
                #expect(restored == "a b c")
            }
            try cluster.until("the alarm ends", within: Arena.timeout) {
                try cluster.primary().shows("archive_failing", 0)
            }
        }

        @Test("A new cluster does not take the tablespace of the data that was set aside")
        func tablespaceSetAside() throws {
            let stage = try RestoreStage(nodes: 1)
            let (cluster, node) = (stage.cluster, stage.cluster.nodes[0])
            defer { _ = try? cluster.destroy() }
            let (space, before) = (stage.shared + "/space", stage.shared + "/before")
            for directory in [space, before] { try cluster.machine.makeDirectory(directory) }
            try cluster.configureBackups(Cluster.noSchedule)
            try stage.sql(
                "create tablespace space location '\(space)'",
                "create table notes tablespace space as select 'a' as note")
            try node.order("backup", "create")
            try node.stop()
            let state = ["state.a", "state.b"].map { "\(node.stateDirectory)/\($0)" }
            try Tool.run(["mv", node.dataDirectory] + state + [before])
            let words = ["restore", "--latest", "--new-cluster", "--repository", cluster.repository]
            let refused = try node.command(words, within: .seconds(180))
            #expect(refused.status != 0 && refused.error.contains(space), "\(refused)")
            #expect(try notes(in: before + "/data", stage).contains(#"= "a""#))

            let link = before + "/data/pg_tblspc/" + (try Files.list(before + "/data/pg_tblspc")[0])
            try Tool.run(["mv", space, before])
            try cluster.machine.makeDirectory(space)
            try Tool.run(["ln", "-sfn", before + "/space", link])
            try node.demand(words, within: .seconds(180))
            try node.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try stage.sql("insert into notes values ('b')", "checkpoint")
            #expect(try node.value(Self.notes) == "a b")
            #expect(try notes(in: before + "/data", stage).contains(#"= "a""#))
        }

        @Test("Settings that no longer fit do not stop a restore, and one that fails goes on where it was")
        func changedSettings() throws {
            let stage = try RestoreStage(nodes: 1)
            let (cluster, node) = (stage.cluster, stage.cluster.nodes[0])
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule)
            let main = node.dataDirectory + "/postgresql.conf"
            let before = try Files.readText(main)
            let gone = "include '/gone/x.conf'\nlc_monetary = 'xx_XX'\nshared_preload_libraries = 'gone'\n"
            try cluster.machine.write(gone + before, to: main)
            try node.order("backup", "create")
            try cluster.machine.write(before, to: main)
            try node.order("config", "set", "max_prepared_transactions=5")
            try node.order("restart", node.name)
            try stage.sql("begin", "create table notes as select 'a' as note", "prepare transaction 'half'")
            let (time, segment) = (try stage.now(), try node.switchWAL())
            try cluster.until("the segment is archived") {
                try !stage.stored(in: "archive", segment + "-*.zst").isEmpty
            }

            let file = try #require(try stage.stored(in: "archive", segment + "-*.zst").first)
            try Tool.run(["chmod", "0", file])
            let copy = try RestoredPostgres(beside: node)
            defer { try? copy.remove() }
            let failed = try node.command(copy.words(to: "--to-time", time), within: .seconds(180))
            #expect(failed.status == 1 && failed.error.contains("repeat the command"), "\(failed)")
            #expect(try Files.readText(copy.directory + "/matriarch.restoring/replay.log").contains("FATAL"))
            #expect(try node.command(copy.words(to: "--latest")).error.contains("holds a failed restore"))

            try Tool.run(["chmod", "640", file])
            try cluster.machine.write("", to: copy.directory + "/copied-once")
            let said = try node.demand(copy.words(to: "--to-time", time), within: .seconds(180))
            #expect(said.contains("max_prepared_transactions was raised"), "\(said)")
            #expect(said.contains("removed from shared_preload_libraries: gone"), "\(said)")
            #expect(Files.exists(copy.directory + "/copied-once"))
            let session = try Session(copy.endpoint, within: .seconds(30))
            try session.run("commit prepared 'half'")
            #expect(try session.value(Self.notes) == "a")
        }

        @Test("An operator's archive_command that fails has its own error in the status, without its secrets")
        func ownCommand() throws {
            let stage = try RestoreStage(nodes: 1)
            let (cluster, node) = (stage.cluster, stage.cluster.nodes[0])
            defer { _ = try? cluster.destroy() }
            let place = stage.shared + "/archive"
            let command = "echo key sesame-4711 >&2; cp %p \(place)/%f"
            try node.order("config", "set", "archive_command=" + command)
            try cluster.until("Postgres has the command") { try stage.sql("show archive_command") == command }
            _ = try node.switchWAL()
            try cluster.until("the status has the cause", within: Arena.timeout) {
                try node.order("status", "--json").output.contains(#/No such file.*archive_command\.log/#)
            }
            #expect(try !node.order("status", "--json").output.contains("sesame"))
            try cluster.machine.makeDirectory(place)
            try cluster.until("the alarm ends", within: Arena.timeout) {
                try node.shows("archive_failing", 0)
            }
        }

        @Test("A slow archive raises the alarm and shows its RPO, and a failing one pgBackRest's error")
        func slowArchive() throws {
            let stage = try RestoreStage(nodes: 1) { cluster in
                let slow = "case \"$*\" in *pg_wal/*) test -e \(cluster.directory)/slow && sleep 8 ;; esac"
                try cluster.wrapPgBackRest(cluster.machine.pgBackRest, in: slow)
            }
            let (cluster, node) = (stage.cluster, stage.cluster.nodes[0])
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule + ["--archive-timeout", "20s"])
            try cluster.machine.write("", to: cluster.directory + "/slow")
            let segments = try (0..<11).map { _ in try node.switchWAL() }
            try cluster.until("the alarm is raised", within: Arena.timeout) {
                node.log().contains(#/too slow: \d+ WAL segments are waiting.*event=archive-fails/#)
            }
            #expect(try node.order("status").output.contains(#/RPO at most [4-9]\d s/#))
            #expect(try node.get("/metrics").body.contains(#/matriarch_archive_rpo_seconds\{.*\} [4-9]\d/#))
            // The parallel pushes are ahead of what Postgres has been told.
            #expect(try !stage.stored(in: "archive", segments[10] + "-*").isEmpty)
            try Files.removeDurably(cluster.directory + "/slow")
            try cluster.until("the alarm ends") { try node.shows("archive_failing", 0) }

            try Tool.run(["chmod", "-R", "a-w", cluster.repository])
            _ = try node.switchWAL()
            try cluster.until("the status has the cause", within: Arena.timeout) {
                try node.order("status", "--json").output.contains(#/Permission denied.*archive-push\.log/#)
            }
            try Tool.run(["chmod", "-R", "u+w", cluster.repository])
            try cluster.until("the alarm ends", within: Arena.timeout) {
                try node.shows("archive_failing", 0)
            }
        }
    }
}
