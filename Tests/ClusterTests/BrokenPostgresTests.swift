import Glibc
import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("A Postgres that fails says why", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct BrokenPostgresTests {
        @Test("A crash that follows the primary role moves it twice, and then raises an alarm")
        func loop() throws {
            try Arena.trial(on: Arena.makeHerd(), once: .counted(2)) { herd, trial in
                for _ in 1...2 {
                    let old = try herd.primary()
                    try crashABackend(of: old)
                    try herd.until(.primary(isNot: old.name), within: Arena.patience)
                    try herd.until(herd.bearsALoss, within: Arena.patience)
                }
                let last = try herd.primary()
                let term = try last.view().term
                for _ in 1...3 {
                    try crashABackend(of: last)
                    try trial.writesGoOn()
                    try #require(try herd.primary().name == last.name)
                    try herd.until(herd.bearsALoss, within: Arena.patience)
                }
                #expect(try last.view().term == term)
                #expect(try last.order("events").output.contains("failover-loop: Postgres crashed on 3"))
                #expect(try last.order("status").output.contains("3 primaries in a row"))

                // The loss of a machine is another matter.
                try last.losePower()
                try herd.until(.primary(isNot: last.name), within: Arena.patience)
                try trial.expectNothingLost()
            }
        }

        @Test("When no Postgres starts, status and explain give its error and a remedy")
        func nobodyStarts() throws {
            try Arena.trial(on: Arena.makeHerd(), once: .counted(2)) { herd, trial in
                for node in herd.nodes {
                    try Session(node.database, within: Arena.patience)
                        .run("alter system set shared_preload_libraries = 'not_installed'")
                }
                for node in herd.nodes { try node.losePower() }
                for node in herd.nodes { try node.returnPower() }
                for command in ["status", "explain"] {
                    var said = ""
                    try herd.until("\(command) says why", within: Arena.patience) {
                        said = try herd.nodes[0].command(command).output
                        return said.contains("all members are reachable")
                            && said.contains("Postgres does not start")
                            && said.contains(#"FATAL: could not access file "not_installed""#)
                    }
                    #expect(!said.contains("missing"), "\(said)")
                }
                for node in herd.nodes {
                    try Tool.run([
                        "sed", "-i", "/not_installed/d", node.dataDirectory + "/postgresql.auto.conf",
                    ])
                }
                try trial.writesGoOn()
                try herd.until(herd.isWhole, within: Arena.patience)
                try trial.expectNothingLost()
            }
        }

        @Test("A member with broken data names reinit, and reinit mends it")
        func brokenData() throws {
            try Arena.trial(on: Arena.makeHerd(), once: .counted(2)) { herd, trial in
                let primary = try herd.primary()
                let standby = herd.others(than: primary)[0]
                for (files, words) in [
                    ("pg_wal/0*", "replay makes no progress"), ("global/pg_control", "pg_control"),
                ] {
                    try standby.stop()
                    try remove(files, of: standby)
                    try standby.start()
                    try mend(standby, whichSays: words, herd)
                }
                // A primary whose files are gone is replaced, though its sessions go on.
                try remove("base/*", of: primary)
                try herd.until(.primary(isNot: primary.name), within: Arena.patience)
                try trial.writesGoOn()
                try herd.until("\(primary.name) is back or names reinit", within: Arena.patience) {
                    let line = try herd.primary().view().member(primary.name)
                    return line?.isHealthy == true || line?.reason?.contains("matriarch reinit") == true
                }
            }
        }

        @Test(
            "A standby that crashes at one record of the WAL gives the error, and goes on once that is mended"
        )
        func replayFails() throws {
            try Arena.trial(on: Arena.makeHerd(), once: .counted(2)) { herd, trial in
                let primary = try herd.primary()
                let standby = herd.others(than: primary)[0]
                // A backend that a crash ends while it makes a segment leaves it in /dev/shm, listed nowhere.
                try Session(standby.database, within: Arena.patience)
                    .run("alter system set dynamic_shared_memory_type = mmap")
                try primary.order("restart", standby.name)
                for node in herd.others(than: standby) { try node.makeDirectory(onVolume: "space") }
                try Session(primary.database, within: Arena.patience)
                    .run("create tablespace space location '\(primary.volume)/space'")
                try untilFailed(standby, saying: #"/space" does not exist"#, herd)
                try standby.makeDirectory(onVolume: "space")
                try herd.until(herd.bearsALoss, within: Arena.patience)
                try trial.expectNothingLost()
            }
        }

        private func crashABackend(of node: HerdNode) throws {
            let postmaster = try node.process(.postmaster)
            let session = try Session(node.database, within: Arena.patience)
            kill(try #require(try session.value("select pg_backend_pid()").flatMap { Int32($0) }), SIGKILL)
            waitUntil("Postgres has ended") { !Processes.isAlive(postmaster) }
        }

        private func remove(_ pattern: String, of node: HerdNode) throws {
            try Tool.run(["sh", "-c", "cd \"$0\" && rm -rf \(pattern)", node.dataDirectory])
        }

        private func untilFailed(_ node: HerdNode, saying words: String, _ herd: Herd) throws {
            try herd.until("\(node.name) has failed and says \(words)", within: Arena.patience) {
                guard let line = try herd.primary().view().member(node.name), let reason = line.reason
                else { return false }
                return line.state == "failed" && reason.contains(words)
                    && reason.contains("matriarch reinit \(node.name)")
            }
        }

        private func mend(_ node: HerdNode, whichSays words: String, _ herd: Herd) throws {
            try untilFailed(node, saying: words, herd)
            try herd.primary().order("reinit", node.name)
            try herd.until(herd.bearsALoss, within: Arena.patience)
        }
    }
}
