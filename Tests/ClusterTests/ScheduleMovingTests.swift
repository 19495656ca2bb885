import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Scheduled commands", .serialized, .requiresRoot, .requiresPostgres, .requiresHerd)
    struct ScheduleMovingTests {
        private func starts(_ herd: Herd) throws -> [String?] {
            try herd.nodes.map {
                try Session($0.database, within: Arena.patience).value("select pg_postmaster_start_time()")
            }
        }

        @Test("One member restarts at its time, and then all in turn")
        func restarts() throws {
            try Arena.trial(on: Arena.makeHerd(lease: Arena.longLease), once: .counted(2)) { herd, trial in
                let primary = try herd.primary()
                let standby = herd.others(than: primary)[0]
                let before = try starts(herd)
                try standby.order("restart", "--at", "in 2s")
                try primary.untilItRecords("is done", in: herd)
                let between = try starts(herd)
                #expect(zip(before, between).map { $0 != $1 } == herd.nodes.map { $0.name == standby.name })

                try herd.until(herd.bearsALoss, within: Arena.patience)
                let told = Story(primary)
                try standby.order("restart", "--rolling", "--at", "in 2s")
                try herd.until("the rolling restart has ended", within: Arena.patience * 2) {
                    told.since.contains("rolling restart that was scheduled")
                }
                #expect(told.since.contains("Z is done"), "\(told.since)")
                #expect(zip(between, try starts(herd)).allSatisfy { $0 != $1 })
                #expect(try herd.primary().name != primary.name)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("A command outlives a failover; one that is late, paused, needless or impossible does nothing")
        func obstacles() throws {
            try Arena.trial(on: Arena.makeHerd(lease: Arena.longLease), once: .counted(2)) { herd, trial in
                let first = try herd.primary()
                let before = try starts(herd)
                try first.order("switchover", "--to", first.name, "--at", "in 1s")
                try first.untilItRecords("is not needed", in: herd)
                try scheduleRestartLongAgo(on: first)
                try first.untilItRecords("is dropped: it is more than 10 minutes late", in: herd)
                try first.order("pause")
                #expect(try first.order("restart", "--rolling", "--at", "in 1s").output.contains("paused"))
                try first.untilItRecords("is dropped: the cluster is paused", in: herd)
                try first.order("resume")
                #expect(try starts(herd) == before)

                try first.order("switchover", "--to", first.name, "--at", "in 5s")
                try first.losePower()
                try herd.until(.primary(isNot: first.name), within: Arena.patience)
                let second = try herd.primary()
                try second.untilItRecords("Z failed: ", in: herd)
                try first.returnPower()
                try herd.until(herd.bearsALoss, within: Arena.patience)
                #expect(try herd.primary().name == second.name)

                try second.order("restart", first.name, "--at", "in 5s")
                try second.losePower()
                try herd.until("the next primary has restarted \(first.name)", within: Arena.patience) {
                    herd.others(than: second).contains { $0.log().contains("Z is done") }
                }
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        /// The command line refuses a time in the past, so the request goes to the agent's socket itself.
        private func scheduleRestartLongAgo(on node: HerdNode) throws {
            let script = """
                import json, socket, sys, time
                body = json.dumps({"command": "restart", "forwarded": False,
                                   "arguments": {"at": str(int(time.time()) - 660)}}).encode()
                agent = socket.socket(socket.AF_UNIX)
                agent.connect(sys.argv[1])
                agent.sendall(len(body).to_bytes(4, "big") + body)
                sys.exit(b"accepted" not in agent.recv(4096))
                """
            let outcome = try Tool.attempt(["python3", "-c", script, node.runtimeDirectory + "/control.sock"])
            try #require(outcome.status == 0, "\(outcome.error)")
        }
    }
}
