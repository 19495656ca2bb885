import Glibc
import Lab
import Platform
import TestSupport
import Testing

extension RealPostgres {
    /// A machine runs out of something, and the cluster must not make that worse.
    @Suite("Shortages", .serialized, .requiresRoot, .requiresCluster) struct ResourceTests {
        /// Twice the `hang_timeout` of these clusters, so that a wrong failover would have happened.
        private static let watchTime = Duration.seconds(10)

        private func trial(_ settings: [String: String] = [:], _ body: (Cluster, Trial, Pager) throws -> Void)
            throws
        {
            let cluster = try Arena.makeCluster(settings: settings.merging(["hang_timeout": "5s"]) { $1 })
            for node in cluster.nodes { try node.prepareForScarcity() }
            let pager = try Pager(of: cluster)
            let ready: Condition = settings["synchronous_mode"] == "off" ? .writable : .counted(2)
            try Arena.trial(on: cluster, once: ready) { cluster, trial in
                try Arena.untilPromisesAreOver(cluster, lease: Arena.lease)
                try body(cluster, trial, pager)
                try trial.expectNothingLost()
            }
        }

        /// Waits until another member shows the alarm about `resource` on `node`, and returns its text.
        @discardableResult
        private func untilNamed(_ resource: Scarcity, on node: ClusterNode, in cluster: Cluster) throws
            -> String
        {
            let (observer, alarm) = (cluster.others(than: node)[0], resource.alarm)
            var found: ShownProblem?
            try cluster.until("\(alarm) is raised for \(node.name)", within: Arena.timeout) {
                // The proxy meets a shortage only when a new client arrives.
                if resource == .proxyDescriptors { _ = try? Session(node.entrance, within: .seconds(1)) }
                found = try observer.problems(ofKind: alarm.kind).first {
                    $0.member == node.name && $0.part == alarm.part
                }
                return found != nil
            }
            return found?.cause ?? ""
        }

        /// Checks that an open session through `node` survives while `node` is out of `resource`.
        private func expectSessionsGoOn(
            without resource: Scarcity, on node: ClusterNode, in cluster: Cluster, _ pager: Pager
        )
            throws
            -> String
        {
            let before = try cluster.primary().view()
            let session = try Session(node.entrance, within: .seconds(10))
            let insert = "insert into \(Writer.table) select -floor(random() * 1e15), 'kept'"
            try session.run(insert)
            let relief = try node.run(outOf: resource)
            let (end, text) = (
                Moment.current + Self.watchTime, try untilNamed(resource, on: node, in: cluster)
            )
            try cluster.until("a failover would have happened") {
                try session.run(insert)
                return .current > end
            }
            let id = "\(resource.alarm.kind)/\(node.name)/\(resource.alarm.part)"
            try cluster.until("the hook has heard the alarm") {
                pager.calls.contains { $0.isAlarm && $0.id == id }
            }
            try relief()
            let after = try cluster.until(.counted(2), within: Arena.timeout)
            #expect(after.primary == before.primary && after.term == before.term, "\(resource)")
            #expect(!node.log().contains("event=postgres-hung"), "\(resource)")
            try session.run(insert)
            return text
        }

