import CPostgres
import Consensus
import Glibc
import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import Postgres

/// Whose acknowledgement commits wait for, on real Postgres (docs/internals/durability.md: Synchronous
/// commits).
@Suite(.serialized) struct SynchronousTests {
    @Test(.requiresPostgres) func onceSecuredNoCommitGoesAloneHoweverBusyTheCheckpointerIs() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create table t as select repeat('x', 800) from generate_series(1, 100000)")
                // A session from before, in the middle of its transaction.
                let old = try a.openClient()
                for statement in ["begin", "insert into t values ('old')"] {
                    _ = try old.query(statement, until: Deadline.after(.seconds(5)))
                }
                let checkpointer = try a.process(titled: "checkpointer")
                try checkpointer.signal(SIGSTOP)
                a.synchronousStandbys = .any(1, ["matriarch:b:b"])
                let order = BackgroundOrder(a, .configure(a.configuration(asPrimary: true)))
                try a.await(syncStandbys: ManagedSettings.placeholderSyncStandbys)
                _ = try a.openClient().query(
                    "insert into t values ('alone')", until: Deadline.after(.seconds(5)))
                #expect(order.outcome == nil, "secured though a commit went alone")
                try checkpointer.signal(SIGCONT)
                let outcome = try waitFor("the order ends") { order.outcome }
                #expect(outcome.place != nil)
                #expect(try a.hangs(old, "commit"))
                #expect(try a.hangs(try a.openClient(), "insert into t values ('new')"))
                // The agent's own statements wait for nobody.
                try a.sql("insert into t values ('agent')")

