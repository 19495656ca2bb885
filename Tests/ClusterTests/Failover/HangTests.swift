import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "A primary that lives and can't commit", .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct HangTests {
        /// Rows 60, 62 and 9, in that order.
        @Test(
            "Full and refusing are alarms; a postmaster that is stopped is ended and another takes over",
            .tags(.slow))
        func postmaster() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let (term, clients) = (
                    try primary.view().term, try Undisturbed(trial, through: cluster.nodes)
                )
                try exhaustConnections(cluster, primary)
                try refuseTheAgent(cluster, primary)
                #expect(try primary.view().term == term)
                try clients.expect()

                try askWhileAllHangs(cluster, primary)
                try cluster.until("the pause is over") { try primary.command("resume").status == 0 }
                try cluster.until(cluster.isWhole, within: Arena.timeout)

                let postmaster = try primary.process(.postmaster)
                let fault = Moment.current
                try primary.signal(SIGSTOP, .postmaster)
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                let took = Moment.current - fault
                print("a stopped postmaster: another primary after \(took.seconds.rounded(toPlaces: 1))")
                try trial.writesGoOn()
                #expect(!Processes.isAlive(postmaster))
                try cluster.until(.replica(primary.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("Somebody asks the postmaster to stop, which then waits for its clients: writes come back")
        func halfStopped() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let postmaster = try primary.process(.postmaster)
                try primary.signal(SIGTERM, .postmaster)
                try cluster.until("that postmaster has ended") { !Processes.isAlive(postmaster) }
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        /// Rows 10 and 11. A frozen ext4 holds whoever writes in the kernel, where no signal ends it.
        @Test(
            "A slow disk is an alarm; one that hangs is waited out for a lease; a full one ends its primary",
            .tags(.slow),
            .enabled(if: HangingDisk.isPossible, "needs loop devices, mkfs.ext4 and fsfreeze"))
        func disk() throws {
            try Arena.trial { cluster, trial in
                let troubled = cluster.others(than: try cluster.primary())[0]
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
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try makePrimary(cluster, troubled)
                try slowDown(disk, cluster, troubled)
                try hang(disk, cluster, trial, troubled)
                try makePrimary(cluster, troubled)
                try fill(disk, cluster, trial, troubled)
            }
        }

        private func slowDown(_ disk: HangingDisk, _ cluster: Cluster, _ primary: ClusterNode) throws {
            let (told, slowness) = (Story(primary), try disk.slowDown())
            do {
                defer { slowness.stop() }
                try cluster.until("the alarm is raised", within: Arena.timeout) {
                    told.since.contains("event=disk-slow")
                }
                let doctor = try primary.command("doctor", within: Arena.timeout).output
                #expect(doctor.contains("matriarch switchover --to"), "\(doctor)")
            }
            try cluster.until("it ends", within: Arena.timeout) {
                told.since.contains("event=disk-slow-over")
            }
            #expect(try cluster.primary().name == primary.name)
        }

        // MARK: what answers

        /// Its sessions too, so that the agent's own writes hang. Paused, the cluster leaves it as it is.
        private func askWhileAllHangs(_ cluster: Cluster, _ primary: ClusterNode) throws {
            try cluster.until("the cluster is paused") {
                try primary.command("pause", "--for", "1min").status == 0
            }
            let postmaster = try primary.signal(SIGSTOP, .postmaster)
            let sessions = primary.processes.filter { $0.parent == postmaster.pid }
            sessions.forEach { Processes.signal(SIGSTOP, $0) }
            defer { (sessions + [postmaster]).forEach { Processes.signal(SIGCONT, $0) } }
            #expect(!sessions.isEmpty)
            try cluster.until("HTTP says that no write works") {
                #expect(try primary.get("/liveness").status == 200)
                return try primary.get("/readiness").status == 503
            }
        }

        /// Superusers take each slot: the agent's kept session and the others' go on.
        private func exhaustConnections(_ cluster: Cluster, _ primary: ClusterNode) throws {
            var sessions: [Session] = []
            while sessions.count < 200, let more = try? Session(primary.database, within: .seconds(5)) {
                sessions.append(more)
            }
            #expect(sessions.count < 200)
            try cluster.until("the agent says that no slot is left", within: .seconds(30)) {
                primary.log().contains("connection slots")
            }
            sessions = []
            try cluster.until("it gets in again", within: .seconds(30)) {
                primary.hasLogged("configured-again", 1)
            }
        }

        /// The agent's own line in pg_hba is broken by hand.
        private func refuseTheAgent(_ cluster: Cluster, _ primary: ClusterNode) throws {
            let file = primary.dataDirectory + "/matriarch_hba.conf"
            let rules = try Files.readText(file)
            try overwrite(file, "local all matriarch_admin reject\n" + rules)
            try primary.signal(SIGHUP, .postmaster)
            try cluster.until("the agent says that it is refused", within: .seconds(30)) {
                primary.log().contains("refuses the agent's own role (28000")
            }
            try overwrite(file, rules)
            try primary.signal(SIGHUP, .postmaster)
            try cluster.until("it gets in again", within: .seconds(30)) {
                primary.hasLogged("configured-again", 2)
            }
        }

        /// In place, so that the owner stays.
        private func overwrite(_ file: String, _ text: String) throws {
            if truncate(file, 0) != 0 { throw LabError("truncate \(file): \(errno)") }
            try Files.overwrite(file, Array(text.utf8))
        }

        // MARK: disks

        private func hang(_ disk: HangingDisk, _ cluster: Cluster, _ trial: Trial, _ troubled: ClusterNode)
            throws
        {
            let fault = Moment.current
            try disk.hang()
            let others = cluster.others(than: troubled)
            try cluster.until(.primary(isNot: troubled.name), seenBy: others, within: Arena.timeout)
            let took = Moment.current - fault
            print("a disk that hangs: another primary after \(took.seconds.rounded(toPlaces: 1)) s")
            #expect(
                troubled.log().contains("in the kernel, but they can't write")
                    && !troubled.hasLogged("abdicated", 1))
            #expect(
                troubled.processes.contains { $0.state == "D" },
                "without a process in the kernel this shows nothing")
            try trial.writesGoOn()
            // It says so for as long as it lasts, and leads nothing.
            try cluster.until(
                Condition("its status says why") {
                    $0.member(troubled.name)?.reason?.contains("disk") == true
                }, seenBy: others, within: Arena.timeout)
            try disk.goOn()
            try cluster.until(.replica(troubled.name), within: Arena.timeout)
            try trial.expectNothingLost()
        }

        private func fill(_ disk: HangingDisk, _ cluster: Cluster, _ trial: Trial, _ troubled: ClusterNode)
            throws
        {
            // At this limit the primary would switch over before its disk is full.
            try troubled.order("config", "set", "disk_read_only_at=off")
            try disk.fill(leaving: 30 << 10)
            try cluster.until("people are told") { troubled.hasLogged("wal-space-low", 1) }
            let session = try Session(troubled.database, within: .seconds(5))
            // Without it, checkpoints may recycle the WAL as fast as it is written.
            try session.run("select pg_create_physical_replication_slot('junk', true, true)")
            var fault = Moment.current
            for _ in 0..<2000 {
                fault = .current
                let record = "select pg_logical_emit_message(false, 'junk', repeat('x', 1000000))"
                guard (try? session.run(record, within: .seconds(30))) != nil else { break }
            }
            let others = cluster.others(than: troubled)
            try cluster.until(.primary(isNot: troubled.name), seenBy: others, within: Arena.timeout)
            let took = Moment.current - fault
            print("a full disk: another primary after \(took.seconds.rounded(toPlaces: 1)) s")
            try trial.writesGoOn()
            try cluster.until(
                Condition("it says that it waits for room") {
                    $0.member(troubled.name)?.reason?.contains("B are free on its WAL disk") == true
                }, seenBy: others, within: Arena.timeout)
            #expect(throws: LabError.self) { try troubled.process(.postmaster) }
            try disk.makeRoom()
            try cluster.until(.replica(troubled.name), within: Arena.timeout)
            try cluster.primary().order("config", "set", "disk_read_only_at=95%")
            try trial.expectNothingLost()
        }

        private func makePrimary(_ cluster: Cluster, _ node: ClusterNode) throws {
            try cluster.until(.counted(2), within: Arena.timeout)
            try node.order("failover", "--to", node.name)
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            try cluster.until(.counted(2), within: Arena.timeout)
            #expect(try cluster.primary().name == node.name)
        }
    }
}

extension ClusterNode {
    /// So many such events at least.
    fileprivate func hasLogged(_ kind: String, _ count: Int) -> Bool {
        log().split(whereSeparator: \.isNewline).count { $0.contains("event=\(kind)") } >= count
    }
}
