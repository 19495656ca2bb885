import FoundationEssentials
import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    @Suite("Switchover", .tags(.slow), .serialized, .requiresRoot, .requiresPostgres, .requiresCluster)
    struct SwitchoverClientTests {
        @Test("By command under load: the named node takes over, the old one follows without a clone")
        func byCommand() throws {
            try Arena.trial { cluster, trial in
                let old = try cluster.primary()
                let target = cluster.others(than: old)[1]
                let marked = try Marked(old)
                let outcome = try old.order("switchover", "--to", target.name)
                #expect(
                    outcome.output.contains(
                        "Failover complete\n\(target.name) is now the primary. "
                            + "Writes were paused for "))
                try cluster.until(.primary(is: target.name), within: Arena.timeout)
                try trial.writesGoOn()
                try cluster.until(.replica(old.name), within: Arena.timeout)
                #expect(marked.isSameCopy)
                try trial.expectNothingLost()
            }
        }

        // row 55
        @Test("One standby is frozen and the archiver hangs: the other takes over all the same")
        func heldUp() throws {
            try Arena.trial { cluster, trial in
                let old = try cluster.primary()
                let (frozen, target) = (cluster.others(than: old)[0], cluster.others(than: old)[1])
                let session = try Session(old.database, within: .seconds(5))
                _ = try session.run("alter system set archive_mode = on")
                _ = try session.run("alter system set archive_command = 'exec sleep 1000'")
                #expect(try old.command("restart", old.name).status == 0)
                try trial.writesGoOn()
                let receiver = try frozen.walReceiver()
                #expect(kill(receiver, SIGSTOP) == 0)
                defer { kill(receiver, SIGCONT) }
                // Both hang for good, so whoever waited for one of them would never be done.
                try old.order("switchover", "--to", target.name)
                try cluster.until(.primary(is: target.name), seenBy: [old, target], within: Arena.timeout)
                try trial.writesGoOn()
                kill(receiver, SIGCONT)
                let repaired = try Session(old.database, within: .seconds(30))
                _ = try repaired.run("alter system reset all")
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                #expect(try old.command("restart", old.name).status == 0)
                try trial.expectNothingLost()
            }
        }

        @Test("A dry run changes nothing; an unknown node is refused")
        func refused() throws {
            try Arena.trial { cluster, trial in
                let primary = try cluster.primary()
                let before = try primary.view().term
                try primary.order("failover", "--dry-run")
                let unknown = try primary.command("failover", "--to", "nobody")
                #expect(unknown.status == 1)
                #expect(unknown.error.contains("nobody"))
                #expect(try primary.view().term == before)
                #expect(try cluster.primary().name == primary.name)
                try trial.expectNothingLost()
            }
        }

        @Test("By SIGUSR1 to the primary: it hands over")
        func bySignalAway() throws {
            try Arena.trial { cluster, trial in
                let old = try cluster.primary()
                try old.signalAgent(SIGUSR1)
                try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
                try trial.writesGoOn()
                try cluster.until(.replica(old.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test("By SIGUSR1 to a standby: it takes over")
        func bySignalHere() throws {
            try Arena.trial { cluster, trial in
                let target = cluster.others(than: try cluster.primary())[0]
                try target.signalAgent(SIGUSR1)
                try cluster.until(.primary(is: target.name), within: Arena.timeout)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }

        @Test("SIGTERM to the primary hands over, stops Postgres and ends with 0; it comes back as a replica")
        func byStop() throws {
            try Arena.trial { cluster, trial in
                let old = try cluster.primary()
                let others = cluster.others(than: old)
                #expect(try old.stop() == .status(0))
                try cluster.until(.primary(isNot: old.name), seenBy: others, within: Arena.timeout)
                try trial.writesGoOn()
                try old.start()
                try cluster.until(.replica(old.name), within: Arena.timeout)
                try trial.expectNothingLost()
            }
        }

        @Test(
            "Clients of a PgBouncer that is paused lose no transaction", .tags(.clients),
            .requiresTools("pgbouncer"))
        func pooled() throws {
            let directory = try TemporaryDirectory("pgbouncer", owner: "postgres")
            let socket = directory.file(".s.PGSQL.6432")
            // As on machines: only the agent beside it can pause it, and that is not the primary's.
            let cluster = try Arena.makeCluster(settings: ["pgbouncer_socket": "/nowhere/.s.PGSQL.6432"])
            let beside = cluster.nodes[2]
            try beside.configure(["pgbouncer_socket": socket])
            try cluster.start()
            try cluster.until(cluster.isWhole, within: Arena.timeout)
            let old = try cluster.primary()
            try #require(old.name != beside.name)
            let pooler = try PgBouncer(before: beside.entrance, in: directory)
            try pooler.pgbench(["-i", "-q", "-s", "5"])
            let load = try pooler.start(["-c", "8", "-j", "2", "-T", "15"])
            try cluster.until("the load runs") {
                let session = try Session(old.database, within: .seconds(5))
                return try session.value("select count(*) > 1000 from pgbench_history") == "t"
            }
            try old.order("switchover")
            try cluster.until(.primary(isNot: old.name), within: Arena.timeout)
            let exit = load.wait(until: .after(.seconds(90)))
            #expect(exit == .status(0), "\(load.captured(.error))\(beside.log())\(old.log())")
            let report = load.captured(.output)
            // The pgbench of 14 counts no failures: any error aborts its client, and it exits with 2.
            let hasNoFailure = ChosenPostgres.major == 14 || report.contains("failed transactions: 0 ")
            #expect(hasNoFailure, "\(report)\(load.captured(.error))")
            try cluster.destroy()
        }

        @Test("The events tell a failover with the time of every phase")
        func eventsAreTold() throws {
            let cluster = try Arena.wholeCluster()
            // This transaction keeps the drain going until it is terminated.
            let open = try Session(cluster.nodes[0].entrance, within: .seconds(10))
            try open.run("begin; select txid_current()")
            try cluster.nodes[0].order("switchover")
            withExtendedLifetime(open) {}
            let told = try cluster.nodes[0].command("events")
            let log = try cluster.primary().log()
            let drain = log.matches(of: #/event=open .*drained_ms=(\d+)/#).last.flatMap { Int($0.1) }
            #expect(drain ?? 0 >= 1000, "the phase lasts for drain_timeout")
            let streamEnd = try #require(log.ranges(of: "replication terminated by primary server").last)
            let setting = log[..<streamEnd.lowerBound].matches(of: #/"wal_init_zero" changed to "(\w+)"/#)
            #expect(setting.last?.1 == "off", "the target made its segments sparse during the drain")
            #expect(told.status == 0, "\(told.error)")
            for word in [
                "draining", "shutdown", "detection", "election", "stopping replication", "promotion",
                "opening for writes",
            ] {
                #expect(told.output.contains(word), "no '\(word)' in:\n\(told.output)")
            }
        }
    }
}

/// A file in a data directory that a new clone from elsewhere would not have.
struct Marked {
    private let path: String

    init(_ node: ClusterNode) throws {
        // A name of its own: a mark that an earlier test left on the primary would be copied along.
        // Among the files of Postgres, since the node's own outlast a clone.
        path = node.dataDirectory + "/base/1/marked-by-a-test-\(UInt64.random(in: 0 ... .max))"
        try Data().write(to: URL(filePath: path))
    }

    var isSameCopy: Bool { FileManager.default.fileExists(atPath: path) }
}

extension ClusterNode {
    fileprivate func walReceiver() throws -> Int32 {
        let found = processes.first { process in
            Processes.arguments(process.pid).joined(separator: " ").contains("walreceiver")
        }
        return try #require(found).pid
    }
}