                // A checkpoint that has much to write, begun while nobody has to wait.
                a.synchronousStandbys = .none
                try a.perform(.configure(a.configuration(asPrimary: true)))
                _ = try waitFor("those that waited are let go") { try a.waiting() == "0" ? true : nil }
                try a.sql("update t set repeat = repeat('y', 800)")
                let checkpoint = BackgroundOrder(a, .checkpoint())
                a.synchronousStandbys = .any(1, ["matriarch:b:b"])
                #expect(a.attempt(.configure(a.configuration(asPrimary: true))).place != nil)
                #expect(try a.hangs(try a.openClient(), "insert into t values ('new')"))
                _ = try waitFor("the checkpoint ends") { checkpoint.outcome }
            }
        }
    }

    @Test(.requiresPostgres) func anOrderThatFailsLeavesNobodyWaitingForANameThatNobodyBears() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                a.synchronousStandbys = .any(1, ["matriarch:b:b"])
                let order = PostgresOperation.configure(a.configuration(asPrimary: true))
                // In the middle of the proof, which waits for the checkpointer.
                let checkpointer = try a.process(titled: "checkpointer")
                try checkpointer.signal(SIGSTOP)
                let cancellation = Cancellation()
                cancellation.cancel()
                let cancelled = a.context(cancellation) { _ in }.outcome(of: order)
                #expect(cancelled.reason?.contains("was cancelled") == true)
                try checkpointer.signal(SIGCONT)
                try a.await(syncStandbys: ManagedSettings.syncStandbys(a.synchronousStandbys))

                // Before its beginning, which takes more than the one session that is left.
                let sessions = try a.takeSessions(leaving: 1)
                #expect(a.attempt(order).reason?.contains("53300") == true)
                let settings = try Files.readText(a.postgres.data(ManagedSettings.fileName))
                #expect(!settings.contains(ManagedSettings.placeholderName))
                withExtendedLifetime(sessions) {}
            }
        }
    }

    @Test(.requiresPostgres) func aWalsenderThatMayGoByAnOlderRuleIsEndedAndOneThatCanNotEndFailsTheOrder()
        async
    {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                func configure(_ least: Int, _ names: [String]) -> (PostgresOutcome, [String]) {
                    a.synchronousStandbys = .any(least, names)
                    let notes = Mutex<[String]>([])
                    let context = a.context(Cancellation()) { word in
                        if case .note(let text) = word { notes.withLock { $0.append(text) } }
                    }
                    let outcome = context.outcome(of: .configure(a.configuration(asPrimary: true)))
                    return (outcome, notes.withLock { $0 })
                }
                let (name, other) = (b.member.copyName, "matriarch:c:c")
                var result = configure(1, [name])
                let first = try #require(result.0.place)
                _ = try a.openClient().query("create table t (v int)", until: Deadline.after(.seconds(5)))
                result = configure(2, [name, other])
                #expect(try #require(result.0.place) > first)
                #expect(try a.hangs(try a.openClient(), "insert into t values (2)"))
                result = configure(2, [name, other])
                result = configure(1, [name])
                _ = try waitFor("those that waited are let go") { try a.waiting() == "0" ? true : nil }

                let walsender = "select pid from pg_stat_replication where application_name = '\(name)'"
                let before = try a.sql(walsender)
                let receiver = try b.process(titled: "walreceiver")
                try receiver.signal(SIGSTOP)
                result = configure(2, [name, other])
                #expect(result.0.place != nil)
                #expect(result.1.contains { $0.contains("terminated the walsender of \(name)") })
                try receiver.signal(SIGCONT)
                // One that still catches up releases no commit, and holds up no order.
                _ = try waitFor("it streams again") {
                    let now = try a.sql(walsender + " and state = 'streaming'")
                    return now != nil && now != before ? true : nil
                }

                let sender = try a.process(titled: "walsender")
                try sender.signal(SIGSTOP)
                result = configure(1, [name])
                #expect(result.0.reason?.contains("has not applied the new synchronous") == true)
                try sender.signal(SIGCONT)
                result = configure(1, [name])
                #expect(result.0.place != nil)
            }
        }
    }

    @Test(.requiresPostgres) func aStandbyThatWorksOffABacklogKeepsItsWalsender() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let name = "matriarch:b:b"
                a.synchronousStandbys = .any(1, [name])
                try a.perform(.configure(a.configuration(asPrimary: true)))
                let standby = try SlowStandby(name, of: a)
                let walsender = "select pid from pg_stat_replication where state = 'streaming'"
                let before = try waitFor("it streams") { try a.sql(walsender) }

                a.synchronousStandbys = .any(1, [name, "matriarch:c:c"])
                let order = BackgroundOrder(a, .configure(a.configuration(asPrimary: true)))
                let end = Deadline.after(.seconds(3))
                var flushed: UInt64 = 0
                while !end.isPast {
                    flushed += 1
                    standby.report(flushed: LSN(flushed))
                    Deadline.pause(.milliseconds(20))
                }
                let outcome = try waitFor("the order ends") {
                    standby.report(flushed: try a.position)
                    return order.outcome
                }
                #expect(outcome.place != nil, "\(outcome.reason ?? "")")
                #expect(try a.sql(walsender) == before)
            }
        }
    }

    @Test(.requiresPostgres) func whereNoCommitMayBeLostOldStatementsEndBeforeTheOrderDoes() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create table t (v int)")
                var wanted = a.configuration(asPrimary: true)
                wanted.settings = [PostgresSetting("synchronous_commit", "off")]
                try a.perform(.configure(wanted))
                _ = try waitFor("commits don't wait for the disk") { try a.level() == "off" ? true : nil }

                let holder = try a.open()
                _ = try holder.query("select pg_advisory_lock(1)", until: Deadline.after(.seconds(5)))
                let client = try a.openClient()
                // Goes on when the holder gives way; nobody reads its answer.
                let insert = "insert into t select 1 from pg_advisory_lock(1)"
                _ = try? client.query(insert, until: Deadline.after(.milliseconds(100)))
                _ = try waitFor("it runs") {
                    try a.sql("select pid from pg_stat_activity where wait_event = 'advisory'")
                }
                // No standby counts: the primary's own disk does.
                wanted.isQuorum = true
                let order = BackgroundOrder(a, .configure(wanted))
                _ = try waitFor("new sessions wait for the disk") { try a.level() == "on" ? true : nil }
                #expect(order.outcome == nil, "secured though a commit may still be lost")
                _ = try holder.query("select pg_advisory_unlock(1)", until: Deadline.after(.seconds(5)))
                let outcome = try waitFor("the order ends") { order.outcome }
                #expect(outcome.place != nil, "\(outcome.reason ?? "")")
                #expect(try a.sql("select count(*) from t") == "1")
                #expect(try a.context.settings.commitLevel == "on")

                // Our file said the right thing all along.
                try a.sql("alter system set synchronous_commit = off")
                try a.sql("select pg_reload_conf()")
                _ = try waitFor("somebody took it back") { try a.level() == "off" ? true : nil }
                try a.perform(.configure(wanted))
                #expect(try a.level() == "on")
                withExtendedLifetime(client) {}
            }
        }
    }

    @Test(.requiresPostgres) func aStricterLevelIsLoadedLastAndTheRuleStaysProven() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                a.synchronousStandbys = .any(1, ["matriarch:b:b"])
                var wanted = a.configuration(asPrimary: true)
                wanted.settings = [PostgresSetting("synchronous_commit", "remote_apply")]
                try a.sql("alter system set synchronous_commit = local")
                try a.perform(.configure(wanted))
                #expect(try a.level() == "remote_apply")
                let inForce = try SyncStandbysInForce(try a.open(), until: Deadline.after(.seconds(5)))
                #expect(a.verified.holds(inForce))
            }
        }
    }

    // row 67
    @Test(.requiresPostgres) func aRuleOrALevelSetElsewhereIsFoundAndMended() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let statusQuery = StatusQuery(a.postgres)
                let notes = Notes()
                func drifts(_ expected: Bool) throws {
                    _ = try waitFor("drift is \(expected)") {
                        statusQuery.look()?.hasDrifted == expected ? true : nil
                    }
                }
                func configure() throws -> [String] {
                    let context = a.context(Cancellation()) { notes.add($0) }
                    let outcome = context.outcome(of: .configure(a.configuration(asPrimary: true)))
                    #expect(outcome.place != nil, "\(outcome.reason ?? "")")
                    #expect(!outcome.report.hasDrifted)
                    return notes.take()
                }
                func alter(_ change: String) throws {
                    try a.sql("alter system set \(change)")
                    try a.sql("select pg_reload_conf()")
                }
                a.synchronousStandbys = .any(1, ["matriarch:b:b"])
                #expect(try configure() == [])
                try drifts(false)
                try alter("synchronous_commit = local")
                try drifts(true)
                #expect(try configure().contains { $0.contains("synchronous_commit = local") })
                try drifts(false)

                try alter("synchronous_standby_names = ''")
                try drifts(true)
                #expect(try configure().contains { $0.contains("synchronous_standby_names") })
                try drifts(false)
                #expect(try a.hangs(try a.openClient(), "create table t ()"))

                let path = a.postgres.data("postgresql.conf")
                let text = try Files.readText(path)
                try Files.replaceDurably(path, Array(("synchronous_commit = off\n" + text).utf8))
                try a.sql("alter role postgres set synchronous_commit = local")
                let said = try configure()
                #expect(said.contains { $0.contains("synchronous_commit = off") })
                #expect(said.contains { $0.hasPrefix("1 roles or databases") })
                #expect(try a.level() == "on")
                #expect(try configure() == [], "told once")

                // What is stricter is the user's own to choose.
                try Files.replaceDurably(path, Array(("synchronous_commit = remote_apply\n" + text).utf8))
                #expect(try configure() == [])
                #expect(try a.level() == "remote_apply")
                // Without a rule nothing waits, and nothing is taken over.
                a.synchronousStandbys = .none
                try Files.replaceDurably(path, Array(("synchronous_commit = off\n" + text).utf8))
                #expect(try configure() == [])
                #expect(try a.level() == "off")
            }
        }
    }
}

