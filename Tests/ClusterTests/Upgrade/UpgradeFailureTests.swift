import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A major upgrade that does not come about", .tags(.upgrade), .serialized, .requiresRoot,
        .requiresPostgres,
        .requiresCluster)
    struct UpgradeFailureTests {
        /// The new version's programs, of which one waits at a gate, except in the rehearsal.
        private struct GatedPrograms {
            let upgrade: [String]
            private let gate: String

            init(_ program: String, in cluster: Cluster) throws {
                let (real, directory) = (try NewPostgres.bin, cluster.directory + "/gated")
                gate = directory + "/gate"
                try cluster.machine.makeDirectory(directory)
                let others = try Files.list(real).filter { $0 != program }.map { "\(real)/\($0)" }
                try Tool.run(["ln", "-s"] + others + [directory])
                let script = """
                    #!/bin/sh
                    case "$*" in *.upgrade/*)
                        touch \(gate).reached
                        while [ -e \(gate) ]; do sleep 0.1; done ;;
                    esac
                    exec \(real)/\(program) "$@"

                    """
                try cluster.machine.write(script, to: "\(directory)/\(program)", mode: 0o755)
                try cluster.machine.write("", to: gate)
                upgrade = try NewPostgres.upgrade.map { $0 == real ? directory : $0 }
            }

            var isWaiting: Bool { Files.exists(gate + ".reached") }

            func open() throws { try Files.removeDurably(gate) }
        }

        @Test("A failure of pg_upgrade that the rehearsal can't see ends with the old version")
        func failure() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let foreign = primary.dataDirectory + ".upgrade"
                try cluster.machine.makeDirectory(foreign)
                try cluster.machine.write("15", to: foreign + "/PG_VERSION")
                let refused = try primary.command(NewPostgres.upgrade, within: .seconds(240))
                #expect(
                    refused.status == 1 && refused.error.contains("move \(foreign)/PG_VERSION elsewhere"),
                    "\(refused)")
                try Files.removeDurably(foreign + "/PG_VERSION")

                let programs = try GatedPrograms("initdb", in: cluster)
                let command = try BackgroundCommand(programs.upgrade, on: primary)
                try cluster.until("the upgrade is being prepared", within: .seconds(240)) {
                    programs.isWaiting
                }
                try Session(primary.database, within: .seconds(10)).run("create table late (handler regproc)")
                try programs.open()
                let outcome = try command.outcome(in: cluster)
                #expect(outcome.status == 1 && outcome.error.contains("late.handler"), "\(outcome)")
                try cluster.expectSound(on: ChosenPostgres.major)
                try trial.writesGoOn(through: cluster.entrances)
                try trial.expectNothingLost()
            }
        }

        @Test("A pg_upgrade that hangs is cancelled, and the old version goes on")
        func hang() throws {
            try Arena.trial(on: try Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                #expect(try standby.command("upgrade", "cancel").error.contains("has had no upgrade"))
                let programs = try GatedPrograms("pg_upgrade", in: cluster)
                let command = try BackgroundCommand(programs.upgrade, on: primary)
                try cluster.until("pg_upgrade hangs", within: .seconds(240)) { programs.isWaiting }
                #expect(try standby.command("upgrade", "rollback", "--yes").error.contains("upgrade cancel"))
                #expect(try standby.order("upgrade", "cancel").output.contains("no write is lost"))
                let outcome = try command.outcome(in: cluster)
                #expect(outcome.status == 1 && outcome.error.contains("cancelled it"), "\(outcome)")
                try cluster.expectSound(on: ChosenPostgres.major)
                try trial.writesGoOn(through: cluster.entrances)
                try trial.expectNothingLost()
                #expect(try standby.command("upgrade", "cancel").error.contains("nothing to cancel"))
            }
        }
    }
}
