import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Backups from before a major upgrade", .requiresRoot, .requiresPostgres, .requiresHerd)
    struct UpgradeRestoreTests {
        @Test("They give a copy beside the upgraded cluster, and a new cluster on its machines")
        func wayBack() throws {
            let pgBackRest = try #require(Machine.newestPgBackRest, "run scripts/pgbackrest")
            let stage = try RestoreStage(nodes: 2) { herd in
                let program = herd.directory + "/pgbackrest"
                let script = """
                    #!/bin/sh
                    case "$*" in *stanza-upgrade*)
                        [ -e \(program).works ] || { echo 'ERROR: away' >&2; exit 1; } ;;
                    esac
                    exec \(pgBackRest) "$@"

                    """
                try herd.machine.write(script, to: program, mode: 0o755)
                for node in herd.nodes { try node.configure(["pgbackrest_program": program]) }
            }
            let herd = stage.herd
            defer { _ = try? herd.destroy() }
            try herd.configureBackups(Herd.noSchedule)
            let node = try herd.primary()
            try node.order("backup", "create")
            try stage.sql("create table notes as select 'before' as note")
            try node.upgrade()
            try stage.sql("insert into notes values ('after')")
            try herd.until("the status says that the repository fails") {
                try node.order("status").output.contains("is tried again")
            }
            try herd.machine.write("", to: herd.directory + "/pgbackrest.works")
            try herd.until("the upgrade finishes by itself") { try node.view().upgrade?.phase == "finished" }
            try node.order("backup", "create")

            let (notes, old) = ("select string_agg(note, ' ') from notes", "\(ChosenPostgres.major)")
            try stage.withCopy(on: node, ["--latest", "--major", old]) { copy, _ in
                let restored = try copy.value(notes)
                #expect(restored == "before")
            }
            try stage.expectRefusal(["--latest", "--major", "13"], saying: "no backup of Postgres 13")

            for member in herd.nodes { _ = try member.stop() }
            for member in herd.nodes {
                let state = ["state.a", "state.b"].map { "\(member.stateDirectory)/\($0)" }
                try Tool.run(["rm", "-rf", member.dataDirectory] + state)
                try member.configure(["bootstrap_expect": member === node ? "1" : nil])
            }
            try node.order(
                "restore", "--latest", "--major", old, "--new-cluster", "--repository", herd.repository,
                within: .seconds(180))
            try node.start()
            try herd.until(.whole([node.name]), seenBy: [node], within: Arena.patience)
            try herd.others(than: node)[0].start()
            try herd.until(herd.isWhole, within: Arena.patience)
            for member in herd.nodes {
                #expect(try member.value(notes) == "before" && member.dataVersion == ChosenPostgres.major)
            }
        }
    }
}
