import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("A stall ends no session", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct StallTests {
        private func trial(
            lease: Duration = Arena.lease, sessions: String = "close", _ body: (Cluster, Trial) throws -> Void
        ) throws {
            let settings = ["proxy_sessions": sessions]
            try Arena.trial(on: try Arena.makeCluster(lease: lease, settings: settings), once: .counted(2)) {
                cluster, trial in
                try Arena.untilPromisesAreOver(cluster, lease: lease)
                try body(cluster, trial)
                try trial.expectNothingLost()
                // Stalls that follow each other closely are one alarm, which ends after the last.
                try cluster.until("each alarm of stuck writes has ended", within: Arena.timeout) {
                    cluster.nodes.map { $0.log() }.allSatisfy {
                        $0.ranges(of: "event=writes-stuck").count == $0.ranges(of: "event=writes-again").count
                    }
                }
            }
        }

        /// Transactions through each proxy and on port 5433 commit afterwards, and no standby was dropped.
        private func expectBorne(_ trial: Trial, _ fault: (ClusterNode) throws -> Void) throws {
            let (cluster, primary) = (trial.cluster, try trial.cluster.primary())
            let sessions = try (cluster.entrances + [primary.database]).map {
                try Session($0, within: Arena.timeout)
            }
            for session in sessions { try session.run("begin; create temp table kept as select 7") }
            let readers = try cluster.nodes.map { try Session($0.readers, within: Arena.timeout) }
            let before = primary.log().count
            try fault(primary)
            try trial.writesGoOn(through: cluster.entrances)
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            for session in sessions {
                try session.run("commit", within: Arena.timeout)
                #expect(try session.value("table kept") == "7")
            }
            for reader in readers { #expect(try reader.value("select 7", within: Arena.timeout) == "7") }
            let told = primary.log().dropFirst(before)
            #expect(!told.contains("event=durability") && !told.contains("event=postgres-hung"))
        }

        private func untilSuspended(_ node: ClusterNode) throws {
            try until("\(node.name) is suspended", within: Arena.timeout) {
                try node.process(.postmaster).state == "T"
            }
        }

        @Test("An outage of all is borne and reported; an isolated primary is replaced")
        func outage() throws {
            try trial { cluster, trial in
                try expectBorne(trial) { try cluster.suffer(.network, for: .seconds(4), primary: $0) }
                let primary = try cluster.primary()
                #expect(primary.log().contains("event=woken"))
                #expect(
                    try primary.get("/metrics").body.contains("matriarch_lease_renewal_gap_seconds_bucket"))
                let doctor = try primary.command("doctor", within: Arena.timeout).output
                #expect(doctor.contains(", lease: ") && !doctor.contains("lease_duration="), "\(doctor)")

                let session = try Session(primary.database, within: Arena.timeout)
                let mark = primary.directory + "/ran"
                try session.run("copy (select) to '\(mark)-before'")
                try primary.cut(.everything)
                try untilSuspended(primary)
                #expect(try primary.get("/primary").status == 503)
                try cluster.until(
                    .primary(isNot: primary.name), seenBy: cluster.others(than: primary),
                    within: Arena.timeout)
                #expect(throws: SessionError.self) {
                    try session.run("copy (select) to '\(mark)'", within: .milliseconds(300))
                }
                try primary.heal()
                try cluster.until(.replica(primary.name), within: Arena.timeout)
                #expect(!Files.exists(mark), "a queued statement has run")
            }
        }

        @Test(
            "With the default lease: 4 s of each kind, and 15 s without an election", .tags(.slow),
            arguments: ["close", "keep"])
        func eachKind(sessions: String) throws {
            try trial(lease: .seconds(5), sessions: sessions) { cluster, trial in
                for (stall, seconds) in Stall.allCases.map({ ($0, 4) }) + [(.network, 15), (.standbys, 15)] {
                    try expectBorne(trial) { try cluster.suffer(stall, for: .seconds(seconds), primary: $0) }
                }
            }
        }

        @Test("With lease_expiry = stop the primary is killed at the deadline", .tags(.slow))
        func stop() throws {
            try trial { cluster, trial in
                let primary = try cluster.primary()
                try primary.order("config", "set", "lease_expiry=stop")
                let postmaster = try primary.process(.postmaster)
                try primary.cut(.everything)
                try cluster.until(
                    .primary(isNot: primary.name), seenBy: cluster.others(than: primary),
                    within: Arena.timeout)
                #expect(!Processes.isAlive(postmaster))
                try primary.heal()
                try cluster.until(.replica(primary.name), within: Arena.timeout)
                try trial.writesGoOn()
            }
        }

        @Test(
            "The next agent wakes a suspended primary, and the next guard finds nothing of one", .tags(.slow))
        func losses() throws {
            try trial { cluster, trial in
                func suspend(_ primary: ClusterNode, _ meanwhile: () throws -> Void) throws {
                    let halted = Stall.halt(cluster.others(than: primary).flatMap(\.processes))
                    defer { Stall.resume(halted) }
                    try untilSuspended(primary)
                    try meanwhile()
                }
                try expectBorne(trial) { primary in
                    try suspend(primary) {
                        try primary.kill(.agent)
                        try primary.start()
                        try cluster.until("the agent knows") {
                            (try? primary.view())?.member(primary.name)?.state == "fenced"
                        }
                    }
                }
                let primary = try cluster.primary()
                try suspend(primary) {
                    try primary.kill(.guardian)
                    try cluster.until("no process is left stopped") {
                        primary.processes.allSatisfy { $0.state != "T" }
                    }
                }
                try trial.writesGoOn()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
            }
        }
    }
}
