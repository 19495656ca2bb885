import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Restores that are broken off", .tags(.backupFaults), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct RestoreFaultTests {
        /// Gives each node a pgBackRest that fetches no WAL while the node's directory has a file `hold`.
        private static func makeHoldable(_ cluster: Cluster) throws {
            for node in cluster.nodes {
                let script = """
                    #!/bin/sh
                    case "$*" in *archive-get*)
                        while test -f \(node.directory)/hold; do sleep 0.1; done ;; esac
                    exec \(cluster.machine.pgBackRest) "$@"

                    """
                try cluster.machine.write(script, to: node.directory + "/pgbackrest", mode: 0o755)
                try node.configure(["pgbackrest_program": node.directory + "/pgbackrest"])
            }
        }

        private func postmaster(in directory: String, _ cluster: Cluster) throws -> ProcessTable.Entry {
            var found: ProcessTable.Entry?
            try cluster.until("Postgres replays in \(directory)", within: Arena.timeout) {
                let line = (try? Files.readText(directory + "/postmaster.pid"))?.split(separator: "\n").first
                found = line.flatMap { Int32($0) }.flatMap(ProcessTable.entry)
                return found != nil
            }
            return try #require(found)
        }

        @Test("The scheduled test moves on from a lost member; Ctrl-C leaves nothing; no primary is needed")
        func brokenOff() throws {
            let stage = try RestoreStage(nodes: 3, prepare: Self.makeHoldable)
            let cluster = stage.cluster
            defer { _ = try? cluster.destroy() }
            try cluster.configureBackups(Cluster.noSchedule)
            let primary = try cluster.primary()
            try primary.order("backup", "create")
            try stage.sql("create table orders as select generate_series(1, 100) as id")
            let (lost, other) = (cluster.others(than: primary)[0], cluster.others(than: primary)[1])
            try cluster.machine.write("", to: lost.directory + "/hold")
            try interrupt(on: lost, stage)

            try primary.order("backup", "configure", "--verify-every", "1s")
            let spare = lost.dataDirectory + ".verify"
            let server = try postmaster(in: spare, cluster)
            try lost.kill(.agent)
            try cluster.until("the test's Postgres has ended with its agent") { !Processes.isAlive(server) }
            try cluster.until("\(other.name) has made the test", within: Arena.timeout) {
                try primary.order("events").output.contains("\(other.name) restored backup")
            }
            try primary.order("backup", "configure", "--verify-every", "off", "--yes")
            try lost.start()
            try cluster.until("the next agent has removed the files") { !Files.exists(spare) }

            try [primary, lost].losePower()
            let outcome = try stage.withCopy(on: other, ["--latest"]) { copy, _ in
                let count = try copy.value("select count(*) from orders")
                #expect(count == "100")
            }
            #expect(outcome.error.contains("only WAL that is already in the archive"))
            try cluster.destroy()
        }

        private func interrupt(on node: ClusterNode, _ stage: RestoreStage) throws {
            let directory = stage.shared + "/interrupted"
            let command = try ChildProcess.spawn(
                executable: stage.cluster.programs["matriarch"],
                arguments: [
                    "restore", "--latest", "--directory", directory, "--config", node.configurationPath,
                ]
                    + ["--port", "\(try RestoreStage.freePort())"],
                standardOutput: .discard, standardError: .capture(limit: 1 << 16), deathSignal: SIGKILL)
            let server = try postmaster(in: directory, stage.cluster)
            try command.signal(SIGINT)
            #expect(command.wait(until: .after(.seconds(60))) == .status(1))
            #expect(command.captured(.error).contains("interrupted"))
            #expect(!Processes.isAlive(server) && !Files.exists(directory))
        }
    }
}
