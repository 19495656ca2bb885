import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite(
        "What was acknowledged is there", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct QuorumTests {
        private static let drop: Duration = .seconds(2)

        @Test(
            "Mode quorum: through a lost machine, an isolated primary and silent standbys nothing is missing")
        func quorum() throws {
            try trial("quorum") { cluster, trial in
                try Self.loosen(cluster)

                let lost = try cluster.primary()
                try lost.losePower()
                try cluster.until(.primary(isNot: lost.name), within: Arena.timeout)
                try trial.writesGoOn()
                try trial.expectNothingLost()
                try lost.returnPower()
                // The rule never left it out: what it needs is to follow.
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                try cluster.until(.counted(2), within: Arena.timeout)

                let lonely = try cluster.primary()
                try lonely.cut(.everything)
                let others = cluster.others(than: lonely)
                try cluster.until(.primary(isNot: lonely.name), seenBy: others, within: Arena.timeout)
                try trial.writesGoOn()
                try lonely.heal()
                try cluster.until(cluster.isSettled, within: Arena.timeout)
                try cluster.until(.counted(2), within: Arena.timeout)
                try trial.expectNothingLost()

                let fault = Moment.current
                let silent = try Self.silence(cluster)
                try cluster.until(.counted(0), within: Arena.timeout)
                try trial.writesGoOn()
                let gap = trial.writer.longestGap(since: fault).length
                #expect(gap > Self.drop, "nobody waited for the silent ones")
                for process in silent { Processes.signal(SIGCONT, process) }
                try cluster.until(.counted(2), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("Mode quorum_strict: writes wait for silent standbys as long as it takes, and then go on")
        func strict() throws {
            try trial("quorum_strict") { cluster, trial in
                let primary = try cluster.primary()
                let silent = try Self.silence(cluster)
                let fault = Moment.current
                try cluster.until("it is over long since in mode quorum", within: Arena.timeout) {
                    Moment.current - fault > Self.drop * 4
                }
                try Self.cancelWaitingCommits(at: primary, through: cluster.entrances)
                let late = trial.writer.acknowledged.filter { $0.sent > fault }
                #expect(late.isEmpty, "\(late.count) writes did not wait")
                for process in silent { Processes.signal(SIGCONT, process) }
                try trial.writesGoOn()
                try cluster.until(.counted(2), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("A commit survives that only a standby has whose agent missed two switchovers")
        func missedSwitchovers() throws {
            let cluster = try Arena.makeCluster(settings: ["synchronous_mode": "quorum_strict"])
            defer { _ = try? cluster.destroy() }
            let (primary, standbys) = try cluster.startUntilReady()
            let (lagging, holder) = (standbys[0], standbys[1])
            // While the holder writes no data pages, its control file stays on the first timeline.
            for title in ["checkpointer", "background writer"] {
                Processes.signal(SIGSTOP, try #require(holder.postgresProcess(title)))
            }
            try holder.signalAgent(SIGKILL)
            _ = try holder.waitForAgent(within: Arena.timeout)
            for next in [lagging, primary] { try primary.order("switchover", "--to", next.name) }
            try cluster.until("both standbys stream from the primary", within: Arena.timeout) {
                try primary.value(
                    "select count(*) from pg_stat_replication where state = 'streaming'",
                    at: primary.database) == "2"
            }

            // No agent has checked the holder's WAL against this timeline, so it counts for no commit.
            let state =
                "select sync_state from pg_stat_replication where application_name like '%:\(holder.name):%'"
            #expect(try primary.value(state) == "async")

            // The message overfills the socket's buffers, so the commit after it reaches only the holder.
            let receiver = try #require(lagging.postgresProcess("walreceiver"))
            Processes.signal(SIGSTOP, receiver)
            try primary.value(
                "set synchronous_commit = local",
                "select pg_logical_emit_message(false, 'filler', repeat('x', 32 << 20))",
                "create table newest ()")
            try cluster.until("the holder has the commit") {
                try holder.value("select to_regclass('newest')") != nil
            }
            try [primary, holder].losePower()
            Processes.signal(SIGCONT, receiver)
            try holder.returnPower()

            try cluster.until(.primary(isNot: primary.name), seenBy: standbys, within: Arena.timeout)
            #expect(try holder.value("select to_regclass('newest')", at: holder.entrance) != nil)
        }

        private func trial(_ mode: String, _ body: (Cluster, Trial) throws -> Void) throws {
            let cluster = try Arena.makeCluster(
                settings: ["synchronous_mode": mode, "sync_drop": "\(Int(Self.drop.seconds))s"])
            try Arena.trial(on: cluster, once: .counted(2), body)
        }

        /// Somebody takes the rule away: it is back before long.
        private static func loosen(_ cluster: Cluster) throws {
            let session = try Session(try cluster.primary().database, within: .seconds(5))
            let rule = "select current_setting('synchronous_standby_names')"
            let before = try session.value(rule)
            try session.run("alter system set synchronous_standby_names = ''")
            try session.run("select pg_reload_conf()")
            let foreign = """
                select count(*) from pg_file_settings
                where name = 'synchronous_standby_names' and sourcefile like '%/postgresql.auto.conf'
                """
            try cluster.until("the rule is back", within: .seconds(10)) {
                try session.value(foreign) == "0" && session.value(rule) == before
            }
        }

        /// Postgres takes a commit for done whose wait was cancelled: no client may hear that, whichever
        /// nodes its session and its cancel go through.
        private static func cancelWaitingCommits(at primary: ClusterNode, through entrances: [Endpoint])
            throws
        {
            let watch = try Session(primary.database, within: .seconds(5))
            let waiting = """
                select count(*) from pg_stat_activity
                where application_name = 'cancelled' and wait_event = 'SyncRep'
                """
            for endpoints in [[entrances[0]], Array(entrances[1...]), entrances.reversed()] {
                let balancer = try Balancer(endpoints)
                defer { balancer.stop() }
                let session = try Session(balancer.endpoint, within: .seconds(10))
                try session.run("set application_name = 'cancelled'")
                do {
                    try session.run(
                        "select pg_logical_emit_message(true, 'cancelled', '')",
                        cancelledWhen: { try watch.value(waiting) == "1" })
                    Issue.record("a commit that nobody copied is reported as done")
                } catch SessionError.broken {
                    #expect(try watch.value(waiting) == "0", "the cancel did not reach the server")
                }
            }
        }

        /// The standbys receive nothing more, though their agents live and vote.
        private static func silence(_ cluster: Cluster) throws -> [ProcessTable.Entry] {
            try cluster.others(than: try cluster.primary()).map { node in
                let postmaster = try node.process(.postmaster)
                let receiver = try ProcessTable.children(of: postmaster.pid).first {
                    ProcessTable.title(of: $0.pid).contains("walreceiver")
                }
                let process = try #require(receiver)
                Processes.signal(SIGSTOP, process)
                return process
            }
        }
    }
}