/// An order that runs beside the test.
private final class BackgroundOrder: Sendable {
    private let ended = Mutex<PostgresOutcome?>(nil)

    init(_ instance: Instance, _ order: PostgresOperation) {
        let (postgres, guardEndpoint, verified) = (
            instance.postgres, instance.guardEndpoint, instance.verified
        )
        do {
            try Thread.start(name: "order") { [self] in
                let context = OperationContext(
                    instance: postgres, guardEndpoint: guardEndpoint, verified: verified,
                    cancellation: Cancellation(),
                    tell: { _ in }, statusQuery: StatusQuery(postgres))
                let outcome = context.outcome(of: order)
                ended.withLock { $0 = outcome }
            }.detach()
        } catch {
            Issue.record("\(error)")
        }
    }

    var outcome: PostgresOutcome? { ended.withLock { $0 } }
}

/// A replication connection that reports only the positions that a test gives it.
private struct SlowStandby {
    private let session: Connection

    init(_ name: String, of primary: Instance) throws {
        session = try primary.openRemote(
            "repluser", Instance.credentials.replicationPassword,
            ["replication": "true", "application_name": name])
        let result = PQexec(session.connection, "START_REPLICATION \(try primary.position)")
        defer { PQclear(result) }
        try #require(PQresultStatus(result) == PGRES_COPY_BOTH)
    }

