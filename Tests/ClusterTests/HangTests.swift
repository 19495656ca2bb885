import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A primary that lives and can't commit", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct HangTests {
        /// Rows 60, 62 and 9, in that order.
        @Test("Full and refusing are alarms; a postmaster that is stopped is ended and another takes over")
        func postmaster() throws {
            try Arena.trial { herd, trial in
                let primary = try herd.primary()
                let (term, clients) = (try primary.view().term, try Undisturbed(trial, through: herd.nodes))
                try exhaustConnections(herd, primary)
                try refuseTheAgent(herd, primary)
                #expect(try primary.view().term == term)
                try clients.expect()

                try askWhileAllHangs(herd, primary)
                try herd.until("the pause is over") { try primary.command("resume").status == 0 }
                try herd.until(herd.isWhole, within: Arena.patience)

                let postmaster = try primary.process(.postmaster)
                let fault = Moment.current
                try primary.signal(SIGSTOP, .postmaster)
                try herd.until(.primary(isNot: primary.name), within: Arena.patience)
                let took = Moment.current - fault
                print("a stopped postmaster: another primary after \(took.seconds.rounded(toPlaces: 1))")
                try trial.writesGoOn()
                #expect(!Processes.isAlive(postmaster))
                try herd.until(.replica(primary.name), within: Arena.patience)
                try trial.expectNothingLost()
            }
        }

        @Test("Somebody asks the postmaster to stop, which then waits for its clients: writes come back")
        func halfStopped() throws {
            try Arena.trial { herd, trial in
                let primary = try herd.primary()
                let postmaster = try primary.process(.postmaster)
                try primary.signal(SIGTERM, .postmaster)
                try herd.until("that postmaster has ended") { !Processes.isAlive(postmaster) }
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        /// Rows 10 and 11. A frozen ext4 holds whoever writes in the kernel, where no signal ends it.
        @Test(
            "A disk that hangs is waited out for a lease; a full one ends its primary until there is room",
            .enabled(if: HangingDisk.isPossible, "needs loop devices, mkfs.ext4 and fsfreeze"))
        func disk() throws {
            try Arena.trial { herd, trial in
                let troubled = herd.others(than: try herd.primary())[0]
                try troubled.stop()
                let disk = try HangingDisk(at: troubled.ownVolume, megabytes: 800)
                defer {
                    try? disk.goOn()
                    _ = try? troubled.stop()
                    try? disk.remove()
                    try? troubled.configure(["data_directory": troubled.dataDirectory])
                    try? troubled.start()
                }
                try Tool.run(["mv", troubled.dataDirectory, troubled.ownVolume + "/data"])
                try troubled.configure(["data_directory": troubled.volume + "/data"])
                try troubled.start()
                try herd.until(herd.isWhole, within: Arena.patience)
                try makePrimary(herd, troubled)
                try hang(disk, herd, trial, troubled)
                try makePrimary(herd, troubled)
                try fill(disk, herd, trial, troubled)
            }
        }

        // MARK: what answers

        /// Its sessions too, so that the agent's own writes hang. Paused, the cluster leaves it as it is.
        private func askWhileAllHangs(_ herd: Herd, _ primary: HerdNode) throws {
            try herd.until("the cluster is paused") {
                try primary.command("pause", "--for", "1min").status == 0
            }
            let postmaster = try primary.signal(SIGSTOP, .postmaster)
            let sessions = primary.processes.filter { $0.parent == postmaster.pid }
            sessions.forEach { Processes.signal(SIGSTOP, $0) }
            defer { (sessions + [postmaster]).forEach { Processes.signal(SIGCONT, $0) } }
            #expect(!sessions.isEmpty)
            try herd.until("HTTP says that no write works") {
                #expect(try primary.get("/liveness").status == 200)
                return try primary.get("/readiness").status == 503
            }
        }

        /// Superusers take each slot: the agent's kept session and the others' go on.
        private func exhaustConnections(_ herd: Herd, _ primary: HerdNode) throws {
            var sessions: [Session] = []
            while sessions.count < 200, let more = try? Session(primary.database, within: .seconds(5)) {
                sessions.append(more)
            }
            #expect(sessions.count < 200)
            try herd.until("the agent says that no slot is left", within: .seconds(30)) {
                primary.log().contains("connection slots")
            }
            sessions = []
            try herd.until("it gets in again", within: .seconds(30)) {
                primary.hasLogged("configured-again", 1)
            }
        }

        /// The agent's own line in pg_hba is broken by hand.
        private func refuseTheAgent(_ herd: Herd, _ primary: HerdNode) throws {
            let file = primary.dataDirectory + "/matriarch_hba.conf"
            let rules = try Files.readText(file)
            try overwrite(file, "local all matriarch_admin reject\n" + rules)
            try primary.signal(SIGHUP, .postmaster)
            try herd.until("the agent says that it is refused", within: .seconds(30)) {
                primary.log().contains("refuses the agent's own role (28000")
            }
            try overwrite(file, rules)
            try primary.signal(SIGHUP, .postmaster)
            try herd.until("it gets in again", within: .seconds(30)) {
                primary.hasLogged("configured-again", 2)
            }
        }

        /// In place, so that the owner stays.
        private func overwrite(_ file: String, _ text: String) throws {
            if truncate(file, 0) != 0 { throw LabError("truncate \(file): \(errno)") }
            try Files.overwrite(file, Array(text.utf8))
        }

        // MARK: disks

        private func hang(_ disk: HangingDisk, _ herd: Herd, _ trial: Trial, _ troubled: HerdNode) throws {
            let fault = Moment.current
            try disk.hang()
            let others = herd.others(than: troubled)
            try herd.until(.primary(isNot: troubled.name), seenBy: others, within: Arena.patience)
            let took = Moment.current - fault
            print("a disk that hangs: another primary after \(took.seconds.rounded(toPlaces: 1)) s")
            #expect(
                troubled.log().contains("only waits for the kernel") && !troubled.hasLogged("abdicated", 1))
            #expect(
                troubled.processes.contains { $0.state == "D" },
                "without a process in the kernel this shows nothing")
            try trial.writesGoOn()
            // It says so for as long as it lasts, and leads nothing.
            try herd.until(
                Condition("its status says why") {
                    $0.member(troubled.name)?.reason?.contains("disk") == true
                }, seenBy: others, within: Arena.patience)
            try disk.goOn()
            try herd.until(.replica(troubled.name), within: Arena.patience)
            try trial.expectNothingLost()
        }

        private func fill(_ disk: HangingDisk, _ herd: Herd, _ trial: Trial, _ troubled: HerdNode) throws {
            try disk.fill(leaving: 30 << 10)
            try herd.until("people are told") { troubled.hasLogged("wal-space-low", 1) }
            let session = try Session(troubled.database, within: .seconds(5))
            // Without it, checkpoints may recycle the WAL as fast as it is written.
            try session.run("select pg_create_physical_replication_slot('junk', true, true)")
            var fault = Moment.current
            for _ in 0..<2000 {
                fault = .current
                let record = "select pg_logical_emit_message(false, 'junk', repeat('x', 1000000))"
                guard (try? session.run(record, within: .seconds(30))) != nil else { break }
            }
            let others = herd.others(than: troubled)
            try herd.until(.primary(isNot: troubled.name), seenBy: others, within: Arena.patience)
            let took = Moment.current - fault
            print("a full disk: another primary after \(took.seconds.rounded(toPlaces: 1)) s")
            try trial.writesGoOn()
            try herd.until(
                Condition("it says that it waits for room") {
                    $0.member(troubled.name)?.reason?.contains("MB are free on its WAL disk") == true
                }, seenBy: others, within: Arena.patience)
            #expect(throws: LabError.self) { try troubled.process(.postmaster) }
            try disk.makeRoom()
            try herd.until(.replica(troubled.name), within: Arena.patience)
            try trial.expectNothingLost()
        }

        private func makePrimary(_ herd: Herd, _ node: HerdNode) throws {
            try herd.until(.counted(2), within: Arena.patience)
            try node.order("failover", "--to", node.name)
            try herd.until(herd.isWhole, within: Arena.patience)
            try herd.until(.counted(2), within: Arena.patience)
            #expect(try herd.primary().name == node.name)
        }
    }
}

extension HerdNode {
    /// So many such events at least.
    fileprivate func hasLogged(_ kind: String, _ count: Int) -> Bool {
        log().split(whereSeparator: \.isNewline).count { $0.contains("event=\(kind)") } >= count
    }
}
