import Consensus
import Glibc
import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// Taking a diverged directory back (protocol: Rejoining), on real Postgres.
@Suite(.tags(.slowOnPostgres), .serialized) struct RewindTests {
    @Test(.requiresPostgres) func aFormerPrimaryIsRewoundAndWhatItGaveUpIsKept() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let (a, b) = (split.a, split.b)
                let conf = try Files.readText(a.postgres.data("postgresql.conf")) + "work_mem = '7MB'\n"
                try Files.replaceDurably(a.postgres.data("postgresql.conf"), Array(conf.utf8))
                // Written to meanwhile: what is copied is of different moments.
                for value in 2...6 { try b.write(value) }
                // A rewind waits for a record in the newest segment; an idle primary writes one after 15 s.
                try b.sql("insert into mark values (6)")
                try a.perform(.rewind(split.plan))
                #expect(Files.exists(a.postgres.standbySignal))
                #expect(!Files.exists(RewindTarget(instance: a.postgres).path))

                try a.perform(.startStandby(a.configuration(asPrimary: false, timeline: 3)))
                let settled = try a.awaitSettled()
                #expect(settled.timeline == 3)
                #expect(settled.lsn <= (try b.position))
                #expect(try a.sql("show work_mem") == "7MB")
                #expect(try a.sql("show port") == String(a.postgres.port))
                try a.perform(.follow(a.upstream(b, timeline: 3)))
                try a.awaitStreaming()
                try b.write(7)
                try a.catchUp(with: b)
                let sum = "select count(*) || ' ' || sum(n) from t"
                #expect(try waitFor("it replays") { try a.sql(sum) == b.sql(sum) ? true : nil })
                #expect(try a.sql("select count(*) from mark where value = 1") == "0")
                try split.expectKeptWAL()
            }
        }
    }

    @Test(.requiresPostgres) func onlyTheWALThatReplayNeedsIsCopied() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split(segmentsBefore: 2)
                let (a, b) = (split.a, split.b)
                func segments(_ instance: Instance) throws -> Set<String> {
                    Set(try Files.list(instance.postgres.data("pg_wal")).filter { $0.count == 24 })
                }
                let recycled = WALNames.segment(LSN(1 << 36), timeline: 3, segmentBytes: 16 << 20)
                try Files.replaceDurably(
                    b.postgres.data("pg_wal/" + recycled), Array(repeating: 0, count: 16 << 20))
                let fork = WALNames.segment(split.divergence.fork.lsn, timeline: 1, segmentBytes: 16 << 20)
                let own = try segments(a).filter { $0 < fork }
                try b.write(2)
                try a.perform(.rewind(split.plan))
                let found = try segments(a)
                #expect(!found.contains(recycled) && !found.contains(fork))
                // Siblings and the archive may still need these after a promotion.
                #expect(own.count >= 2 && found.isSuperset(of: own))
                let marks = ArchiveStatusFiles(WALDirectory(a.postgres.dataDirectory))
                #expect(try marks.ready().allSatisfy { $0.hasSuffix(".history") })
                #expect(found.sorted().dropLast().allSatisfy(marks.isDone))
                try split.expectFollowing()
            }
        }
    }

    @Test(.requiresPostgres) func onlyCompleteSegmentsAreFetchedDuringTheRewind() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let (a, b, size) = (split.a, split.b, UInt64(16 << 20))
                let target = RewindTarget(instance: a.postgres)
                try target.prepare(keepingWALBefore: split.divergence.fork.lsn, segmentBytes: size)
                func fetched() throws -> [String] {
                    try Files.list(target.keptWAL.path).filter { WALNames.timeline(ofSegment: $0) == 3 }
                }
                var complete: [String] = []
                let prefetch = WALPrefetch(
                    instance: a.postgres, plan: split.plan, segmentBytes: size,
                    renewal: RenewableCredentials())
                try prefetch.during {
                    for value in 1...2 {
                        try b.sql("insert into t values (\(value))")
                        complete.append(try #require(try b.sql("select pg_walfile_name(pg_switch_wal())")))
                    }
                    try b.sql("insert into t values (3)")
                    _ = try waitFor("both are fetched") { try fetched().contains(complete[1]) ? true : nil }
                }
                #expect(try fetched().suffix(2) == complete[...])
                for name in complete {
                    let copy = try Files.readAll("\(target.keptWAL.path)/\(name)", limit: Int(size))
                    let isSame =
                        try copy == Files.readAll(b.postgres.data("pg_wal/" + name), limit: Int(size))
                    #expect(isSame)
                }
            }
        }
    }

    @Test(.requiresPostgres) func aSourceThatRestartsAfterTheCopyCostsNoClone() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                // The rewind tells its progress on this thread.
                nonisolated(unsafe) let b = split.b
                let steps = Mutex([
                    ("left to fetch", PostgresOperation.stop(bound: .seconds(30))),
                    ("retrying to fetch WAL", .startPrimary(b.configuration(asPrimary: true, timeline: 3))),
                ])
                let context = split.a.context(Cancellation()) { message in
                    guard case .progress(let text) = message, let next = steps.withLock({ $0.first }),
                        text.contains(next.0)
                    else { return }
                    #expect(b.attempt(steps.withLock { $0.removeFirst().1 }).result == .done)
                }
                #expect(context.outcome(of: .rewind(split.plan)).result == .done)
                #expect(steps.withLock { $0.isEmpty })
                try split.expectFollowing()
            }
        }
    }

    @Test(.requiresPostgres) func aRewindFetchesWALWhileItCopies() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let (a, b) = (split.a, split.b)
                try b.sql("insert into t values (1)")
                let name = try #require(try b.sql("select pg_walfile_name(pg_switch_wal())"))
                try b.sql("insert into t values (2)")
                let fetched = "\(RewindTarget(instance: a.postgres).keptWAL.path)/\(name)"
                let arrived = Mutex(false)
                // The rewind does not go on while it tells its progress.
                let context = a.context(Cancellation()) { message in
                    guard case .copied = message else { return }
                    let isThere = Deadline.poll(for: .seconds(30), every: .milliseconds(20)) {
                        Files.exists(fetched)
                    }
                    arrived.withLock { $0 = $0 || isThere }
                }
                #expect(context.outcome(of: .rewind(split.plan)).result == .done)
                #expect(arrived.withLock { $0 })
            }
        }
    }

    @Test(.requiresPostgres) func theSourceCompilesNothingForARewind() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let source = split.b
                // Whatever is compiled leaves a file in the data directory.
                _ = try source.sql("alter role all set jit_dump_bitcode = on")
                try split.a.perform(.rewind(split.plan))
                #expect(try Files.list(source.postgres.dataDirectory).filter { $0.hasSuffix(".bc") } == [])
            }
        }
    }

    @Test(.requiresPostgres) func missingWALFromBeforeTheForkComesFromAnotherMember() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split(segmentsBefore: 3)
                let (a, b) = (split.a, split.b)
                let fork = split.divergence.fork.lsn
                let gone = WALNames.segment(
                    LSN(fork.bytes - (16 << 20)), timeline: 1, segmentBytes: 16 << 20)
                try Files.removeDurably(a.postgres.data("pg_wal/" + gone))
                let told = Mutex<[OperationMessage]>([])
                let context = a.context(Cancellation()) { word in told.withLock { $0.append(word) } }
                #expect(context.outcome(of: .rewind(split.plan)).result == .done)
                let fetched = OperationMessage.note(
                    "fetching WAL segment \(gone) from another member, because the "
                        + "rewind needs it")
                #expect(told.withLock { $0.contains(fetched) })
                try a.perform(.startStandby(a.configuration(asPrimary: false, timeline: 3)))
                #expect(try a.awaitSettled().timeline == 3)
                try a.perform(.follow(a.upstream(b, timeline: 3)))
                try a.awaitStreaming()
            }
        }
    }

    @Test(.requiresPostgres) func aRewindThatLacksItsOwnWALIsImpossibleAndChangesNothing() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let a = split.a
                let before = try ControlData.read(a.postgres)
                let last = WALNames.segment(
                    split.divergence.fork.lsn, timeline: 1, segmentBytes: before.segmentBytes)
                try Files.removeDurably(a.postgres.data("pg_wal/" + last))
                guard case .impossible(let reason) = a.attempt(.rewind(split.plan)).result else {
                    Issue.record("it was not impossible")
                    return
                }
                #expect(reason.contains("\(last) was removed"), "\(reason)")
                #expect(try ControlData.read(a.postgres) == before)
            }
        }
    }

    @Test(.requiresPostgres) func aFileThatTheSourceCannotReadIsNamedBeforeAnythingIsChanged() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let split = try Split()
                let stray = split.b.postgres.data("pg_xact/stray.bak")
                try Files.replaceDurably(stray, [0])
                #expect(chmod(stray, 0) == 0)
                let result = split.a.attempt(.rewind(split.plan)).result
                #expect(result == .failed(result.failure ?? ""))
                #expect(result.failure?.contains("stray.bak") == true, "\(result)")
                #expect(!Files.exists(split.a.postgres.tornMarker))
                try Files.removeDurably(stray)
                try split.a.perform(.rewind(split.plan))
            }
        }
    }

    @Test(.requiresPostgres) func nothingIsRewoundToAPrimaryWithoutACheckpointOnItsTimeline() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                // A source whose last checkpoint is said to be on another timeline than the document's.
                let split = try Split()
                var plan = split.plan
                plan.source.timeline = 4
                let outcome = split.a.attempt(.rewind(plan))
                #expect(outcome.result == .failed(outcome.result.failure ?? ""))
                #expect(outcome.result.failure?.contains("needs a checkpoint on timeline 4") == true)
                // And what pg_rewind thinks of it must be what the document says.
                plan = split.plan
                plan.divergence.fork.lsn = LSN(split.divergence.fork.lsn.bytes - 8)
                guard case .impossible(let reason) = split.a.attempt(.rewind(plan)).result else {
                    Issue.record("it was not impossible")
                    return
                }
                #expect(reason.contains("Output of pg_rewind:"), "\(reason)")
            }
        }
    }
}

