import Consensus
import Glibc
import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// Stopping Postgres although somebody does not want to, and foreign hands, on real Postgres.
@Suite(.tags(.slowOnPostgres), .serialized) struct StopTests {
    @Test(.requiresPostgres) func aHungArchiverAndAFrozenStandbyHoldUpNoStopAndNothingIsLost() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b, c) = (try Instance("a"), try Instance("b"), try Instance("c"))
                try a.found()
                for setting in ["archive_mode = on", "archive_command = 'exec sleep 1000'"] {
                    try a.sql("alter system set \(setting)")
                }
                try a.perform(.stop(bound: .seconds(30)))
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                try b.join(a)
                try c.join(a)
                // Or on a slow machine Postgres gives up on the frozen standby before the stop does.
                try a.sql("alter system set wal_sender_timeout = 0")
                try a.sql("select pg_reload_conf()")
                _ = try waitFor("it is read") { try a.sql("show wal_sender_timeout") == "0" ? true : nil }
                try a.write(1)
                let command = try waitFor("the archive command hangs") { try a.archiveCommand() }
                // A walsender with a full socket holds up the shutdown checkpoint itself, which only
                // wal_sender_timeout or the bound ends. This story is about what comes after the checkpoint.
                try c.catchUp(with: a)
                let receiver = try #require(try Postmaster.find(c.postgres)?.walReceivers().first)
                try ProcessHandle(receiver)?.signal(SIGSTOP)
                defer { try? ProcessHandle(receiver)?.signal(SIGCONT) }
                try a.sql("insert into mark values (2)")

                let told = Mutex<[OperationMessage]>([])
                let context = a.context(Cancellation()) { word in told.withLock { $0.append(word) } }
                let outcome = context.outcome(of: .stop(bound: .seconds(30)))
                #expect(outcome.result == .done)
                #expect(ProcessTable.entry(command.pid)?.startTime != command.startTime)
                let words = told.withLock { "\($0)" }
                for told in ["archive_command was hanging", "did not confirm the WAL"] {
                    #expect(words.contains(told), "\(words)")
                }
                // A clean stop: the guard is still armed, and the standby that works has the very end.
                let settled = try #require(outcome.report.finalWALPosition)
                #expect(try a.guardEndpoint.state().epoch != nil)
                #expect(try b.perform(.freeze).finalWALPosition == settled)
            }
        }
    }

    @Test(.requiresPostgres) func aStandbyThatMayBeLeftBehindIsNotWaitedFor() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let receiver = try #require(try Postmaster.find(b.postgres)?.walReceivers().first)
                try ProcessHandle(receiver)?.signal(SIGSTOP)
                defer { try? ProcessHandle(receiver)?.signal(SIGCONT) }
                let told = Mutex<[OperationMessage]>([])
                let context = a.context(Cancellation()) { word in told.withLock { $0.append(word) } }
                let far = [b.member.copyName]
                let outcome = context.outcome(of: .stop(bound: .seconds(30), leavingBehind: far))
                #expect(outcome.result == .done)
                #expect(outcome.report.finalWALPosition != nil, "it did not stop cleanly")
                #expect(told.withLock { $0.isEmpty }, "it was ended for its silence only")
            }
        }
    }

    @Test(.requiresPostgres) func aConsumerThatConfirmsNothingHoldsUpNoStop() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("alter system set wal_level = logical")
                try a.perform(.stop(bound: .seconds(30)))
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                try a.sql("select pg_create_logical_replication_slot('app', 'test_decoding')")
                let words = [
                    "-h", a.postgres.socketDirectory, "-p", "\(a.postgres.port)", "-U", a.postgres.adminRole,
                ]
                let consumer = try ChildProcess.spawn(
                    executable: a.postgres.program("pg_recvlogical"),
                    arguments: words + ["-d", "postgres", "-S", "app", "--start", "-f", "/dev/null"])
                defer { try? consumer.signal(SIGKILL) }
                _ = try waitFor("it reads") {
                    try a.sql("select 1 from pg_replication_slots where active") == "1" ? true : nil
                }
                try consumer.signal(SIGSTOP)
                try a.sql("create table t as select 1")
                let outcome = a.attempt(.stop(bound: .seconds(30)))
                #expect(outcome.report.finalWALPosition != nil, "it did not stop cleanly")
            }
        }
    }

    @Test(.requiresPostgres) func whoDoesNotStopIsEndedAtTheBoundAndNamed() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let client = try a.open(["application_name": "stuck"])
                let pid = try #require(
                    try client.query("select pg_backend_pid()", until: Deadline.after(.seconds(5))).value
                        .flatMap { Int32($0) })
                let backend = try #require(ProcessTable.entry(pid))
                try ProcessHandle(backend)?.signal(SIGSTOP)
                let told = Mutex<[OperationMessage]>([])
                let context = a.context(Cancellation()) { word in told.withLock { $0.append(word) } }
                #expect(context.outcome(of: .stop(bound: .seconds(2))).result == .done)
                let words = told.withLock { "\($0)" }
                #expect(words.contains("did not stop within 2000 ms"), "\(words)")
                #expect(words.contains("matriarch_admin"), "the backend is not named: \(words)")
            }
        }
    }

    @Test(.requiresPostgres) func beforeAPlannedStopClientsEndTheirTransactions() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create table t (value int)")
                let password = Instance.credentials.operatorPassword
                let name = ["application_name": "app"]
                // Each is used by one thread at a time.
                nonisolated(unsafe) let idle = try a.openRemote("postgres", password, name)
                nonisolated(unsafe) let busy = try a.openRemote("postgres", password, name)
                for text in ["begin", "insert into t values (1)"] {
                    _ = try busy.query(text, until: Deadline.after(.seconds(5)))
                }
                let client = try Thread.start(name: "client") {
                    while (try? idle.query("select 1", until: Deadline.after(.seconds(5)))) != nil {
                        // It thinks; nobody is sent away in the middle of a statement.
                        Deadline.pause(.milliseconds(100))
                    }
                    _ = try? busy.query("commit", until: Deadline.after(.seconds(5)))
                }
                let told = Mutex<[OperationMessage]>([])
                let context = a.context(Cancellation()) { word in told.withLock { $0.append(word) } }
                // A drain that went on without clients would never end.
                let order = PostgresOperation.stop(bound: .seconds(30), draining: .seconds(86_400))
                #expect(context.outcome(of: order).result == .done)
                client.join()
                #expect(told.withLock { $0.isEmpty })
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                #expect(try a.sql("select count(*) from t") == "1")
            }
        }
    }

    @Test(.requiresPostgres) func aLoginIsNotBrokenOffByAPlannedStop() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let context = a.context(Cancellation()) { _ in }
                // The drain's own session is open before logins become slow.
                _ = try context.statusQuery.connected(until: Deadline.after(.seconds(30)))
                try a.sql("alter system set pre_auth_delay = 2")
                try a.sql("select pg_reload_conf()")
                #expect(waitUntil("logins are slow") { (try? a.sql("show pre_auth_delay")) == "2s" })
                let failure = Mutex<String?>(nil)
                // The thread only reads its address.
                nonisolated(unsafe) let server = a
                let client = try Thread.start(name: "client") {
                    do {
                        _ = try server.openRemote(
                            "postgres", Instance.credentials.operatorPassword, ["application_name": "app"])
                    } catch { failure.withLock { $0 = "\(error)" } }
                }
                let postmaster = try #require(Postmaster.find(context.instance))
                #expect(waitUntil("the login has begun") { (try? postmaster.logins())?.isEmpty == false })
                #expect(
                    context.outcome(of: .stop(bound: .seconds(30), draining: .seconds(86_400))).result
                        == .done)
                client.join()
                let told = failure.withLock { $0 }
                #expect(told?.contains("administrator command") ?? true, "\(told ?? "")")
            }
        }
    }

    @Test(.requiresPostgres) func onlyIdleSessionsEndBeforeTheDrain() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let open = {
                    try a.openRemote(
                        "postgres", Instance.credentials.operatorPassword, ["application_name": "app"])
                }
                let (idle, busy) = (try (0..<30).map { _ in try open() }, try open())
                _ = try busy.query("begin", until: Deadline.after(.seconds(30)))
                _ = try a.sql("alter database postgres connection limit 50")
                let context = a.context(Cancellation()) { _ in }
                #expect(context.outcome(of: .checkpoint()).idleSessions == 30)
                let slots = context.outcome(of: .clients(.count)).freeSlots
                #expect(slots.map(\.database) == [nil, Array("postgres".utf8)])
                #expect(slots.last.map { (15...18).contains($0.count) } == true, "\(slots)")
                try a.perform(.clients(.endIdle))
                #expect(
                    !idle.contains { (try? $0.query("select", until: Deadline.after(.seconds(5)))) != nil })
                _ = try busy.query("commit", until: Deadline.after(.seconds(5)))
            }
        }
    }

    @Test(.requiresPostgres) func aTransactionThatOutlastsTheDrainIsCut() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let busy = try a.openRemote(
                    "postgres", Instance.credentials.operatorPassword, ["application_name": "app"])
                _ = try busy.query("begin", until: Deadline.after(.seconds(30)))
                let begun = BootClock.now()
                try a.perform(.stop(bound: .seconds(30), draining: .seconds(2)))
                #expect(begun.elapsed >= .milliseconds(1900), "it was not given its time")
                #expect((try? busy.query("commit", until: Deadline.after(.seconds(5)))) == nil)
            }
        }
    }

    @Test(.requiresPostgres) func underAPostgresOfSomebodyElseNothingIsChanged() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let system = try #require(a.report.systemIdentifier)
                try b.perform(.stop(bound: .seconds(30)))
                try Files.removeDurably(b.postgres.standbySignal)
                let options = "-p \(b.postgres.port) -k \(b.postgres.socketDirectory) -c listen_addresses="
                _ = try b.postgres.run(
                    "pg_ctl",
                    ["start", "-w", "-D", b.postgres.dataDirectory, "-l", "/dev/null", "-o", options],
                    timeout: .seconds(60))
                let pid = try #require(Postmaster.find(b.postgres)?.entry.pid)
                let plan = ClonePlan(
                    member: b.member.id, source: b.upstream(a, timeline: 1, valid: false),
                    systemIdentifier: system, configuration: b.configuration(asPrimary: false, timeline: 1))
                for order in [PostgresOperation.startStandby(plan.configuration), .clone(plan)] {
                    let refused = b.attempt(order)
                    #expect(refused.reason?.contains("process \(pid), which the guard did not") == true)
                }
                #expect(!Files.exists(b.postgres.standbySignal))
                #expect(Postmaster.find(b.postgres)?.entry.pid == pid, "it was ended")
                _ = try b.postgres.run(
                    "pg_ctl", ["stop", "-w", "-D", b.postgres.dataDirectory], timeout: .seconds(60))

                // It wrote as a primary meanwhile, which its timeline does not tell.
                var known = plan.configuration
                known.isKnownStandby = true
                guard case .impossible(let reason) = b.attempt(.startStandby(known)).result else {
                    Issue.record("a log that was written by hand was taken for a standby's")
                    return
                }
                #expect(reason.contains("somebody promoted Postgres by hand"))
                try b.perform(.clone(plan))
                try b.perform(.startStandby(known))
                try b.perform(.follow(b.upstream(a, timeline: 1)))
                try b.awaitStreaming()
            }
        }
    }

    /// As after a power cut: the file is still there, and its number is another program's.
    @Test(.requiresPostgres) func aNumberThatPassedToAnotherProcessIsNeitherSignalledNorInTheWay() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.kill()
                let other = try ChildProcess.spawn(executable: "/bin/sleep", arguments: ["600"])
                defer { try? other.signal(SIGKILL) }
                let file = a.postgres.data("postmaster.pid")
                var lines = try Files.readText(file).split(separator: "\n", omittingEmptySubsequences: false)
                lines[0] = "\(other.pid)"
                try Files.replaceDurably(file, Array(lines.joined(separator: "\n").utf8))
                #expect(Postmaster.find(a.postgres)?.entry == nil)
                #expect(a.report.state == .stopped)
                try a.perform(.stop(bound: .seconds(30)))
                try a.arm()
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                #expect(a.report.state == .primary)
                #expect(ProcessTable.entry(other.pid)?.command == "sleep")
            }
        }
    }

    @Test(.requiresPostgres) func aPortThatSomebodyElseHasIsNamed() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.perform(.stop(bound: .seconds(30)))
                let address = try #require(SocketAddress(host: "127.0.0.1", port: UInt16(a.postgres.port)))
                let taken = try Sockets.listen(on: address)
                let refused = a.attempt(.startPrimary(a.configuration(asPrimary: true)))
                #expect(refused.reason?.contains("listens on 127.0.0.1:\(a.postgres.port)") == true)
                close(taken)
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
            }
        }
    }
}

extension Instance {
    /// What the archiver is running now.
    fileprivate func archiveCommand() throws -> ProcessTable.Entry? {
        guard let postmaster = try guardEndpoint.state().postmaster else { return nil }
        let archiver = try ProcessTable.children(of: postmaster).first {
            ProcessTable.title(of: $0.pid).contains("archiver")
        }
        return try archiver.flatMap { try ProcessTable.children(of: $0.pid).first }
    }
}
