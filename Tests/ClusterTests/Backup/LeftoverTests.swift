import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A restore from what is left", .tags(.backupFaults), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct LeftoverTests {
        private static let count = "select count(*) from orders"

        @Test("A repository that was away in a switchover gets what it has missed, or the other one serves")
        func missedWAL() throws {
            let stage = try RestoreStage(nodes: 2)
            let cluster = stage.cluster
            defer { _ = try? cluster.destroy() }
            try cluster.machine.makeDirectory(stage.shared + "/second")
            try cluster.configureBackups(
                Cluster.noSchedule + ["--second-repository", stage.shared + "/second"])
            try stage.sql("create table orders (id int)")
            try cluster.primary().order("backup", "create", within: .seconds(180))
            /// Returns a time in the middle of the outage.
            func outage(segments: Int, first: () throws -> Void = {}) throws -> String {
                try Tool.run(["chmod", "0", cluster.repository])
                try first()
                try stage.sql("insert into orders values (1)")
                let time = try stage.now()
                var last = ""
                for _ in 1...segments {
                    last = try stage.sql(
                        "insert into orders values (2)", "select pg_walfile_name(pg_switch_wal())")
                }
                try cluster.until("\(last) is archived", within: .seconds(180)) {
                    try stage.sql("select last_archived_wal >= '\(last)' from pg_stat_archiver") == "t"
                }
                try Tool.run(["chmod", "750", cluster.repository])
                try cluster.until("WAL goes to both again", within: .seconds(180)) {
                    let segment = try stage.sql(
                        "insert into orders values (3)", "select pg_walfile_name(pg_switch_wal())")
                    pause(.seconds(1))
                    return try !stage.stored(in: "archive", segment + "-*").isEmpty
                }
                return time
            }

            let early = try outage(segments: 2) { try cluster.primary().order("switchover") }
            let primary = try cluster.primary()
            try cluster.until("the first has no gap", within: Arena.timeout) {
                try !primary.order("backup", "list").output.contains("Gap:")
            }
            #expect(try stage.stored(in: "archive", "00000002.history").count == 1)
            try stage.withCopy(on: primary, ["--to-time", early, "--from", "first"]) { copy, _ in
                let found = try copy.value(Self.count)
                #expect(found == "1")
            }

            let before = try #require(Int(try stage.sql(Self.count)))
            let late = try outage(segments: 70)
            try primary.order("backup", "create", within: .seconds(180))
            try stage.expectRefusal(["--to-time", late, "--from", "first"], saying: "is not possible")
            try stage.withCopy(on: primary, ["--to-time", late]) { copy, _ in
                let found = try copy.value(Self.count)
                #expect(found == "\(before + 1)")
            }
            try cluster.destroy()
        }

        @Test("Nothing builds on a backup whose files are gone, and an emptied repository names its remedy")
        func removedFiles() throws {
            let stage = try RestoreStage(nodes: 1)
            let (cluster, node) = (stage.cluster, stage.cluster.nodes[0])
            defer { _ = try? cluster.destroy() }
            func states() throws -> [String] {
                try node.order("backup", "list").output.matches(of: #/\n\d{8}-\S+ +(\w+) .*  (\w[\w ]*)/#).map
                { "\($0.1): \($0.2)" }
            }
            try cluster.configureBackups(Cluster.noSchedule)
            try stage.sql("create table orders as select 1 as id")
            for kind in ["full", "full", "diff"] { try node.order("backup", "create", "--type", kind) }
            let lost = try #require(try stage.stored(in: "backup", "1").last { $0.contains("F/bundle/") })
            try Files.move(lost, to: stage.shared + "/bin")
            #expect(try node.command("backup", "verify", within: .seconds(180)).status == 1)
            let broken = "its files are missing or damaged"
            #expect(try states() == ["full: ok", "full: " + broken, "diff: " + broken])
            try cluster.until("the repository has a note of it") {
                try stage.stored(in: "archive", "matriarch.json").contains {
                    try Files.readText($0).contains("broken")
                }
            }
            let restored = try stage.withCopy(on: node, ["--latest"]) { copy, _ in
                let found = try copy.value(Self.count)
                #expect(found == "1")
            }
            #expect(restored.error.contains("is restored instead"))

            try Files.move(stage.shared + "/bin", to: lost)
            try node.order("backup", "verify", within: .seconds(180))
            #expect(try states() == ["full: ok", "full: ok", "diff: ok"])
            try Files.removeDurably(lost)
            #expect(try node.command("backup", "verify", within: .seconds(180)).status == 1)
            try node.order("backup", "create", "--type", "diff")
            try node.order("backup", "verify", within: .seconds(180))
            #expect(try states() == ["full: ok", "full: " + broken, "diff: " + broken, "full: ok"])

            for part in ["archive", "backup"] { try Files.removeTree("\(cluster.repository)/\(part)") }
            let remedy = "`matriarch backup configure` again"
            #expect(try node.command("backup", "list").error.contains(remedy))
            try stage.sql("insert into orders values (2)", "select pg_switch_wal()")
            try cluster.until("the alarm has the remedy", within: Arena.timeout) {
                try node.command("alarms").output.split(whereSeparator: \.isWhitespace).joined(separator: " ")
                    .contains(remedy)
            }
            try cluster.configureBackups()
            try node.order("backup", "create", "--type", "diff")
            try node.order("backup", "verify", within: .seconds(180))
            try cluster.untilCheckPasses()
            try cluster.destroy()
        }

        @Test("The backup of a far larger machine becomes a new cluster")
        func smallerMachine() throws {
            let old = try RestoreStage(nodes: 1)
            defer { _ = try? old.cluster.destroy() }
            try old.cluster.configureBackups(Cluster.noSchedule)
            try old.sql(
                "create table orders as select 1 as id", "alter system set shared_buffers = '3TB'",
                "alter system set huge_pages = on")
            let tuned = "# Written by matriarchd for 8388608 MB of memory.\nshared_buffers = 2TB\n"
            try old.cluster.machine.write(
                tuned, to: old.cluster.nodes[0].dataDirectory + "/matriarch_tuning.conf")
            var told = ""
            try old.cluster.nodes[0].order("backup", "create")
            let new = try RestoreStage(nodes: 1) { cluster in
                let words = ["restore", "--latest", "--new-cluster", "--repository", old.cluster.repository]
                let outcome = try cluster.nodes[0].command(words, within: .seconds(180))
                try #require(outcome.status == 0, "\(outcome)")
                told = outcome.output
            }
            defer { _ = try? new.cluster.destroy() }
            #expect(told.contains("shared_buffers = 3145728MB does not fit"), "\(told)")
            #expect(try new.sql(Self.count) == "1")
            let origin = "select sourcefile from pg_settings where name = 'shared_buffers'"
            #expect(try new.sql(origin).hasSuffix("/matriarch_tuning.conf"))
            for each in [old, new] { try each.cluster.destroy() }
        }
    }
}
