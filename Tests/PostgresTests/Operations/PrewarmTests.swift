import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

struct PrewarmTests {
    private static let rows = "as select n, repeat('x', 500) from generate_series(1, 20000) n"

    @Test(.requiresPostgres) func theTargetReadsWhatThePrimaryHasInItsBuffers() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let target = a.upstream(b, timeline: 1, valid: false)
                let before = Prewarm(target, in: a.context).finish()
                try a.sql("create table used \(Self.rows)")
                try a.sql("create unlogged table absent \(Self.rows)")
                try a.sql("checkpoint")
                try b.catchUp(with: a)
                try b.sql("checkpoint")
                let size = try #require(try a.sql("select pg_relation_size('used')").flatMap { Int($0) })
                let more = Prewarm(target, in: a.context).finish() - before
                #expect((size..<2 * size).contains(more))

                try b.sql("alter system set log_statement = 'all'")
                try b.sql("select pg_reload_conf()")
                _ = try waitFor("b logs") { try b.sql("show log_statement") == "all" ? true : nil }
                try a.perform(.checkpoint(successor: b.member.copyName, warming: target))
                let path = try #require(try a.sql("select pg_relation_filepath('used')"))
                #expect(try Files.readText(b.directory.file("postgres.log"), limit: 1 << 24).contains(path))

                try b.perform(.stop(bound: .seconds(30)))
                try a.perform(.checkpoint(successor: b.member.copyName, warming: target))
            }
        }
    }

    @Test(.requiresPostgres) func aTargetThatHangsIsGivenUp() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let postmaster = try #require(Postmaster.find(b.postgres))
                try postmaster.signal(SIGSTOP)
                #expect(Prewarm(a.upstream(b, timeline: 1, valid: false), in: a.context).finish() == 0)
                try postmaster.signal(SIGCONT)
            }
        }
    }

    @Test(.requiresPostgres) func tablespacesAreReadAndNothingIsLeftOrTriggered() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let path = a.directory.file("fast")
                try Files.makeDirectory(path)
                try a.sql("create tablespace fast location '\(path)'")
                try a.sql(
                    "create function refuse() returns event_trigger language plpgsql as $$ begin "
                        + "raise 'no functions'; end $$")
                try a.sql(
                    "create event trigger refuse on ddl_command_start when tag in ('create function') "
                        + "execute function refuse()")
                // A standby on this machine would share the tablespace, so the primary is its own target.
                let target = a.upstream(a, timeline: 1, valid: false)
                let before = Prewarm(target, in: a.context).finish()
                try a.sql("create table used tablespace fast \(Self.rows)")
                let size = try #require(try a.sql("select pg_relation_size('used')").flatMap { Int($0) })
                #expect(Prewarm(target, in: a.context).finish() - before >= size)
                #expect(try a.sql("select count(*) from pg_proc where proname = 'buffers'") == "0")
            }
        }
    }
}
