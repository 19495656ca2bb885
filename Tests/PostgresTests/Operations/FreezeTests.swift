import Consensus
import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// Holding still, on real Postgres (protocol: Freeze).
@Suite(.serialized) struct FreezeTests {
    @Test(.requiresPostgres) func afterAFreezeNothingIsReceivedAndTheFollowGoesOnWithoutARestart() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try a.write(1)
                try b.catchUp(with: a)
                let frozen = try b.perform(.freeze)
                #expect(frozen.gate == .closed)
                let settled = try #require(frozen.finalWALPosition)
                #expect(settled == WALPosition(timeline: 1, lsn: try a.position))
                try a.write(2)
                #expect(b.report.finalWALPosition == settled)
                _ = try waitFor("nobody streams") { a.report.standbys.isEmpty ? true : nil }
                let postmaster = try b.guardEndpoint.state().postmaster
                try b.perform(.follow(b.upstream(a, timeline: 1)))
                try b.catchUp(with: a)
                #expect(try b.guardEndpoint.state().postmaster == postmaster)
                #expect(b.report.streamingName == b.member.copyName)
                #expect(b.report.streamingFrom == "127.0.0.1:\(a.postgres.port)")
                #expect(b.report.finalWALPosition == nil)
            }
        }
    }

    // row 57
    @Test(.requiresPostgres) func aPausedReplayDoesNotKeepTheReceiverAlive() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try b.sql("select pg_wal_replay_pause()")
                try a.write(1)
                try b.catchUp(with: a)
                let frozen = try b.perform(.freeze)
                #expect(frozen.gate == .closed)
                // What was received but not replayed counts: it may have been acknowledged.
                #expect(frozen.finalWALPosition == WALPosition(timeline: 1, lsn: try a.position))
                #expect(frozen.replayed ?? .zero < (try a.position))
                let acknowledged = try a.position
                try a.write(2)
                _ = try waitFor("nobody streams") { a.report.standbys.isEmpty ? true : nil }
                #expect(b.report.finalWALPosition?.lsn == acknowledged)
            }
        }
    }

    @Test(.requiresPostgres) func aConflictingQueryDoesNotKeepTheReceiverAlive() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try b.sql("alter system set max_standby_streaming_delay = -1")
                try b.sql("select pg_reload_conf()")
                try a.sql("create table t as select generate_series(1, 1000) i")
                try b.catchUp(with: a)
                let reader = try b.openReader()
                try a.sql("drop table t")
                try b.catchUp(with: a)
                let frozen = try b.perform(.freeze)
                #expect(frozen.gate == .closed)
                #expect(frozen.finalWALPosition?.lsn == (try a.position))
                func ask() throws { _ = try reader.query("select 1", until: Deadline.after(.seconds(5))) }
                try ask()
                // What is frozen already is asked again when its replay is to go on.
                _ = try waitFor("all is replayed") { try b.perform(.freeze).hasReplayedAll ? true : nil }
                #expect(throws: PostgresError.self) { try ask() }
            }
        }
    }

    @Test(.requiresPostgres) func whoHoldsUpTheReplayOfARestartedStandbyIsEndedByAFreeze() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try a.sql("create table t as select generate_series(1, 1000) i")
                _ = try waitFor("the table is there") { try? b.sql("select count(*) from t") }
                // A start from here finds the table; the end of its rows waits until a reader has come in.
                try a.sql("checkpoint")
                let begin = try a.position
                _ = try waitFor("it is replayed") { b.report.replayed ?? .zero >= begin ? true : nil }
                try b.sql("checkpoint")
                for setting in ["max_standby_archive_delay = -1", "recovery_min_apply_delay = '1h'"] {
                    try b.sql("alter system set \(setting)")
                }
                try b.sql("select pg_reload_conf()")
                // Without the delay the standby replays the vacuum's lock, which keeps the reader out.
                _ = try waitFor("the delay is in force") {
                    try b.sql("show recovery_min_apply_delay") == "1h" ? true : nil
                }
                try a.sql("delete from t")
                try a.sql("vacuum t")
                try b.catchUp(with: a)
                let end = try a.position
                try b.kill()
                try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
                let reader = try b.openReader()
                try b.sql("alter system reset recovery_min_apply_delay")
                try b.sql("select pg_reload_conf()")
                _ = try waitFor("the reader is in the way") { b.report.isReplayHeldUp ? true : nil }
                #expect(b.report.finalWALPosition == nil)
                let settled = try waitFor("it settles") { try b.perform(.freeze).finalWALPosition }
                #expect(settled == WALPosition(timeline: 1, lsn: end))
                withExtendedLifetime(reader) {}
            }
        }
    }

    @Test(.requiresPostgres) func aRestartedStandbySettlesWhereItsLocalLogEnds() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try a.write(1)
                try b.catchUp(with: a)
                let before = try a.position
                try b.kill()
                #expect(b.report.state == .stopped)
                #expect(b.report.finalWALPosition == nil)
                try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
                #expect(try b.awaitSettled() == WALPosition(timeline: 1, lsn: before))
                // Nothing has come in since the start, so Postgres itself does not know this position.
                #expect(try b.sql("select pg_last_wal_receive_lsn()") == nil)
            }
        }
    }

    @Test(.requiresPostgres) func aRestartedStandbyTellsNoEndBeforeItsWholeBacklogIsReplayed() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try b.sql("select pg_wal_replay_pause()")
                let rows = "select repeat('x', 200) from generate_series(1, 300000)"
                try a.sql("create table backlog as \(rows)")
                let lastRecordEnd = LSN(try a.sql("select pg_switch_wal()") ?? "")
                try b.catchUp(with: a)
                let end = try a.position
                try b.kill()
                // The pause has only served to build the backlog.
                try ReplayPause(instance: b.postgres).forget()
                try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
                // The first answer is the true one: what was replayed so far is not where the WAL ends.
                let statusQuery = StatusQuery(b.postgres)
                var pendingAnswers = 0
                let settled = try waitFor("the backlog is replayed") { () -> WALPosition? in
                    guard let report = statusQuery.look() else { return nil }
                    if report.finalWALPosition == nil, report.replayed != nil {
                        pendingAnswers += 1
                        #expect([lastRecordEnd, end].contains(report.endInFiles?.lsn))
                    }
                    return report.finalWALPosition
                }
                #expect(settled == WALPosition(timeline: 1, lsn: end))
                #expect(pendingAnswers > 0, "the backlog was replayed before anybody could ask")
            }
        }
    }

    @Test(.requiresPostgres) func aCleanStopSettlesWhereTheStandbysDo() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try a.write(1)
                let stopped = try a.perform(.stop(bound: .seconds(30)))
                #expect(stopped.state == .stopped)
                let settled = try #require(stopped.finalWALPosition)
                let frozen = try b.perform(.freeze)
                #expect(frozen.finalWALPosition == settled)
                // And where the stopped one itself comes to, as a standby.
                try a.perform(.startStandby(a.configuration(asPrimary: false, timeline: 1)))
                #expect(try a.awaitSettled() == settled)
            }
        }
    }

    /// Wherever somebody sets it: an archive would go on where the stream was ended.
    @Test(.requiresPostgres) func aRestoreCommandOfOnesOwnIsNeverRun() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby(); defer { withExtendedLifetime(a) {} }
                let trace = b.directory.file("restored")
                let command = "restore_command = 'touch \(trace); false'"
                let file = b.postgres.data("postgresql.conf")
                try Files.replaceDurably(file, Array((command + "\n" + (try Files.readText(file))).utf8))
                try b.sql("alter system set \(command)")
                try b.sql("select pg_reload_conf()")
                let frozen = try b.perform(.freeze)
                #expect(frozen.finalWALPosition != nil)
                // A startup process that has an archive asks it first for whatever comes next.
                try b.kill()
                try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
                #expect(try b.awaitSettled() == frozen.finalWALPosition)
                #expect(!Files.exists(trace))
            }
        }
    }

    @Test(.requiresPostgres) func aReceiverThatIsStoppedHardIsKilled() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby(); defer { withExtendedLifetime(a) {} }
                let receiver = try #require(try Postmaster.find(b.postgres)?.walReceivers().first)
                try ProcessHandle(receiver)?.signal(SIGSTOP)
                _ = b.attempt(.freeze)
                #expect(ProcessTable.entry(receiver.pid)?.startTime != receiver.startTime)
                // Postgres ends with it (restart_after_crash = off); started again it settles.
                _ = try waitFor("Postgres has ended") {
                    try b.guardEndpoint.state().postmaster == nil ? true : nil
                }
                try b.perform(.startStandby(b.configuration(asPrimary: false, timeline: 1)))
                _ = try b.awaitSettled()
            }
        }
    }
}