        @Test("A primary that can't fork keeps its role and its sessions, and the limit is named")
        func processes() throws {
            try trial { cluster, _, pager in
                let text = try expectSessionsGoOn(
                    without: .processes, on: try cluster.primary(), in: cluster, pager)
                #expect(
                    text.contains("could not fork") && text.contains(#/(pids.max|NPROC) is 1\b/#), "\(text)")
            }
        }

        @Test(
            "Open sessions survive each other shortage, on a primary and on a standby", .tags(.slow),
            arguments: Scarcity.allCases.filter { !$0.needsFailover })
        func others(resource: Scarcity) throws {
            try trial { cluster, _, pager in
                let primary = try cluster.primary()
                for node in [cluster.others(than: primary)[1], primary] {
                    let text = try expectSessionsGoOn(without: resource, on: node, in: cluster, pager)
                    #expect(text.contains("limits: ") || text.contains("/dev/shm is full"), "\(text)")
                }
            }
        }

        @Test("A primary whose network drops large packets is replaced, and the size is named")
        func packets() throws {
            try trial { cluster, trial, _ in
                let primary = try cluster.primary()
                let relief = try primary.run(outOf: .packetSize)
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                try trial.writesGoOn()
                let text = try untilNamed(.packetSize, on: primary, in: cluster)
                #expect(text.contains("(1500 bytes), and passes packets of 1400 bytes"), "\(text)")
                try relief()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
            }
        }

        @Test(
            "A primary that keeps losing its agent, or can't write its log, hands over", .tags(.slow),
            arguments: [(Scarcity.agentMemory, "auto"), (.agentMemory, "off"), (.log, "auto")])
        func handover(resource: Scarcity, mode: String) throws {
            try trial(["synchronous_mode": mode]) { cluster, trial, _ in
                let primary = try cluster.primary()
                let relief = try primary.run(outOf: resource)
                try cluster.until(
                    .primary(isNot: primary.name), seenBy: cluster.others(than: primary),
                    within: Arena.timeout)
                try trial.writesGoOn()
                try untilNamed(resource, on: primary, in: cluster)
                try relief()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
            }
        }

        @Test("A standby with a fault that would move a primary is named, and moves nothing", .tags(.slow))
        func standby() throws {
            try trial { cluster, trial, _ in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[1]
                for resource in Scarcity.allCases.filter(\.needsFailover) {
                    let relief = try standby.run(outOf: resource)
                    try untilNamed(resource, on: standby, in: cluster)
                    try trial.writesGoOn()
                    try relief()
                    try cluster.until(cluster.isWhole, within: Arena.timeout)
                }
                #expect(try primary.view().timeline == 1)
            }
        }

        @Test(
            "A switchover leaves a stopped logging collector, and loses no asynchronous commit", .tags(.slow))
        func collector() throws {
            try trial(["synchronous_mode": "off"]) { cluster, trial, _ in
                try cluster.primary().order("config", "set", "logging_collector=on")
                try cluster.primary().order("restart", "--rolling", within: .seconds(240))
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                let primary = try cluster.primary()
                Processes.signal(SIGSTOP, try #require(primary.postgresProcess("logger")))
                let flood = "do $$ begin for i in 1..5000 loop raise log 'flood'; end loop; end $$"
                #expect(throws: SessionError.self) {
                    try Session(primary.database, within: .seconds(10)).run(flood, within: .seconds(1))
                }
                #expect(try untilNamed(.log, on: primary, in: cluster).contains("hang_failover is off"))
                try cluster.others(than: primary)[0].order("switchover")
                #expect(try cluster.primary().name != primary.name)
                try trial.writesGoOn()
            }
        }

        @Test(
            "A switchover from a blocked log is abandoned if the target lacks asynchronous commits",
            .tags(.slow)
        )
        func laggingTarget() throws {
            try trial(["synchronous_mode": "off"]) { cluster, trial, _ in
                let primary = try cluster.primary()
                let session = try Session(primary.database, within: .seconds(10))
                let relief = try primary.run(outOf: .log)
                try untilNamed(.log, on: primary, in: cluster)
                let senders = try primary.walSenders()
                for sender in senders { Processes.signal(SIGSTOP, sender) }
                try session.run("insert into \(Writer.table) values (-1, 'unsent')")
                let outcome = try cluster.others(than: primary)[0].command(
                    "switchover", within: Arena.timeout)
                #expect(
                    outcome.status != 0 && outcome.error.contains("was aborted"),
                    "\(outcome)")
                #expect(try primary.command("events").output.contains("commits, which would be lost"))
                for sender in senders { Processes.signal(SIGCONT, sender) }
                try relief()
                try cluster.until(cluster.isWhole, within: Arena.timeout)
                try trial.writesGoOn()
                #expect(
                    try cluster.primary().value("select count(*) from \(Writer.table) where id = -1") == "1")
            }
        }

        @Test(
            "A member that can't fork is no switchover target, and as primary it drops lost standbys",
            .tags(.slow))
        func withoutProcesses() throws {
            try trial { cluster, trial, _ in
                let primary = try cluster.primary()
                let standbys = cluster.others(than: primary)
                let relief = try standbys[1].run(outOf: .processes)
                try untilNamed(.processes, on: standbys[1], in: cluster)
                let refusal = try primary.command("switchover", "--to", standbys[1].name, "--dry-run")
                #expect(refusal.status != 0 && refusal.error.contains("could not fork"), "\(refusal)")
                try relief()

                let session = try Session(primary.database, within: .seconds(10))
                let secondRelief = try primary.run(outOf: .processes)
                try session.run(
                    "select pg_terminate_backend(pid, 10000) from pg_stat_replication", within: Arena.timeout)
                try session.run("insert into \(Writer.table) values (-1, 'alone')", within: Arena.timeout)
                try secondRelief()
                try cluster.until(.counted(2), within: Arena.timeout)
            }
        }

