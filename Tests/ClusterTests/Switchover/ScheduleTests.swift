import Lab
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "Scheduled commands", .tags(.migration), .serialized, .requiresRoot, .requiresPostgres,
        .requiresCluster)
    struct ScheduleTests {
        private func starts(_ cluster: Cluster) throws -> [String?] {
            try cluster.nodes.map {
                try Session($0.database, within: Arena.timeout).value("select pg_postmaster_start_time()")
            }
        }

        @Test("One member restarts at its time, and then all in turn")
        func restarts() throws {
            try Arena.trial(on: Arena.makeCluster(lease: Arena.longLease), once: .counted(2)) {
                cluster, trial in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                let before = try starts(cluster)
                try standby.order("restart", "--at", "in 2s")
                try primary.untilItRecords("is done", in: cluster)
                let between = try starts(cluster)
                #expect(
                    zip(before, between).map { $0 != $1 } == cluster.nodes.map { $0.name == standby.name })

                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                let told = Story(primary)
                try standby.order("restart", "--rolling", "--at", "in 2s")
                try cluster.until("the rolling restart has ended", within: Arena.timeout * 2) {
                    told.since.contains("rolling restart that was scheduled")
                }
                #expect(told.since.contains("Z is done"), "\(told.since)")
                #expect(zip(between, try starts(cluster)).allSatisfy { $0 != $1 })
                #expect(try cluster.primary().name != primary.name)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("The outcome of a rolling restart names the member that it left out")
        func memberLeftOut() throws {
            try Arena.trial(on: Arena.makeCluster(lease: Arena.longLease), once: .counted(2)) {
                cluster, trial in
                let primary = try cluster.primary()
                let absent = cluster.others(than: primary)[0]
                try absent.losePower()
                try cluster.until("the primary misses \(absent.name)", within: Arena.timeout) {
                    try primary.command(["status", "--json"]).output.contains(#""state":"unreachable""#)
                }
                let told = Story(primary)
                try primary.order("restart", "--rolling", "--at", "in 1s")
                try cluster.until("the rolling restart has ended", within: Arena.timeout * 2) {
                    told.since.contains("rolling restart that was scheduled")
                }
                #expect(
                    told.since.contains("Z is done; warning: \(absent.name) is not restarted"),
                    "\(told.since)")
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("A command outlives a failover; one that is late, paused, needless or impossible does nothing")
        func obstacles() throws {
            try Arena.trial(on: Arena.makeCluster(lease: Arena.longLease), once: .counted(2)) {
                cluster, trial in
                let first = try cluster.primary()
                let before = try starts(cluster)
                try first.order("switchover", "--to", first.name, "--at", "in 1s")
                try first.untilItRecords("was not needed", in: cluster)
                try scheduleRestartLongAgo(on: first)
                try first.untilItRecords("the scheduled time passed more than 10 minutes ago", in: cluster)
                try first.order("pause")
                #expect(try first.order("restart", "--rolling", "--at", "in 1s").output.contains("paused"))
                try first.untilItRecords("was cancelled: the cluster is paused", in: cluster)
                try first.order("resume")
                #expect(try starts(cluster) == before)

                try first.order("switchover", "--to", first.name, "--at", "in 5s")
                try first.losePower()
                try cluster.until(.primary(isNot: first.name), within: Arena.timeout)
                let second = try cluster.primary()
                try second.untilItRecords("Z failed: ", in: cluster)
                try first.returnPower()
                try cluster.until(cluster.bearsALoss, within: Arena.timeout)
                #expect(try cluster.primary().name == second.name)

                try second.order("restart", first.name, "--at", "in 5s")
                try second.losePower()
                try cluster.until("the next primary has restarted \(first.name)", within: Arena.timeout) {
                    cluster.others(than: second).contains { $0.log().contains("Z is done") }
                }
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        /// The command line refuses a time in the past, so the request goes to the agent's socket itself.
        private func scheduleRestartLongAgo(on node: ClusterNode) throws {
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
