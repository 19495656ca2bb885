import Lab
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

@Suite(.tags(.slowOnPostgres)) struct UpgradeStepTests {
    @Test(.requiresPostgres, .enabled(if: ChosenPostgres.major < 18))
    func theLastStopWaitsForASlowArchive() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                for setting in ["archive_mode = on", "archive_command = 'sleep 3 && test -f %p'"] {
                    try a.sql("alter system set \(setting)")
                }
                try a.perform(.stop(bound: .seconds(30)))
                try a.perform(.startPrimary(a.configuration(asPrimary: true)))
                let programs = PostgresPrograms(
                    major: 18, directory: try PostgresInstallation.installed(18).bin)
                try UpgradeStep(
                    plan: UpgradeStepPlan(step: .prepare, id: "1-1", programs: programs), context: a.context
                ).run()
                try a.perform(.stop(bound: .seconds(30)))
                let marks = try Files.list(a.postgres.data("pg_wal/archive_status"))
                #expect(!marks.isEmpty && marks.allSatisfy { $0.hasSuffix(".done") }, "\(marks)")
            }
        }
    }

    /// The leader refuses such an upgrade beforehand, but only if it knows the standby's properties.
    @Test(.requiresPostgres, .enabled(if: ChosenPostgres.major < 18))
    func aStandbyWithOtherChecksumsDoesNotTakeThePrimarysCatalogs() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let programs = PostgresPrograms(
                    major: 18, directory: try PostgresInstallation.installed(18).bin)
                func plan(_ step: UpgradeStepPlan.Step) -> UpgradeStepPlan {
                    UpgradeStepPlan(step: step, id: "1-1", programs: programs)
                }
                try UpgradeStep(plan: plan(.prepare), context: a.context).run()
                let end = try #require(try a.perform(.stop(bound: .seconds(30))).finalWALPosition)
                _ = try waitFor("b replays all") { b.report.replayed.flatMap { $0 >= end.lsn ? true : nil } }
                try b.perform(.stop(bound: .seconds(30)))
                try UpgradeStep(plan: plan(.convert), context: a.context).run()
                func relink(withChecksums option: String) throws {
                    _ = try b.postgres.run(
                        "pg_checksums", [option, b.postgres.dataDirectory], timeout: .seconds(60))
                    var context = b.context
                    context.catalogArchives = { [primary = a.postgres] in try $1.read(of: primary) }
                    try UpgradeStep(plan: plan(.relink(from: a.member.id)), context: context).run()
                }
                let refusal = #expect(throws: PermanentFailure.self) {
                    try relink(withChecksums: "--disable")
                }
                #expect(
                    refusal?.description == "this member has data_checksums off, but a has "
                        + "data_checksums on")
                #expect(b.report.upgrade?.system == nil)
                try relink(withChecksums: "--enable")
                #expect(b.report.upgrade?.step == .relinked)
            }
        }
    }
}
