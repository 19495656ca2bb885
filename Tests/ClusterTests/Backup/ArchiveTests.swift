import FoundationEssentials
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "The archive has no hole after a failover", .tags(.backups), .serialized, .requiresRoot,
        .requiresPostgres,
        .requiresCluster)
    struct ArchiveTests {
        @Test("A command that refuses known names")
        func command() throws {
            try ArchiveStory.tell { story in
                let file = story.place + "/%f"
                try story.cluster.primary().order(
                    "config", "set", "archive_command=test ! -f \(file) && cp %p \(file)")
                return "cp \(file) %p"
            }
        }
    }

    @Suite(
        "No other archive has a hole either", .tags(.backupFaults), .serialized, .requiresRoot,
        .requiresPostgres, .requiresCluster)
    struct ArchiveFaultTests {
        @Test("An archive_library", .enabled(if: ChosenPostgres.major >= 15))
        func library() throws {
            try ArchiveStory.tell { story in
                try story.cluster.primary().order(
                    "config", "set", "archive_library=basic_archive",
                    "basic_archive.archive_directory=\(story.place)")
                return "cp \(story.place)/%f %p"
            }
        }

        @Test("An operator's own pgBackRest, asynchronous")
        func pgBackRest() throws {
            try ArchiveStory.tell { story in
                let (cluster, primary) = (story.cluster, try story.cluster.primary())
                let tool =
                    "\(cluster.machine.pgBackRest) --stanza=own "
                    + "--repo1-path=\(story.place) --log-level-file=off"
                let create = "--lock-path=$PWD/../run --pg1-path=$PWD stanza-create --no-online"
                try story.shell("cd \(primary.dataDirectory); \(tool) \(create)")
                let own = "--pg1-path=$PWD --lock-path=$PWD/../run --spool-path=$PWD/../run"
                let push =
                    "\(tool) \(own) --archive-async --archive-timeout=5 --compress-type=lz4 archive-push %p"
                try cluster.primary().order("config", "set", "archive_command=\(push)")
                return "\(tool) --pg1-path=$PWD archive-get %f %p"
            }
        }
    }
}

/// The primary dies with three segments that it could not archive, and stays away.
private struct ArchiveStory {
    let cluster: Cluster
    var place: String { cluster.directory + "/archive" }

    /// - Parameter setUp: turns archiving on, and returns the `restore_command`.
    static func tell(setUp: (ArchiveStory) throws -> String) throws {
        let story = ArchiveStory(cluster: try Arena.makeCluster())
        let cluster = story.cluster
        try cluster.start()
        try cluster.until(cluster.isWhole, within: Arena.timeout)
        try cluster.until(.counted(2), within: Arena.timeout)
        try cluster.machine.makeDirectory(story.place)
        do {
            let restoreCommand = try setUp(story)
            try story.loseThePrimary()
            #expect(try story.restoredRows(by: restoreCommand) == "5")
        } catch {
            Issue.record("logs: \(try cluster.keepLogs())")
            throw error
        }
        try cluster.destroy()
    }

    @discardableResult
    func shell(_ script: String) throws -> String {
        try Tool.run(
            ["runuser", "-u", "postgres", "--", "sh", "-ec", "cd /; " + script], within: Arena.timeout)
    }

    private func loseThePrimary() throws {
        let old = try cluster.primary()
        try cluster.until("every member holds WAL for the archive", within: Arena.timeout) {
            let held = "select count(*) from pg_replication_slots where slot_name = 'matriarch_archive'"
            return cluster.nodes.allSatisfy {
                (try? Session($0.database, within: .seconds(5)).value(held)) == "1"
            }
        }
        let session = try Session(old.database, within: .seconds(10))
        try session.run("create table treasure (n int)")
        try shell(
            "\(old.postgresBin)/pg_basebackup -h \(old.runtimeDirectory) -p 5433 -U matriarch_admin -c fast "
                + "-D \(place)/base")
        try cluster.archiveAll(on: old)

        try shell("chmod -R a-w \(place)")
        for row in 1...3 { try session.run("insert into treasure values (\(row)); select pg_switch_wal()") }
        try session.run("insert into treasure values (4)")
        try old.losePower()
        try shell("chmod -R u+w \(place)")
        let others = cluster.others(than: old)
        var successor: ClusterNode?
        try cluster.until("another member takes over", within: Arena.timeout) {
            successor = others.first { (try? $0.get("/primary"))?.status == 200 }
            return successor != nil
        }
        let new = try #require(successor)
        try Session(new.database, within: .seconds(10)).run(
            "insert into treasure values (5)", within: Arena.timeout)
        try cluster.archiveAll(on: new)
        #expect(try !new.command("events").output.contains("take a new base backup"))
    }

    private func restoredRows(by restoreCommand: String) throws -> String {
        let (base, bin) = (place + "/base", cluster.nodes[0].postgresBin)
        let settings = """
            restore_command = '\(restoreCommand)'
            hot_standby = off
            archive_mode = off
            listen_addresses = ''
            unix_socket_directories = '\(base)'

            """
        try cluster.machine.write(settings, to: base + "/matriarch.conf")
        try cluster.machine.write("local all all trust\n", to: base + "/pg_hba.conf")
        let rows = try shell(
            """
            cd \(base); touch recovery.signal
            trap '\(bin)/pg_ctl -s -D . -m immediate stop' EXIT
            \(bin)/pg_ctl -s -D \(base) -l log start || { cat log >&2; exit 1; }
            until \(bin)/pg_isready -q -h \(base); do test -e postmaster.pid; sleep 0.1; done
            \(bin)/psql -h \(base) -U matriarch_admin postgres -Atc 'select count(*) from treasure'
            """)
        return rows.filter { !$0.isWhitespace }
    }
}
