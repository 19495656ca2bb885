import Consensus
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

extension Instance {
    /// The primary writes a record of three segments. This standby, which is stopped, gets it up to the
    /// second page of the third.
    func takePiece(after end: LSN, from primary: Instance) throws {
        let size: UInt64 = 16 << 20
        try primary.sql("select pg_logical_emit_message(true, 'test', repeat('x', \(3 * size)))")
        let files = (0..<UInt64(3)).map { number in
            "pg_wal/" + WALNames.segment(LSN(end.bytes + number * size), timeline: 1, segmentBytes: size)
        }
        for file in files { try Files.copyDurably(primary.postgres.data(file), to: postgres.data(file)) }
        let rest = [UInt8](repeating: 0, count: Int(size - WALPageLayout.pageBytes))
        try Files.overwrite(postgres.data(files[2]), at: WALPageLayout.pageBytes, with: rest)
    }
}

@Suite struct PieceTests {
    /// With so short an interval 30 MB are what a gigabyte is with ours.
    private static func leaveNoRest(_ standby: Instance) throws {
        try standby.sql("alter system set wal_retrieve_retry_interval = '1ms'")
        try standby.sql("select pg_reload_conf()")
        let asleep = "select count(*) from pg_stat_activity where wait_event like 'RecoveryRetrieve%'"
        _ = try waitFor("replay rests no more") {
            (0..<20).allSatisfy { _ in (try? standby.sql(asleep)) == "0" } ? true : nil
        }
    }

    @Test(.requiresPostgres, .tags(.slowOnPostgres)) func aPieceWhoseRestTheNewPrimaryHasCostsNoRestart()
        async
    {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b, c) = try Instance.withTwoStandbys()
                try b.catchUp(with: a)
                let end = try a.position
                try b.perform(.stop(bound: .seconds(20)))
                try b.takePiece(after: end, from: a)
                try c.catchUp(with: a)
                try a.kill()
                try c.perform(.freeze)
                try c.arm()
                _ = try c.promote(PromotionPlan(timeline: 2, skip: []))
                c.slots = [b.member.slotName]
                try c.perform(.configure(c.configuration(asPrimary: true)))
                try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 2)))
                let (statusQuery, postmaster) = (StatusQuery(b.postgres), Postmaster.find(b.postgres))
                _ = try waitFor("it ends amid the record") { statusQuery.look()?.begunRecordEnd }

                try b.perform(.follow(b.upstream(c, timeline: 2)))
                try c.write(1)
                _ = try waitFor("it follows") { try? b.sql("select max(value) from mark") }
                #expect(postmaster?.isRunning == true)
            }
        }
    }

    @Test(.requiresPostgres) func aStandbyThatReadsAPieceWithoutRestTellsWhereItsLogEnds() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try b.catchUp(with: a)
                let end = try a.position
                try b.perform(.stop(bound: .seconds(20)))
                try b.takePiece(after: end, from: a)
                try a.kill()
                try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
                try PieceTests.leaveNoRest(b)

                let statusQuery = StatusQuery(b.postgres)
                let settled = try waitFor("it tells where its log ends") {
                    statusQuery.look()?.finalWALPosition
                }
                #expect(settled.lsn >= end && end.behind(settled.lsn) < 1 << 20)
                #expect(statusQuery.look()?.begunRecordEnd != nil)
            }
        }
    }
}
