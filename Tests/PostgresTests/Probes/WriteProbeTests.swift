import Platform
import Supervision
import Synchronization
import TestSupport
import Testing

@testable import Postgres

@Suite struct WriteProbeTests {
    @Test(.requiresPostgres) func aProbePassesFailsAndHangsAsClientsWritesDoAndNeverPilesUp() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                // It stands for clients in every database.
                try a.sql("alter database postgres set synchronous_commit = off")
                let heard = Mutex<[Instant?]>([])
                let probe = try WriteProbe(instance: a.postgres) { began, _ in
                    heard.withLock { $0.append(began) }
                }
                try probe.start()
                #expect(heard.withLock(\.count) == 0)
                let start = BootClock.now()
                probe.thread.want(true)
                _ = try waitFor("two probes pass") { heard.withLock { $0.count } >= 2 ? true : nil }
                #expect(heard.withLock { $0.allSatisfy { $0 ?? .zero >= start } })

                // Replicas that do not acknowledge: the writes of clients hang, and so does the probe.
                _ = try a.sql("alter system set synchronous_standby_names = 'nobody'")
                _ = try a.sql("select pg_reload_conf()")
                let hanging = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'"
                _ = try waitFor("the probe hangs") { try a.sql(hanging) == "1" ? true : nil }
                let passed = heard.withLock(\.count)
                let overdue = Deadline.after(.seconds(4))
                _ = try waitFor("its budget is over") { overdue.isPast ? true : nil }
                #expect(try a.sql(hanging) == "1")
                #expect(heard.withLock(\.count) == passed)
                _ = try a.sql("alter system reset synchronous_standby_names")
                _ = try a.sql("select pg_reload_conf()")
                _ = try waitFor("it ended, too late") {
                    heard.withLock { $0.dropFirst(passed).first.map { $0 == nil } } == true ? true : nil
                }
                _ = try waitFor("it passes again") { heard.withLock { $0.last ?? nil } }

                try a.kill()
                _ = try waitFor("it failed") { heard.withLock { $0.last == .some(nil) } ? true : nil }
                probe.thread.want(false)
                probe.thread.stop()
            }
        }
    }
}