/// Two members: `b` was promoted to timeline 3 while `a`, the former primary, wrote on and then died; `a` is
/// stopped cleanly.
struct Split {
    let a: Instance
    let b: Instance
    let divergence: WALDivergence

    /// - Parameter segmentsBefore: how much WAL lies between the last common checkpoint and the fork.
    /// - Parameter prepare: is called for each member before it has data.
    init(segmentsBefore: Int = 0, prepare: (Instance) -> Void = { _ in }) throws {
        (a, b) = (try Instance("a"), try Instance("b"))
        [a, b].forEach(prepare)
        try a.found()
        try a.sql(
            "create table t as select g as n, repeat('x', 200) as filler from generate_series(1, 5000) g")
        try b.join(a)
        for value in 0..<segmentsBefore { try a.write(-value) }
        try b.catchUp(with: a)
        try b.perform(.freeze)
        // Lost later: pages of the table are changed on a alone.
        try a.sql("update t set n = -n where n % 3 = 0")
        try a.write(1)
        try b.arm()
        let opened = try b.promote(PromotionPlan(timeline: 3, skip: [2]))
        b.slots = [a.member.slotName]
        try b.perform(.configure(b.configuration(asPrimary: true)))
        try b.perform(.checkpoint())
        try b.sql("insert into t select g, 'new' from generate_series(5001, 6000) g")
        try a.kill()
        try a.perform(.startStandby(a.configuration(asPrimary: false, timeline: 3)))
        let end = try a.awaitSettled()
        divergence = WALDivergence(fork: WALPosition(timeline: 1, lsn: opened.switchLSN), end: end)
        try a.perform(.stop(bound: .seconds(30)))
    }

