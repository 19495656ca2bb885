import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

struct CheckpointTests {
    @Test(.requiresPostgres) func aCheckpointIsAwaitedWhileItWritesAndIsWanted() async {
        await #expect(processExitsWith: .success) { onRealPostgres { try Self.slowCheckpoints() } }
    }

    private static func slowCheckpoints() throws {
        let a = try Instance("a")
        try a.found()
        let found = try a.sql("select pid from pg_stat_activity where backend_type = 'checkpointer'")
        let pid = try #require(found.flatMap { Int32($0) })
        func failure(timeout: Duration, isWanted: Bool = true) throws -> PostgresError.Kind? {
            let session = try a.context.openSession()
            do throws(PostgresError) { try session.checkpoint(timeout: timeout) { isWanted } } catch {
                return error.kind
            }
            return nil
        }
        #expect(try Files.readText("/proc/\(pid)/io").contains("wchar"), "progress can't be seen")
        kill(pid, SIGSTOP)
        #expect(try failure(timeout: .seconds(1)) == .timedOut)
        #expect(try failure(timeout: .seconds(86_400), isWanted: false) == .cancelled)
        kill(pid, SIGCONT)
        #expect(try failure(timeout: .seconds(600)) == nil)
    }

    @Test(.requiresPostgres) func aSuccessorHasLittleOfASegmentToFetchAgain() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                let segment = "select pg_walfile_name(pg_current_wal_lsn())"
                try a.write(1)
                try a.sql("insert into mark values (2)")
                let first = try a.sql(segment)
                func megabytes(_ place: String, at server: Instance) throws -> String? {
                    try server.sql("select div(mod(\(place) - '0/0', 16777216), 1048576)")
                }
                // With archive_mode the shutdown will switch, and has little of this segment left to pad.
                try a.perform(.checkpoint(successor: b.member.copyName))
                #expect(try a.sql(segment) == first)
                #expect(try megabytes("pg_current_wal_flush_lsn()", at: a) == "14")
                try a.sql("alter system set archive_mode = off")
                try a.perform(.stop(bound: .seconds(30)))
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                try a.perform(.configure(a.configuration(asPrimary: true)))
                try b.join(a)
                try a.sql("select pg_switch_wal()")
                try a.sql("select pg_logical_emit_message(true, 'test', repeat('x', 8000000))")
                try a.perform(.checkpoint())
                #expect(try megabytes("pg_current_wal_lsn()", at: a) == "7")
                try a.perform(.checkpoint(successor: b.member.copyName))
                try b.catchUp(with: a)
                #expect(try megabytes("pg_last_wal_receive_lsn()", at: b) == "0")
                // One that has just begun is not given up.
                let begun = try a.sql(segment)
                try a.perform(.checkpoint(successor: b.member.copyName))
                #expect(try a.sql(segment) == begun)
            }
        }
    }
}