        @Test("Each program that keeps crashing on a standby is an alarm", .tags(.slow))
        func crashes() throws {
            try trial { cluster, _, _ in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                for part in [ClusterNode.Part.postmaster, .relay, .guardian] {
                    for _ in 1...3 {
                        try standby.kill(part)
                        try cluster.until("the program runs again", within: Arena.timeout) {
                            (try? standby.value("select 1", at: standby.entrance)) != nil
                                && (try? standby.value("select count(*) from pg_stat_wal_receiver")) == "1"
                        }
                    }
                }
                try cluster.until("the loops are shown", within: Arena.timeout) {
                    try primary.problems(ofKind: "restart-loop").compactMap(\.part).sorted()
                        == ["guard", "postgres", "proxy"]
                }
            }
        }

        @Test("Restarts of the proxy that an operator asks for are no restart loop", .tags(.slow))
        func restarts() throws {
            try trial { cluster, _, _ in
                let standby = cluster.others(than: try cluster.primary())[0]
                for _ in 1...4 {
                    let proxy = try standby.signal(SIGTERM, .relay)
                    try cluster.until("another proxy serves clients", within: Arena.timeout) {
                        !Processes.isAlive(proxy)
                            && (try? standby.value("select 1", at: standby.entrance)) != nil
                    }
                }
                let end = Moment.current + .seconds(5)
                try cluster.until("an alarm would have been raised") {
                    try #require(try standby.problems(ofKind: "restart-loop").isEmpty)
                    return .current > end
                }
            }
        }

        @Test("A member without local ports gets no advice about other things", .tags(.slow))
        func portAdvice() throws {
            try trial { cluster, _, _ in
                let primary = try cluster.primary()
                let standby = cluster.others(than: primary)[0]
                let relief = try standby.run(outOf: .ports)
                try untilNamed(.ports, on: standby, in: cluster)
                _ = try standby.command("status", "--check")
                try cluster.until("the member is not ready", within: Arena.timeout) {
                    try !primary.problems(ofKind: "not-ready").isEmpty
                }
                for problem in try primary.problems(ofKind: "not-ready") {
                    #expect(problem.remedy.contains("ip_local_port_range"), "\(problem)")
                }
                try relief()
            }
        }

        @Test("A log that fills the primary's disk is named, and the primary switches over", .tags(.slow))
        func logFillsTheDisk() throws {
            let cluster = try Arena.makeCluster()
            try cluster.putDataOnSmallDisks()
            try Arena.trial(on: cluster, once: .counted(2)) { cluster, trial in
                let primary = try cluster.primary()
                try primary.order("pause")
                let log = primary.directory + "/disk/data/log"
                try cluster.machine.makeDirectory(log)
                let bytes = Int(try Files.freeBytes(at: log)) - (60 << 20)
                try Tool.run(["fallocate", "--length=\(bytes)", log + "/postgresql.log"])
                try cluster.until("the log is named", within: Arena.timeout) {
                    try primary.problems(ofKind: "disk-read-only").first?.remedy.hasPrefix(
                        "delete or move old log") == true
                }
                let text = try primary.command("alarms").output
                #expect(text.contains("of log files") && text.contains("(in \(log)"), "\(text)")
                #expect(try primary.command("explain").output.contains("refuses applications' writes"))
                try primary.order("resume")
                try cluster.until(.primary(isNot: primary.name), within: Arena.timeout)
                try cluster.untilProblems("disk-read-only", count: 0)
                try trial.writesGoOn()
                try trial.expectNothingLost()
            }
        }
    }
}

extension ClusterNode {
    fileprivate func walSenders() throws -> [Processes.Entry] {
        try ProcessTable.children(of: try process(.postmaster).pid).filter {
            ProcessTable.title(of: $0.pid).contains("walsender")
        }
    }
}
