import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Restores that are broken off", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct RestoreFaultTests {
        /// Gives each node a pgBackRest that fetches no WAL while the node's directory has a file `hold`.
        private static func makeHoldable(_ herd: Herd) throws {
            for node in herd.nodes {
                let script = """
                    #!/bin/sh
                    case "$*" in *archive-get*)
                        while test -f \(node.directory)/hold; do sleep 0.1; done ;; esac
                    exec \(herd.machine.pgBackRest) "$@"

                    """
                try herd.machine.write(script, to: node.directory + "/pgbackrest", mode: 0o755)
                try node.configure(["pgbackrest_program": node.directory + "/pgbackrest"])
            }
        }

        private func postmaster(in directory: String, _ herd: Herd) throws -> ProcessTable.Entry {
            var found: ProcessTable.Entry?
            try herd.until("Postgres replays in \(directory)", within: Arena.patience) {
                let line = (try? Files.readText(directory + "/postmaster.pid"))?.split(separator: "\n").first
                found = line.flatMap { Int32($0) }.flatMap(ProcessTable.entry)
                return found != nil
            }
            return try #require(found)
        }

        @Test("The scheduled test moves on from a lost member; Ctrl-C leaves nothing; no primary is needed")
        func brokenOff() throws {
            let stage = try RestoreStage(nodes: 3, prepare: Self.makeHoldable)
            let herd = stage.herd
            defer { _ = try? herd.destroy() }
            try herd.configureBackups(Herd.noSchedule)
            let primary = try herd.primary()
            try primary.order("backup", "create")
            try stage.sql("create table orders as select generate_series(1, 100) as id")
            let (lost, other) = (herd.others(than: primary)[0], herd.others(than: primary)[1])
            try herd.machine.write("", to: lost.directory + "/hold")
            try interrupt(on: lost, stage)

            try primary.order("backup", "configure", "--verify-every", "1s")
            let spare = lost.dataDirectory + ".verify"
            let server = try postmaster(in: spare, herd)
            try lost.kill(.agent)
            try herd.until("the test's Postgres has ended with its agent") { !Processes.isAlive(server) }
            try herd.until("\(other.name) has made the test", within: Arena.patience) {
                try primary.order("events").output.contains("\(other.name) restored backup")
            }
            try primary.order("backup", "configure", "--verify-every", "off", "--yes")
            try lost.start()
            try herd.until("the next agent has removed the files") { !Files.exists(spare) }

            for node in [primary, lost] { try node.losePower() }
            let outcome = try stage.withCopy(on: other, ["--latest"]) { copy, _ in
                let count = try copy.value("select count(*) from orders")
                #expect(count == "100")
            }
            #expect(outcome.error.contains("only what the archive has"))
            try herd.destroy()
        }

        private func interrupt(on node: HerdNode, _ stage: RestoreStage) throws {
            let directory = stage.shared + "/interrupted"
            let command = try ChildProcess.spawn(
                executable: stage.herd.programs["matriarch"],
                arguments: [
                    "restore", "--latest", "--directory", directory, "--config", node.configurationPath,
                ]
                    + ["--port", "\(try RestoreStage.freePort())"],
                standardOutput: .discard, standardError: .capture(limit: 1 << 16), deathSignal: SIGKILL)
            let server = try postmaster(in: directory, stage.herd)
            try command.signal(SIGINT)
            #expect(command.wait(until: BootClock.now() + 60_000_000_000) == .status(1))
            #expect(command.captured(.error).contains("interrupted"))
            #expect(!Processes.isAlive(server) && !Files.exists(directory))
        }
    }
}
