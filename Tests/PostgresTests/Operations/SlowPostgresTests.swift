import Consensus
import Glibc
import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// A Postgres that is slow, and is not to be taken for one that hangs.
@Suite(.tags(.slowOnPostgres), .serialized) struct SlowPostgresTests {
    @Test(.requiresPostgres) func aLateAnswerCountsWhileNoLoginGetsThrough() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let query = StatusQuery(a.postgres)
                #expect(query.look()?.state == .primary)
                let backend = try query.connected(until: .after(.seconds(10))).backend
                let postmaster = try #require(Postmaster.find(a.postgres)).entry.pid
                for pid in [backend, postmaster] { kill(pid, SIGSTOP) }
                defer { kill(postmaster, SIGCONT) }
                #expect(query.look() == nil)
                kill(backend, SIGCONT)
                #expect(try waitFor("it reports") { query.look() }.state == .primary)
            }
        }
    }

    @Test(.requiresPostgres) func aStatementThatWasGivenUpEnds() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                #expect(throws: PostgresError.self) {
                    try a.context.openSession().query("select pg_sleep(999)", until: .after(.seconds(1)))
                }
                let sleepers = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
                _ = try waitFor("it has ended") { try a.sql(sleepers) == "0" ? true : nil }
            }
        }
    }

    @Test(.requiresPostgres) func aCrowdThatIsNeverIdleHoldsNoDrainUp() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.crowd() } }
    }

    private static func crowd() throws {
        let a = try Instance("a")
        a.settings = [PostgresSetting("max_connections", "130")]
        try a.found()
        try a.sql("create table t ()")
        let statements =
            ["insert into t select from pg_sleep(3)"]
            + repeatElement("do 'begin loop perform pg_sleep(0.2); commit; end loop; end'", count: 110)
        let clients = try statements.map { _ in try a.open(["application_name": "app"]) }
        for (client, statement) in zip(clients, statements) {
            _ = client.send(statement, [], isBinary: false)
        }
        let busy = "select count(xact_start) > 105 from pg_stat_activity"
        _ = try waitFor("they are busy") { try a.sql(busy) == "t" ? true : nil }
        let outcome = withExtendedLifetime(clients) {
            a.attempt(.stop(bound: .seconds(30), draining: .seconds(120)))
        }
        #expect(outcome.result == .done && outcome.drainTime < .seconds(120))
        try a.perform(.startPrimary(a.configuration(asPrimary: true)))
        #expect(try a.sql("select count(*) from t") == "1", "a transaction from before the drain was cut")
    }

    @Test(.requiresPostgres) func aShutdownThatIsCutShortLosesNoAsynchronousCommit() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.cutShort() } }
    }

    private static func cutShort() throws {
        let (a, b) = try Instance.withStandby()
        try a.sql("create table t ()")
        for kind in ["walwriter", "checkpointer"] {
            let pid = try a.sql("select pid from pg_stat_activity where backend_type = '\(kind)'")
            kill(try #require(pid.flatMap { Int32($0) }), SIGSTOP)
        }
        let receiver = try #require(try Postmaster.find(b.postgres)?.walReceivers().first)
        let client = try a.open(["application_name": "app", "options": "-c synchronous_commit=off"])
        kill(receiver.pid, SIGSTOP)
        let insert = "insert into t select from pg_logical_emit_message(true, 'test', repeat('x', 40000000))"
        _ = try client.query(insert, until: .after(.seconds(60)))
        kill(receiver.pid, SIGCONT)
        let flush = FinalFlush(to: b.member.copyName, isRequired: false)
        try a.perform(.stop(bound: .zero, flushingTo: flush))
        _ = try waitFor("the standby has it") { (try? b.sql("select count(*) from t")) == "1" ? true : nil }

        let alone = try Instance("c")
        try alone.found()
        let report = try alone.perform(.stop(bound: .zero, flushingTo: flush))
        #expect(report.finalWALPosition != nil, "it was killed although no standby has its commits")
    }

    @Test(.requiresPostgres) func aPromotionDoesNotWaitForRecycledSegments() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.recycled() } }
    }

    private static func recycled() throws {
        let (a, b) = try Instance.withStandby()
        try a.write(1)
        try b.catchUp(with: a)
        try b.perform(.freeze)
        let (end, size) = (try b.awaitSettled(), UInt64(16 << 20))
        func make(_ distance: UInt64, isWritten: Bool = false) throws -> String {
            let address = (end.lsn.bytes / size + distance) * size
            let path = b.postgres.data(
                "pg_wal/" + WALNames.segment(LSN(address), timeline: 1, segmentBytes: size))
            try Files.replaceDurably(path, [0, isWritten ? address : size].withUnsafeBytes { Array($0) })
            #expect(truncate(path, Int(size)) == 0)
            return path
        }
        let (near, far) = (try (2...11).map { try make($0) }, try (12...20).map { try make($0) })
        let written = try make(21, isWritten: true)
        try RecycledSegments(wal: b.context.wal).discard(after: end)
        #expect((near + [written]).allSatisfy(Files.exists) && !far.contains(where: Files.exists))

        let last = try make(22)
        let seen = Mutex(false)
        let watcher = try Thread.start(name: "watcher") {
            let deadline = Deadline.after(.seconds(30))
            while Files.exists(last), BootClock.now() < deadline { Deadline.pause(.milliseconds(1)) }
            seen.withLock { $0 = (try? Files.readText("/proc/self/maps").contains(last)) == true }
        }
        try b.arm()
        #expect(try b.promote(PromotionPlan(timeline: 2, skip: [])).switchLSN == end.lsn)
        watcher.join()
        #expect(seen.withLock { $0 }, "the agent unlinks the segment, not Postgres")
        #expect(try b.sql("select max(value) from mark") == "1")
        _ = try waitFor("the blocks are freed") {
            try Files.readText("/proc/self/maps").contains("pg_wal") ? nil : true
        }
    }

    @Test(.requiresPostgres) func aCloneReservesRoomForTheWALThatFilledTheLastOne() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                let order = try b.cloneOrder(from: a)
                b.verified.note(cloneWAL: 1 << 50)
                #expect("\(b.attempt(order).result)".contains("the clone needs"))
                try b.perform(order)
            }
        }
    }

    @Test(.requiresPostgres) func aHungReaderWithoutATimeoutHoldsNoStopUp() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                a.settings = [PostgresSetting("wal_sender_timeout", "0")]
                try a.found()
                let source = try Instance("b").upstream(a, timeline: 1)
                let reader = try source.replicationSession(from: a.postgres, until: .after(.seconds(30)))
                try reader.tryStreaming(
                    from: WALPosition(timeline: 1, lsn: a.position), until: .after(.seconds(2)))
                try a.sql("select pg_logical_emit_message(true, 'test', repeat('x', 60000000))")
                #expect(try a.sql("select sent_lsn < pg_current_wal_lsn() from pg_stat_replication") == "t")
                let outcome = withExtendedLifetime(reader) { a.attempt(.stop(bound: .seconds(60))) }
                #expect(outcome.report.finalWALPosition != nil, "it was killed")
            }
        }
    }

    @Test(.requiresPostgres) func aPatientStopLastsWhileItsCheckpointWrites() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.slowStops() } }
    }

    private static func slowStops() throws {
        let a = try Instance("a")
        try a.found()
        try a.sql("create table wide (n int, filler char(900)) with (fillfactor = 10)")
        try a.sql("insert into wide select generate_series(1, 12000), ''")
        func halted() throws -> Checkpointer {
            let checkpointer = try #require(try Postmaster.find(a.postgres)?.checkpointer())
            kill(checkpointer.pid, SIGSTOP)
            return checkpointer
        }
        let slow = try halted()
        let brake = try Thread.start(name: "brake") {
            for _ in 1...4 {
                Deadline.pause(.seconds(1))
                let before = slow.writtenBytes
                kill(slow.pid, SIGCONT)
                while before != nil, slow.writtenBytes == before {}
                kill(slow.pid, SIGSTOP)
            }
            kill(slow.pid, SIGCONT)
        }
        #expect(
            try a.perform(.stop(bound: .seconds(3), isPatient: true)).finalWALPosition != nil, "it was killed"
        )
        brake.join()

        try a.perform(.startPrimary(a.configuration(asPrimary: true)))
        _ = try halted()
        #expect(try a.perform(.stop(bound: .seconds(2), isPatient: true)).finalWALPosition == nil)
    }

    @Test(.requiresPostgres) func thePrimarysCompleteSegmentsAreFetchedAndAnOutageIsNoLoss() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.fetchAhead() } }
    }

    private static func fetchAhead() throws {
        let (a, b) = try Instance.withStandby()
        try b.perform(.freeze)
        let end = try b.awaitSettled()
        for value in 1...3 { try a.write(value) }
        try a.sql("insert into mark values (4)")
        let source = b.upstream(a, timeline: 1)
        try b.perform(
            .fetchWAL(WALFetchPlan(policies: [], source: source, end: end, oldest: .zero, newest: a.position))
        )
        _ = try waitFor("it replays them") { (try? b.sql("select max(value) from mark")) == "3" ? true : nil }
        try b.perform(.follow(source))
        _ = try waitFor("it streams the rest") {
            try b.sql("select max(value) from mark") == "4" ? true : nil
        }

        let fetcher = WALFetcher(
            instance: b.postgres, wal: b.context.wal, sources: [source],
            systemIdentifier: try #require(a.report.systemIdentifier), segmentBytes: 16 << 20)
        let names = [WALNames.segment(LSN(1 << 40), timeline: 1, segmentBytes: 16 << 20)]
        #expect(throws: PermanentFailure.self) { try fetcher.fetch(names) }
        try a.perform(.stop(bound: .seconds(30)))
        for _ in 1...2 { #expect(throws: PostgresError.self) { try fetcher.fetch(names) } }
    }

    @Test func aTransferTellsItsTimeLeftAndKeepsItsWordsAtAStandstill() {
        var pace = TransferTimeEstimator()
        let said = [(0, 0), (1, 60), (1, 900), (10, 999)].map { (gigabytes: UInt64, seconds: Int) in
            pace.timing(
                TransferProgress(bytes: gigabytes << 30, total: 10 << 30), at: .zero + .seconds(seconds)
            ).timeLeftText
        }
        #expect(said == ["", ", about 9 min left", ", about 9 min left", ""])
    }
}