    /// Sends a standby status update: written, flushed, applied, the time, and no wish for a reply.
    func report(flushed: LSN) {
        let position = withUnsafeBytes(of: flushed.bytes.bigEndian) { Array($0) }
        let message = [[UInt8(ascii: "r")], position, position, position, [UInt8](repeating: 0, count: 9)]
            .flatMap { $0 }.map { CChar(truncatingIfNeeded: $0) }
        #expect(PQputCopyData(session.connection, message, Int32(message.count)) == 1)
        #expect(PQflush(session.connection) == 0)
    }
}

/// What orders say that is to be kept.
private final class Notes: Sendable {
    private let texts = Mutex<[String]>([])

    func add(_ word: OperationMessage) {
        if case .note(let text) = word { texts.withLock { $0.append(text) } }
    }

    /// Those since the last time.
    func take() -> [String] {
        texts.withLock { texts in
            defer { texts = [] }
            return texts
        }
    }
}

extension PostgresOutcome {
    /// From where on nothing goes by an older rule; nil when it is not known.
    fileprivate var place: LSN? { if case .secured(let place) = result { place } else { nil } }
}

extension Instance {
    /// A session of a client with the server's own settings.
    fileprivate func openClient() throws -> Connection {
        try openRemote(
            "postgres", Self.credentials.operatorPassword, ["options": "", "application_name": "client"])
    }

    fileprivate func await(syncStandbys: String) throws {
        _ = try waitFor("the rule is \(syncStandbys)") {
            try sql("show synchronous_standby_names") == syncStandbys ? true : nil
        }
    }

    fileprivate func waiting() throws -> String? {
        try sql("select count(*) from pg_stat_activity where wait_event = 'SyncRep'")
    }

    /// Whether a statement of this session waits for standbys. The session is of no use afterwards.
    fileprivate func hangs(_ session: Connection, _ statement: String) throws -> Bool {
        let backend = session.backend
        do throws(PostgresError) {
            _ = try session.query(statement, until: Deadline.after(.milliseconds(300)))
            return false
        } catch {
            guard error.kind == .timedOut else { throw error }
        }
        let event = "select wait_event from pg_stat_activity where pid = \(backend)"
        return try waitFor("it waits for standbys") { try sql(event) == "SyncRep" ? true : nil }
    }

    /// The server's own level of commits.
    fileprivate func level() throws -> String? {
        let client = try openRemote(
            Self.credentials.replicationRole, Self.credentials.replicationPassword, ["options": ""])
        return try client.query("show synchronous_commit", until: Deadline.after(.seconds(5))).value
    }

    /// One of this Postgres's processes, by what its title says.
    fileprivate func process(titled word: String) throws -> ProcessHandle {
        let postmaster = try #require(Postmaster.find(postgres))
        let entry = try ProcessTable.children(of: postmaster.entry.pid).first {
            ProcessTable.title(of: $0.pid).contains(word)
        }
        let handle = try ProcessHandle(try #require(entry))
        return try #require(handle)
    }
}
