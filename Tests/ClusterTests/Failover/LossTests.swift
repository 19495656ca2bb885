import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("What is lost is replaced", .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct LossTests {
        // row 1
        @Test("The primary's machine is lost: another takes over; the old one comes back as a replica")
        func machine() throws {
            try Arena.trial { cluster, trial in
                let lost = try cluster.primary()
                try lost.losePower()
                // An operator who is called at night types this before looking.
                let told = try cluster.others(than: lost)[0].command("failover", within: .seconds(90))
                #expect(told.status == 0 && told.output.hasSuffix("Failover complete\n"), "\(told)")
                try cluster.until(.primary(isNot: lost.name), within: Arena.timeout)
                try trial.writesGoOn()
                try Self.expectStoryAsTold(by: try cluster.primary())
                try lost.returnPower()
                try cluster.until(.replica(lost.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        /// What the page on a real failover shows of the new primary is what one records today.
        private static func expectStoryAsTold(by primary: ClusterNode) throws {
            func steps(of member: String, in text: String) -> [String] {
                let kinds = text.matches(of: #/(?m)^\S+Z  (\w+) +term (\d+)  ([\w-]+):/#)
                    .filter { $0.1 == member }.map { String($0.3) }
                    // The command may come in the middle of the failover.
                    .filter { $0 != "refused" }
                    // The alarm comes with the first commit, which may be before or after a standby follows.
                    .filter { $0 != "failover" }
                return Array(kinds[(kinds.lastIndex(of: "elected") ?? 0)...].prefix { $0 != "followed" })
            }
            let page = try SourceTree.read(SourceTree.root + "/docs/internals/failover.md")
            let events = try primary.command("events", "--all").output
            let told = steps(of: "pg2", in: page)
            #expect(told.last == "open" && steps(of: primary.name, in: events) == told, "\(events)")
            #expect(events.contains(#/(?s)  open: .*  failover: \w+ took over from/#), "\(events)")
        }

        @Test("A standby's machine is lost: writes do not even pause")
        func standbyMachine() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let lost = cluster.others(than: primary)[0]
                let clients = try Undisturbed(trial, through: cluster.others(than: lost))
                try lost.losePower()
                try cluster.until(
                    Condition("\(lost.name) is told as unreachable") {
                        $0.member(lost.name)?.reachable == false
                    }, seenBy: [primary], within: Arena.timeout)
                try clients.expect()
                try lost.returnPower()
                try cluster.until(.replica(lost.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 2
        @Test("The postmaster is killed under load: a standby that has all of it takes over at once")
        func postmaster() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let told = Story(primary)
                try primary.kill(.postmaster)
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                try trial.writesGoOn()
                // Nobody waits for the end of a lease that was given back.
                #expect(told.since.contains("event=released"), "\(told.since)")
                try cluster.until(.replica(primary.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // rows 2, 14
        @Test("Without synchronous standbys a killed backend or postmaster restarts there: nothing is lost")
        func postmasterOnItsOwn() throws {
            try Arena.trial(.off) { cluster, trial in
                let primary = try cluster.primary()
                // As the kernel does when memory runs out; Postgres ends with it (restart_after_crash = off).
                let session = try Session(primary.database, within: .seconds(5))
                let backend = try #require(Int32(try session.value("select pg_backend_pid()") ?? ""))
                #expect(Glibc.kill(backend, SIGKILL) == 0)
                try trial.writesGoOn()
                #expect(primary.log().contains("one of its processes crashed or was killed"))
                try primary.kill(.postmaster)
                try trial.writesGoOn()
                #expect(try cluster.primary().name == primary.name)
                try trial.expectNothingLost()
            }
        }

        // row 3
        @Test("The agent is killed and started again: same primary, same Postgres, writes go on")
        func agent() throws {
            try Arena.trialWithLongestLease { cluster, trial in
                let primary = try cluster.primary()
                let clients = try Undisturbed(trial, through: cluster.nodes)
                try primary.kill(.agent)
                try clients.expect("without the agent")
                try primary.start()
                try cluster.until(cluster.isWhole, seenBy: [primary], within: Arena.timeout)
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try clients.expect("with the new agent")
                try trial.expectNothingLost()
            }
        }

        @Test("A standby's agent is killed: its Postgres goes on following")
        func standbyAgent() throws {
            try Arena.trialWithLongestLease { cluster, trial in
                let node = cluster.others(than: try cluster.primary())[0]
                let postmaster = try node.process(.postmaster)
                let clients = try Undisturbed(trial, through: cluster.nodes)
                try node.kill(.agent)
                try node.start()
                try cluster.until(.replica(node.name), seenBy: [node], within: Arena.timeout)
                try clients.expect()
                try node.kill(.agent)
                let session = try Session(node.database, within: .seconds(5))
                let before = try session.value("select count(*) from \(Writer.table)")
                try cluster.until("rows still arrive without the agent") {
                    try session.value("select count(*) from \(Writer.table)") != before
                }
                try node.start()
                try cluster.until(.replica(node.name), within: Arena.timeout)
                #expect(try node.process(.postmaster) == postmaster)
                try trial.expectNothingLost()
            }
        }

        // row 5
        @Test("The guard is killed: Postgres dies with it and writes come back")
        func guardian() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let postmaster = try primary.process(.postmaster)
                try primary.kill(.guardian)
                try cluster.until("the guard's Postgres is gone") { !Processes.isAlive(postmaster) }
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("The guard is frozen: the agent ends it together with its Postgres, and writes come back")
        func frozenGuard() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let frozen = try primary.process(.guardian)
                let postmaster = try primary.process(.postmaster)
                try primary.signal(SIGSTOP, .guardian)
                try cluster.until("the frozen guard and its Postgres are gone", within: Arena.timeout) {
                    !Processes.isAlive(frozen) && !Processes.isAlive(postmaster)
                }
                try trial.writesGoOn()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 6
        @Test("Agent and guard are killed at once: the agent that returns ends a backend that commits on")
        func orphan() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let session = try Session(primary.database, within: .seconds(5))
                _ = try session.run("create table if not exists spin (n int)")
                let pid = try #require(Int32(try session.value("select pg_backend_pid()") ?? ""))
                // A backend notices the postmaster's death wherever it waits: for a standby, or in pg_sleep.
                _ = try session.run("set synchronous_commit = local")
                let loop = """
                    do $$ begin loop
                        insert into spin select count(*) from generate_series(1, 10000); commit;
                    end loop; end $$
                    """
                // The client gives up; a backend that never reads its socket does not notice.
                #expect(throws: SessionError.self) { try session.run(loop, within: .milliseconds(300)) }
                let watcher = try Session(primary.database, within: Arena.timeout)
                try cluster.until("the loop commits") {
                    try watcher.value("select count(*) > 1 from spin") == "t"
                }
                let backend = try #require(ProcessTable.entry(pid))
                let postmaster = try primary.process(.postmaster)
                try primary.kill(.agent)
                try primary.kill(.guardian)
                let others = cluster.others(than: primary)
                try cluster.until(.primary(isNot: primary.name), seenBy: others, within: Arena.timeout)
                #expect(!Processes.isAlive(postmaster))
                try #require(Processes.isAlive(backend), "without an orphan this shows nothing")
                try primary.start()
                try cluster.until("the orphan is gone", within: Arena.timeout) { !Processes.isAlive(backend) }
                try trial.writesGoOn()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 7
        @Test("The agent is frozen for long: one writer only, and it rejoins when it thaws")
        func frozenAgent() throws {
            try Arena.trial { cluster, trial in
                let frozen = try cluster.primary()
                let fault = Moment.current
                try frozen.signal(SIGSTOP, .agent)
                let others = cluster.others(than: frozen)
                try cluster.until(.primary(isNot: frozen.name), seenBy: others, within: Arena.timeout)
                try trial.writesGoOn()
                try cluster.until("some leases have passed") { Moment.current - fault > Arena.lease * 5 }
                try frozen.signal(SIGCONT, .agent)
                try cluster.until(.replica(frozen.name), seenBy: others, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 4
        @Test("The agent is killed and stays away: its guard halts Postgres before another writes")
        func agentAway() throws {
            try Arena.trial { cluster, trial in
                let lost = try cluster.primary()
                let postmaster = try lost.process(.postmaster)
                try lost.kill(.agent)
                let others = cluster.others(than: lost)
                try cluster.until(.primary(isNot: lost.name), seenBy: others, within: Arena.timeout)
                #expect(!Processes.isAlive(postmaster) || ProcessTable.entry(postmaster.pid)?.state == "T")
                try trial.writesGoOn()
                try lost.start()
                try cluster.until(.replica(lost.name), within: Arena.timeout)
                #expect(!Processes.isAlive(postmaster))
                try trial.expectNothingLost()
            }
        }

        // row 8
        @Test("Agent and guard are frozen: nobody ends the old primary, and it acknowledges nothing more")
        func frozenKeepers() throws {
            try Arena.trial { cluster, trial in
                let frozen = try cluster.primary()
                let postmaster = try frozen.process(.postmaster)
                // Both are found first: an agent that runs alone for a moment ends its silent guard.
                let keepers = try [ClusterNode.Part.agent, .guardian].map {
                    try #require(try ProcessHandle(try frozen.process($0)))
                }
                for keeper in keepers { try keeper.signal(SIGSTOP) }
                let others = cluster.others(than: frozen)
                try cluster.until(.primary(isNot: frozen.name), seenBy: others, within: Arena.timeout)
                #expect(Processes.isAlive(postmaster), "without it this shows nothing")
                try trial.writesGoOn()
                for keeper in keepers { try keeper.signal(SIGCONT) }
                try cluster.until(.replica(frozen.name), seenBy: others, within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        // row 15
        @Test("A standby's postmaster is killed: it is started again there, and writes do not even pause")
        func standbyPostmaster() throws {
            try Arena.trial { cluster, trial in
                let node = cluster.others(than: try cluster.primary())[0]
                let clients = try Undisturbed(trial, through: cluster.nodes)
                let postmaster = try node.process(.postmaster)
                try node.kill(.postmaster)
                try cluster.until("another one runs there", within: Arena.timeout) {
                    (try? node.process(.postmaster)).map { $0 != postmaster } ?? false
                }
                try cluster.until(.replica(node.name), within: Arena.timeout)
                try clients.expect()
                try trial.expectNothingLost()
            }
        }
    }
}
