import Consensus
import Glibc
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

@Suite(.tags(.slowOnPostgres), .serialized) struct ClosedStandbyTests {
    /// `b` becomes a standby of `a` and is started anew in the middle of a batch with many savepoints.
    private static func close(_ b: Instance, of a: Instance, withPiece: Bool = false) throws -> (
        batch: Connection, end: LSN
    ) {
        try a.found()
        try b.join(a)
        try a.sql("create table t (n int)")
        let batch = try a.open()
        _ = try batch.query("begin", until: Deadline.after(.seconds(5)))
        for n in 0..<80 {
            _ = try batch.query("savepoint s\(n)", until: Deadline.after(.seconds(5)))
            _ = try batch.query("insert into t values (\(n))", until: Deadline.after(.seconds(5)))
        }
        // Twice: the first may have begun before.
        try a.sql("checkpoint")
        try a.sql("checkpoint")
        try b.catchUp(with: a)
        try b.sql("checkpoint")
        let end = try a.position
        try b.perform(.stop(bound: .seconds(20)))
        if withPiece { try b.takePiece(after: end, from: a) }
        try makeFilesInAdvance(b.postgres)
        try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
        let statusQuery = StatusQuery(b.postgres)
        _ = try waitFor("it lets nobody in and has nothing to do") {
            let report = statusQuery.look()
            #expect(report?.state != .standby)
            return report?.awaitsLog == true ? true : nil
        }
        try b.perform(.freeze)
        return (batch, end)
    }

    /// Found by the nemesis: Postgres reads the piece again ten times a second, and so never seemed idle.
    @Test(.requiresPostgres) func oneWhoseLogEndsWithAPieceOfALargeRecordTellsItToo() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                let (batch, end) = try ClosedStandbyTests.close(b, of: a, withPiece: true)
                let settled = try b.awaitSettled().lsn
                #expect(settled >= end && end.behind(settled) < 1 << 20)
                try b.perform(.follow(b.upstream(a, timeline: 1)))
                _ = try batch.query("commit", until: Deadline.after(.seconds(5)))
                try a.sql("checkpoint")
                _ = try waitFor("it lets people in") { try? b.sql("select count(*) from t") }
            }
        }
    }

    /// Empty, as Postgres makes them for the WAL to come: so many that some program meets one of them first.
    private static func makeFilesInAdvance(_ postgres: PostgresInstance) throws {
        let size: UInt64 = 16 << 20
        for number in 0x20..<UInt64(0x40) {
            let name = WALNames.segment(LSN(number * size), timeline: 1, segmentBytes: size)
            let file = open("\(postgres.dataDirectory)/pg_wal/\(name)", O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
            defer { Glibc.close(file) }
            guard ftruncate(file, Int(size)) == 0 else { throw SystemError(call: "ftruncate", code: errno) }
        }
    }

    @Test(.requiresPostgres) func oneThatLetsNobodyInTellsWhereItsLogEndsAndCanBePromoted() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                let (batch, end) = try ClosedStandbyTests.close(b, of: a)
                let frozen = try b.awaitSettled()
                #expect(frozen == WALPosition(timeline: 1, lsn: end), "\(frozen), the primary was at \(end)")
                withExtendedLifetime(batch) {}
                try a.kill()
                try b.arm()
                let promoted = try b.promote(PromotionPlan(timeline: 2, skip: []))
                #expect(promoted.timeline == 2 && promoted.switchLSN == end)
                #expect(try b.sql("select count(*) from t") == "0")
            }
        }
    }

    @Test(.requiresPostgres) func oneThatLetsNobodyInFollowsAndLetsThemInWhenTheBatchIsOver() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                let (batch, _) = try ClosedStandbyTests.close(b, of: a)
                _ = try b.awaitSettled()
                try b.perform(.follow(b.upstream(a, timeline: 1)))
                _ = try batch.query("commit", until: Deadline.after(.seconds(5)))
                try a.sql("checkpoint")
                _ = try waitFor("it lets people in") {
                    try? b.sql("select count(*) from t") == "80" ? true : nil
                }
            }
        }
    }
}
