import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A Postgres that fails says why", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct BrokenPostgresTests {
        @Test("A crash that follows the primary role moves it twice, and then raises an alarm")
        func loop() throws {
            try Arena.trial(on: Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                for _ in 1...2 {
                    let old = try cluster.primary()
                    try crashABackend(of: old)
                    try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
                let last = try cluster.primary()
                let term = try last.view().term
                for _ in 1...3 {
                    try crashABackend(of: last)
                    try trial.writesGoOn()
                    try #require(try cluster.primary().name == last.name)
                    try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                }
                #expect(try last.view().term == term)
                #expect(
                    try last.order("events").output.contains(
                        "failover-loop: \(last.name): Postgres has crashed on 3 primaries in a row, so "
                            + "failovers did not help. Until Postgres has run normally for "))
                #expect(
                    try last.order("events").output.contains(
                        "this member stays primary even if Postgres fails in the same way again"))
                #expect(try last.order("status").output.contains("3 primaries in a row"))

                // The loss of a machine is another matter.
                try last.losePower()
                try cluster.until(.primary(isNot: last.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("When no Postgres starts, status and explain give its error and a remedy")
        func nobodyStarts() throws {
            try Arena.trial(on: Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                for node in cluster.nodes {
                    try Session(node.database, within: Arena.timeout)
                        .run("alter system set shared_preload_libraries = 'not_installed'")
                }
                try cluster.nodes.losePower()
                for node in cluster.nodes { try node.returnPower() }
                for command in ["status", "explain"] {
                    var said = ""
                    try cluster.until("\(command) says why", within: Arena.timeout) {
                        said = try cluster.nodes[0].command(command).output
                        return said.contains("all members are reachable")
                            && said.contains("Postgres does not start")
                            && said.contains(#"FATAL: could not access file "not_installed""#)
                    }
                    #expect(!said.contains("missing"), "\(said)")
                }
                for node in cluster.nodes {
                    try Tool.run([
                        "sed", "-i", "/not_installed/d", node.dataDirectory + "/postgresql.auto.conf",
                    ])
                }
                try trial.writesGoOn()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("A member with broken data names reinit, and reinit mends it")
        func brokenData() throws {
            try Arena.trial(on: Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                for (files, words) in [
                    ("pg_wal/0*", "replay makes no progress"), ("global/pg_control", "pg_control"),
                ] {
                    try standby.stop()
                    try remove(files, of: standby)
                    try standby.start()
                    try repair(standby, whichSays: words, cluster)
                }
                // A primary whose files are gone is replaced, though its sessions go on.
                try remove("base/*", of: primary)
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                try trial.writesGoOn()
                try cluster.until("\(primary.name) is back or names reinit", within: Arena.timeout) {
                    let line = try cluster.primary().view().member(primary.name)
                    return line?.isHealthy == true || line?.reason?.contains("matriarch reinit") == true
                }
            }
        }

        @Test(
            "A standby that crashes at one record of the WAL gives the error, and goes on once that is mended"
        )
        func replayFails() throws {
            try Arena.trial(on: Arena.makeCluster(), once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                // A backend that a crash ends while it makes a segment leaves it in /dev/shm, listed nowhere.
                try Session(standby.database, within: Arena.timeout)
                    .run("alter system set dynamic_shared_memory_type = mmap")
                try primary.order("restart", standby.name)
                for node in cluster.others(than: standby) { try node.makeDirectory(onVolume: "space") }
                try Session(primary.database, within: Arena.timeout)
                    .run("create tablespace space location '\(primary.volume)/space'")
                try untilFailed(standby, saying: #"/space" does not exist"#, cluster)
                try standby.makeDirectory(onVolume: "space")
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        private func crashABackend(of node: ClusterNode) throws {
            let postmaster = try node.process(.postmaster)
            let session = try Session(node.database, within: Arena.timeout)
            kill(try #require(try session.value("select pg_backend_pid()").flatMap { Int32($0) }), SIGKILL)
            waitUntil("Postgres has ended") { !Processes.isAlive(postmaster) }
        }

        private func remove(_ pattern: String, of node: ClusterNode) throws {
            try Tool.run(["sh", "-c", "cd \"$0\" && rm -rf \(pattern)", node.dataDirectory])
        }

        private func untilFailed(_ node: ClusterNode, saying words: String, _ cluster: Cluster) throws {
            try cluster.until("\(node.name) has failed and says \(words)", within: Arena.timeout) {
                guard let line = try cluster.primary().view().member(node.name), let reason = line.reason
                else { return false }
                return line.state == "failed" && reason.contains(words)
                    && reason.contains("matriarch reinit \(node.name)")
            }
        }

        private func repair(_ node: ClusterNode, whichSays words: String, _ cluster: Cluster) throws {
            try untilFailed(node, saying: words, cluster)
            try cluster.primary().order("reinit", node.name)
            try cluster.until(cluster.bearsALoss, within: Arena.timeout)
        }
    }
}
