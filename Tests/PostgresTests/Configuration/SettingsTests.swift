import Consensus
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// Settings that a standby must not have lower than its primary, and those that wait for a restart, on real
/// Postgres (protocol: Settings).
@Suite(.serialized) struct SettingsTests {
    @Test(.requiresPostgres) func aStandbyTakesWhatTheLogAsksForAndGivesItBackWhenTheLogAsksForLess() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                #expect(a.report.pendingRestart == [])
                try a.alter("max_connections = 150")
                // Never comes into force: it is on the command line.
                try a.alter("max_wal_senders = 5")
                #expect(a.report.pendingRestart == ["max_connections"])
                try a.restart()
                #expect(a.report.pendingRestart == [])

                let below = try waitFor("replay stands still") {
                    b.report.isBelowRequirements ? b.report : nil
                }
                #expect(below.unpromotable == "max_connections = 100 is below the primary's 150")
                try b.restart()
                try b.perform(.follow(b.upstream(a, timeline: 1)))
                try a.write(1)
                _ = try waitFor("it replays") { try? b.sql("select value from mark") }
                #expect(try b.sql("show max_connections") == "150")
                #expect(b.report.unpromotable == nil)
                // What its own files say waits for a start that may have it.
                #expect(b.report.pendingRestart == ["max_connections"])