    var plan: RewindPlan {
        RewindPlan(
            member: a.member.id, source: a.upstream(b, timeline: 3, valid: false), siblings: [],
            systemIdentifier: b.report.systemIdentifier ?? 0, divergence: divergence)
    }

    /// Starts `a`, which was rewound or cloned, and waits until it has what `b` has.
    func expectFollowing() throws {
        try a.perform(.startStandby(a.configuration(asPrimary: false, timeline: 3)))
        try a.perform(.follow(a.upstream(b, timeline: 3)))
        try a.awaitStreaming()
        let sum = "select count(*) || ' ' || sum(n) from t"
        #expect(try waitFor("it replays") { try (try? a.sql(sum)) == b.sql(sum) ? true : nil })
    }

    /// The directory beside the data holds what a wrote alone, readable by pg_waldump, and says what it is.
    func expectKeptWAL() throws {
        let names = try Files.list(a.postgres.divergedDirectory)
        let kept = a.postgres.divergedDirectory + "/" + (try #require(names.first))
        #expect(names.count == 1)
        let note = try Files.readText(kept + "/NOTE")
        for word in ["member    a", "from      \(divergence.fork)", "to        \(divergence.end)"] {
            #expect(note.contains(word), "\(note)")
        }
        let dump = try a.postgres.run(
            "pg_waldump",
            [
                "--path", kept, "--timeline", "1", "--start", "\(divergence.fork.lsn)", "--end",
                "\(divergence.end.lsn)",
            ],
            timeout: .seconds(30))
        #expect(dump.contains("COMMIT"))
    }
}
