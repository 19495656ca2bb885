import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Backups from before a major upgrade", .tags(.upgrade), .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct UpgradeRestoreTests {
        @Test("They give a copy beside the upgraded cluster, and a new cluster on its machines")
        func wayBack() throws {
            let pgBackRest = try #require(NewPostgres.pgBackRest, "run scripts/fetch/pgbackrest")
            let stage = try RestoreStage(nodes: 2) { cluster in
                let program = cluster.directory + "/pgbackrest"
                let script = """
                    #!/bin/sh
                    case "$*" in *stanza-upgrade*)
                        [ -e \(program).works ] || { echo 'ERROR: away' >&2; exit 1; } ;;
                    esac
                    exec \(pgBackRest) "$@"

                    """
                try cluster.machine.write(script, to: program, mode: 0o755)
                for node in cluster.nodes { try node.configure(["pgbackrest_program": program]) }
            }
            let cluster = stage.cluster
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule)
            let node = try cluster.primary()
            try node.order("backup", "create")
            try stage.sql("create table notes as select 'before' as note")
            try node.upgrade()
            try stage.sql("insert into notes values ('after')")
            try cluster.until("the status says that the repository fails") {
                try node.order("status").output.contains("It will try again")
            }
            try cluster.machine.write("", to: cluster.directory + "/pgbackrest.works")
            try cluster.until("the upgrade finishes by itself") {
                try node.view().upgrade?.phase == "finished"
            }
            try node.order("backup", "create")

            let (notes, old) = ("select string_agg(note, ' ') from notes", "\(ChosenPostgres.major)")
            try stage.withCopy(on: node, ["--latest", "--major", old]) { copy, _ in
                let restored = try copy.value(notes)
                #expect(restored == "before")
            }
            try stage.expectRefusal(["--latest", "--major", "13"], saying: "no backup of Postgres 13")

            for member in cluster.nodes { _ = try member.stop() }
            for member in cluster.nodes {
                let state = ["state.a", "state.b"].map { "\(member.stateDirectory)/\($0)" }
                try Tool.run(["rm", "-rf", member.dataDirectory] + state)
                try member.configure(["bootstrap_expect": member === node ? "1" : nil])
            }
            try node.order(
                "restore", "--latest", "--major", old, "--new-cluster", "--repository", cluster.repository,
                within: .seconds(180))
            try node.start()
            try cluster.until(.whole([node.name]), seenBy: [node], within: Arena.timeout)
            try cluster.others(than: node)[0].start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            for member in cluster.nodes {
                #expect(try member.value(notes) == "before" && member.dataVersion == ChosenPostgres.major)
            }
        }
    }
}