                try a.alter("max_connections = 100")
                try b.restart()
                #expect(try b.sql("show max_connections") == "150", "the log still asks for it")
                try a.restart()
                try b.perform(.follow(b.upstream(a, timeline: 1)))
                try a.write(2)
                _ = try waitFor("it replays") { try? b.sql("select value from mark where value = 2") }
                try b.restart()
                #expect(try b.sql("show max_connections") == "100")
                #expect(b.report.pendingRestart == [])
            }
        }
    }

    @Test(.requiresPostgres) func sizesAreReadAsPostgresReadsThem() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                for (name, size) in StartSettings.defaultSizes(of: a.postgres.version) {
                    #expect(try a.sql("select boot_val from pg_settings where name = '\(name)'") == "\(size)")
                }
                try b.join(a)
                // Postgres reads the first as 64, which is too low for a standby, and the second as 128.
                for (text, running) in [("0100", "100"), ("0x80", "128"), ("120", "120")] {
                    try b.alter("max_connections = '\(text)'")
                    try b.restart()
                    #expect(try b.sql("show max_connections") == running)
                }
            }
        }
    }

    @Test(.requiresPostgres) func whoIsKeptBehindByAnOperatorIsNotPromotable() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                #expect(b.report.unpromotable == nil)
                try b.sql("select pg_wal_replay_pause()")
                let statusQuery = StatusQuery(b.postgres)
                func unpromotable(_ word: String) throws {
                    _ = try waitFor("it says \(word)") {
                        statusQuery.look()?.unpromotable?.contains(word) == true ? true : nil
                    }
                }
                try a.write(1)
                try unpromotable("replay is paused")
                #expect(statusQuery.look()?.isBelowRequirements == false)
                try b.sql("select pg_wal_replay_resume()")
                _ = try waitFor("it could be promoted") {
                    statusQuery.look().flatMap { $0.unpromotable == nil ? true : nil }
                }
                try b.alter("recovery_min_apply_delay = '1h'")
                try unpromotable("recovery_min_apply_delay = 1h")
            }
        }
    }

    @Test(.requiresPostgres) func whatTheClusterSetsIsTriedTakenAndGivenUpWherePostgresCantStart() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                func trial(_ name: String, _ value: String) -> SettingsTestResult {
                    let setting = PostgresSetting(name, value)
                    return a.postgres.trial(of: [setting], reset: [], isQuorum: true, within: .seconds(10))
                }
                #expect(trial("max_connections", "150").needRestart == ["max_connections"])
                #expect(trial("max_connections", "6").refusal?.contains("reserved for superusers") == true)
                #expect(trial("search_path", "it's \\ here").refusal?.contains("List syntax") == true)
                #expect(trial("timezone", "UTC") == SettingsTestResult())
                try a.alter("work_mem = '5MB'")
                #expect(trial("work_mem", "6MB").overruled == ["work_mem"])

                var wanted = a.configuration(asPrimary: true)
                let odd = "it's 100% \\ odd"
                wanted.settings = [PostgresSetting("log_line_prefix", odd)]
                try a.perform(.configure(wanted))
                _ = try waitFor("it is in force") { try a.sql("show log_line_prefix") == odd ? true : nil }

                // Postgres can read it and can't start with it: there is no certificate.
                wanted.settings = [PostgresSetting("max_connections", "120"), PostgresSetting("ssl", "on")]
                try a.perform(.configure(wanted))
                try a.perform(.stop(bound: .seconds(20)))
                try a.arm()
                try a.perform(.startPrimary(wanted))
                #expect(try a.sql("show max_connections") == "100")
                wanted.settings = [PostgresSetting("max_connections", "120")]
                try a.perform(.stop(bound: .seconds(20)))
                try a.arm()
                try a.perform(.startPrimary(wanted))
                #expect(try a.sql("show max_connections") == "120")

                // As after a start that was not waited for to its end.
                try Files.removeDurably(a.postgres.data(ClusterSettingsFile.provenName))
                try a.perform(.configure(wanted))
                #expect(try !ClusterSettingsFile(instance: a.postgres).isUnproven())
            }
        }
    }

    @Test(.requiresPostgres) func whatKeepsSessionsOutIsRefusedAndCanBeTakenBackAndProvesNothing() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                // It is there, and no session can load it.
                let library = PostgresSetting("session_preload_libraries", a.postgres.program("postgres"))
                let trial = a.postgres.trial(of: [library], reset: [], isQuorum: false, within: .seconds(10))
                #expect(
                    trial.refusal?.hasPrefix("new sessions would fail with this setting") == true, "\(trial)")
                var wanted = a.configuration(asPrimary: true)
                wanted.settings = [library]
                try a.perform(.configure(wanted))
                _ = try waitFor("clients are kept out") { (try? a.sql("select 1")) == nil ? true : nil }
                wanted.settings = []
                try a.perform(.configure(wanted))
                _ = try waitFor("clients are let in again") { try? a.sql("select 1") }

                // With it nobody has a role, the agent neither. PostgreSQL 17 has dropped it.
                if ChosenPostgres.major < 17 {
                    wanted.settings = [PostgresSetting("db_user_namespace", "on")]
                    _ = a.attempt(.configure(wanted))
                    _ = try waitFor("nobody is let in") { (try? a.sql("select 1")) == nil ? true : nil }
                    wanted.settings = []
                    _ = try waitFor("the agent is let in again") {
                        a.attempt(.configure(wanted)).reason == nil ? true : nil
                    }
                }

                // Each session takes longer to begin than a start is waited for.
                wanted.settings = [PostgresSetting("pre_auth_delay", "5")]
                try a.perform(.stop(bound: .seconds(20)))
                try a.arm()
                try a.perform(.startPrimary(wanted))
                #expect(try ClusterSettingsFile(instance: a.postgres).isUnproven())
            }
        }
    }
}

extension Instance {
    /// Changes a setting in this instance's own files and waits until new sessions have read them.
    fileprivate func alter(_ change: String) throws {
        let before = try sql("select pg_conf_load_time()")
        try sql("alter system set \(change)")
        try sql("select pg_reload_conf()")
        _ = try waitFor("it is loaded") { try sql("select pg_conf_load_time()") != before ? true : nil }
    }

    /// Stops it and starts it as what it was; a standby comes up with its gate closed.
    fileprivate func restart() throws {
        let wasPrimary = report.state == .primary
        try perform(.stop(bound: .seconds(30)))
        let configuration = configuration(asPrimary: wasPrimary, timeline: 1)
        try perform(wasPrimary ? .startPrimary(configuration) : .startStandby(configuration))
        if !wasPrimary { _ = try awaitSettled() }
    }
}
