import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// Runs the agent's code in situations that the supported versions report differently.
@Suite(.serialized) struct ChangedBehaviorTests {
    @Test(.requiresPostgres) func aCursorThatPinsABufferIsReportedAndDoesNotBlockAFailover() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b, c) = try Instance.withTwoStandbys()
                try c.sql("alter system set max_standby_streaming_delay = -1")
                try c.sql("select pg_reload_conf()")
                let cursor = try Self.blockReplayWithACursor(on: c, primary: a)
                _ = try waitFor("doctor reports the session") {
                    c.postgres.selfReport(within: .seconds(10)).first {
                        $0.text.contains("holds up WAL replay") && $0.text.contains("\(cursor.backend)")
                    }
                }
                for standby in [b, c] { try standby.catchUp(with: a) }
                try a.kill()
                for standby in [b, c] { try standby.perform(.freeze) }
                _ = try waitFor("replay is reported as blocked") { c.report.isReplayHeldUp ? true : nil }
                try b.arm()
                #expect(try b.promote(PromotionPlan(timeline: 2, skip: [])).timeline == 2)
                b.slots = [c.member.slotName]
                try b.perform(.configure(b.configuration(asPrimary: true)))
                try c.perform(.follow(c.upstream(b, timeline: 2)))
                try c.awaitStreaming()
                withExtendedLifetime(cursor) {}
            }
        }
    }

    /// The vacuum removes only a row that was rolled back, so no snapshot conflicts with it.
    private static func blockReplayWithACursor(on standby: Instance, primary: Instance) throws -> Connection {
        try primary.sql("create table t with (autovacuum_enabled = off) as select generate_series(1, 2) i")
        let writer = try primary.open()
        for statement in ["begin", "insert into t values (3)", "rollback"] {
            _ = try writer.query(statement, until: .after(.seconds(30)))
        }
        let reader = try standby.openReader()
        for statement in ["declare c cursor for table t", "fetch c"] {
            _ = try reader.query(statement, until: .after(.seconds(30)))
        }
        try primary.sql("vacuum (truncate off) t")
        try primary.write(1)
        let query = "select wait_event from pg_stat_activity where backend_type = 'startup'"
        _ = try waitFor("replay waits for the buffer") {
            try standby.sql(query)?.hasPrefix("Buffer") == true ? true : nil
        }
        return reader
    }

    /// `archive_timeout` or a backup may switch just before the agent does. The agent must then wait for the
    /// finished segment, because the archiver does not get the new, empty one.
    @Test(.requiresPostgres) func aSwitchAtTheStartOfASegmentReturnsTheFinishedSegment() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                // Background processes may write WAL in between, which makes the second switch a real one.
                let (finished, returned) = try waitFor("nothing is written between two switches") {
                    () -> (String?, String?)? in
                    try a.sql("select pg_logical_emit_message(false, 'test', '')")
                    let finished = try a.sql("select pg_walfile_name(pg_switch_wal())")
                    let start = try a.position
                    let returned = try a.sql(CurrentRestorePoint.switchStatement)
                    return try a.position == start ? (finished, returned) : nil
                }
                #expect(returned == finished)
            }
        }
    }
}
