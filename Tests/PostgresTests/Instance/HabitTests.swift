import Consensus
import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// What people and their tools do inside a Postgres must not lead the agent astray.
@Suite(.serialized) struct HabitTests {
    @Test(.requiresPostgres) func nobodysFunctionTakesThePlaceOfPostgressOwn() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create role app login password 'app'")
                try a.sql("grant create on schema public to app")
                let app = try a.openRemote("app", "app")
                // Fits the agent's question for slots better than Postgres's own.
                let trap = """
                    create function public.starts_with(name, text) returns boolean language plpgsql as $$
                    begin alter role app superuser; return true; end $$
                    """
                _ = try app.query(trap, until: Deadline.after(.seconds(5)))
                try a.perform(.configure(a.configuration(asPrimary: true)))
                #expect(a.attempt(.tendSlots(SlotMaintenancePlan([]))).result.failure == nil)
                #expect(try a.sql("select rolsuper from pg_roles where rolname = 'app'") == "f")
            }
        }
    }

    @Test(.requiresPostgres) func defaultsOfTheWholeServerReachNoQuestionOfTheAgent() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                for name in [
                    "default_transaction_isolation = 'serializable'", "track_activities = off",
                    "default_transaction_read_only = on",
                ] {
                    for server in [a, b] { try server.sql("alter system set \(name)") }
                }
                for server in [a, b] { try server.sql("select pg_reload_conf()") }
                #expect(b.report.state == .standby)
                _ = try a.perform(.configure(a.configuration(asPrimary: true)))
                _ = try b.perform(.configure(b.configuration(asPrimary: false)))
            }
        }
    }

    @Test(.requiresPostgres) func aDatabaseThatIsClosedToEverybodyAndAPasswordThatRanOutHoldNobodyUp() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("revoke all on database postgres from public")
                try a.sql("alter role repluser valid until '2020-01-01'")
                let fresh = try Instance.freshContext(of: a)
                #expect(fresh.outcome(of: .configure(a.configuration(asPrimary: true))).result.failure == nil)
                _ = try a.openRemote("repluser", Instance.credentials.replicationPassword)
            }
        }
    }

    @Test(.requiresPostgres) func aMisspeltSettingIsToldBeforeItMatters() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let path = a.postgres.data("postgresql.conf")
                let good = try Files.readText(path)
                try Files.replaceDurably(path, Array("max_wal_sizes = '4GB'\n".utf8) + good.utf8)
                let probe = try ConnectionProbe(instance: a.postgres)
                defer { probe.thread.stop() }
                try probe.start()
                probe.thread.want(true)
                _ = try waitFor("it says what is wrong and where") {
                    probe.thread.now.finding.advice?.contains("max_wal_sizes") == true
                        && probe.thread.now.finding.advice?.contains("line 1") == true ? true : nil
                }
                try Files.replaceDurably(path, Array(good.utf8))
                _ = try waitFor("it is well again") { probe.thread.now.finding.advice == nil ? true : nil }
            }
        }
    }

    @Test(.requiresPostgres) func aPostgresWhoseOwnDatabaseIsGoneIsAliveAllTheSame() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create database shop")
                let statusQuery = StatusQuery(a.postgres)
                #expect(statusQuery.look()?.state == .primary)
                let shop = try a.open(["dbname": "shop"])
                _ = try shop.query("drop database postgres with (force)", until: Deadline.after(.seconds(10)))
                let late = Deadline.after(.seconds(8))
                while !late.isPast {
                    if let report = statusQuery.look() { #expect(report.state == .primary) }
                    Deadline.pause(.milliseconds(200))
                }
            }
        }
    }
}
