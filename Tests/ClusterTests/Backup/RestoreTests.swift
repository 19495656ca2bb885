import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Restores", .tags(.backups), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct RestoreTests {
        private static let count = "select count(*) from orders"

        @Test("A dropped table comes back across a failover, in a copy and in a new cluster")
        func droppedTable() throws {
            let stage = try RestoreStage(nodes: 3)
            let cluster = stage.cluster
            defer { _ = try? cluster.destroy() }
            try stage.expectRefusal(["--latest"], saying: "backup configure")
            let phrase = ["--passphrase-file", stage.shared + "/phrase"]
            try cluster.machine.write("correct horse battery staple\n", to: phrase[1])
            try cluster.configureBackups(Cluster.noSchedule + phrase)
            let first = try cluster.primary()
            try first.order("backup", "create")
            try stage.sql("create table orders as select generate_series(1, 100) as id")
            try first.losePower()
            let survivors = cluster.others(than: first)
            try cluster.until(.primary(isNot: first.name), seenBy: survivors, within: Arena.timeout)
            let time = try stage.sql("insert into orders values (101)", "select clock_timestamp()")
            try stage.sql("drop table orders")

            let primary = try cluster.primary()
            let standby = try #require(survivors.first { $0.name != primary.name })
            try stage.withCopy(on: standby, ["--to-time", time], asRoot: true) { copy, _ in
                #expect(try copy.value(Self.count) == "101")
                // It waits for no standby.
                try copy.run("insert into orders values (102)")
            }
            let verified = try primary.order("backup", "verify")
            #expect(verified.output.contains("verified: \(standby.name) restored"))
            #expect(!Files.exists(standby.dataDirectory + ".verify"))
            #expect(try primary.order("status", "--json").output.contains(#""verified":{"#))

            let repository = ["--repository", cluster.repository]
            try cluster.machine.write("another passphrase entirely\n", to: stage.shared + "/wrong")
            try stage.expectRefusal(
                ["--latest", "--passphrase-file", stage.shared + "/wrong"] + repository, saying: "passphrase")
            let occupied = try primary.command(
                ["restore", "--latest", "--new-cluster"] + repository + phrase)
            #expect(occupied.status == 1 && occupied.error.contains("empty node"))
            try beginCluster(["--to-time", time] + repository + phrase, apartFrom: stage)
            try cluster.destroy()
        }

        @Test("Much WAL is fetched ahead of its replay, and no process is left")
        func muchWAL() throws {
            let stage = try RestoreStage(nodes: 1)
            defer { _ = try? stage.cluster.destroy() }
            try stage.cluster.configureBackups(Cluster.noSchedule)
            let primary = try stage.cluster.primary()
            try stage.sql("create table orders (id int)")
            try primary.order("backup", "create")
            for _ in 1...20 { try stage.sql("insert into orders values (1)", "select pg_switch_wal()") }
            let time = try stage.sql("select clock_timestamp()")
            for _ in 1...5 { try stage.sql("insert into orders values (2)", "select pg_switch_wal()") }
            for (goal, count) in [(["--to-time", time], "20"), (["--latest"], "25")] {
                try stage.withCopy(on: primary, goal) { copy, _ in

                    let found = try copy.value(Self.count)
                    #expect(found == count)
                }
                #expect(
                    !primary.processes.contains { ProcessTable.title(of: $0.pid).contains("archive-get") })
            }
        }

        private func beginCluster(_ flags: [String], apartFrom old: RestoreStage) throws {
            let new = try RestoreStage(nodes: 2) { cluster in
                try cluster.nodes[0].configure(["bootstrap_expect": "1"])
                try cluster.nodes[1].configure(["bootstrap_expect": nil])
                let outcome = try cluster.nodes[0].command(
                    ["restore", "--new-cluster"] + flags, within: .seconds(180))
                try #require(outcome.status == 0, "\(outcome)")
            }
            defer { _ = try? new.cluster.destroy() }
            #expect(
                try Session(new.cluster.nodes[1].database, within: .seconds(30)).value(Self.count) == "101")
            let identifier = "select system_identifier from pg_control_system()"
            #expect(try new.sql(identifier) != old.sql(identifier))
            #expect(try !new.sql("show archive_command").contains("pgbackrest"))
            try new.cluster.destroy()
        }

        @Test(
            "A copy keeps out of tablespaces and archive; bad targets and a damaged repository fail clearly",
            .tags(.backupFaults))
        func alone() throws {
            let stage = try RestoreStage(nodes: 1)
            let node = stage.cluster.nodes[0]
            defer { _ = try? stage.cluster.destroy() }
            try stage.cluster.configureBackups(Cluster.noSchedule)
            try stage.expectRefusal(["--latest"], saying: "no backup")
            try addTablespace("early", stage)
            try node.order("backup", "create")
            try addTablespace("gone", stage)
            try stage.sql("drop table gone", "drop tablespace gone")
            try addTablespace("late", stage)
            let position = try stage.sql("select pg_current_wal_insert_lsn()")
            let segment = try stage.sql(
                "delete from early", "delete from late", "select pg_walfile_name(pg_switch_wal())")
            try stage.sql("checkpoint")
            try stage.withCopy(on: node, ["--to-lsn", position]) { copy, directory in
                #expect(try copy.value("select count(*) from early, late") == "100")
                #expect(try Files.list(directory + "/pg_tblspc").count == 2)
                try copy.run("drop table early, late")
                try copy.run("checkpoint")
                try stage.control(directory, "restart")
                let search = ["grep", "-r", "pgbackrest", directory, "--include=*.conf", "--include=*.opts"]
                #expect(try Tool.attempt(search, within: .seconds(60)).status == 1)
            }
            #expect(try stage.stored(in: "archive", "00000002*").isEmpty)
            #expect(
                try stage.sql("select pg_relation_size('early') > 0 and pg_relation_size('late') > 0") == "t")
            try refusals(stage)
            try damage(stage, segment: segment)
            try stage.cluster.destroy()
        }

        private func addTablespace(_ name: String, _ stage: RestoreStage) throws {
            let path = "\(stage.shared)/\(name)"
            try stage.cluster.machine.makeDirectory(path)
            try stage.sql(
                "create tablespace \(name) location '\(path)'",
                "create table \(name) with (autovacuum_enabled = off) tablespace \(name) "
                    + "as select generate_series(1, 10)"
            )
        }

        private func refusals(_ stage: RestoreStage) throws {
            try stage.expectRefusal(
                ["--to-time", "2 days ago"], saying: "the nearest possible target is '20")
            try stage.expectRefusal(["--to-time", "2999-01-01 00:00"], saying: "in the future")
            try stage.expectRefusal(["--to-time", "teatime"], saying: "is not a time", status: 64)
            try stage.expectRefusal(["--latest", "--to-lsn", "0/1"], saying: "give one of", status: 64)
            try stage.expectRefusal(["--latest", "--directory", stage.shared], saying: "the cluster's")
            try stage.expectRefusal(
                ["--latest", "--directory", stage.cluster.directory + "/bin"], saying: "not empty")
            let inside = stage.cluster.nodes[0].dataDirectory + "/copy"
            try stage.expectRefusal(["--latest", "--directory", inside], saying: "the cluster's")
            let port = try RestoreStage.freePort()
            let socket = try Sockets.listen(
                on: try #require(SocketAddress(host: "127.0.0.1", port: UInt16(port))))
            defer { close(socket) }
            try stage.expectRefusal(["--latest", "--port", "\(port)"], saying: "port \(port)")
        }

        private func damage(_ stage: RestoreStage, segment: String) throws {
            let node = stage.cluster.nodes[0]
            func expectFailures(saying words: String) throws {
                try stage.expectRefusal(["--latest"], saying: words)
                let test = try node.command("backup", "verify", within: .seconds(180))
                #expect(test.status == 1 && test.error.contains(words), "\(test)")
                #expect(!Files.exists(node.dataDirectory + ".verify"))
            }
            let file = try #require(try stage.stored(in: "archive", segment + "-*").first)
            try Tool.run(["truncate", "-s", "100", file])
            try expectFailures(saying: "did not reach")
            // Without a target, Postgres itself would call this a success.
            try stage.expectRefusal(
                ["--latest", "--repository", stage.cluster.repository], saying: "did not reach")
            let bundle = try #require(try stage.stored(in: "backup", "1").first)
            try Tool.run(["truncate", "-s", "1000", bundle])
            try expectFailures(saying: "can't be restored: pgBackRest")
            try Files.removeDurably(file)
            try stage.expectRefusal(
                ["--latest", "--repository", stage.cluster.repository], saying: "lacks \(segment)")
            #expect(try node.order("events").output.contains("the restore test on \(node.name) failed"))
        }
    }
}
