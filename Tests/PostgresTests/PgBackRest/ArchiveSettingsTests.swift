import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

@Suite struct ArchiveSettingsTests {
    @Test(.requiresPostgres) func aPolicyWinsOverAllOtherSettingsAndLeavesTheIdleCommand() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                func configure() throws { try a.perform(.configure(a.configuration(asPrimary: true))) }
                #expect(!a.report.archives)
                // As release 0.2 has left it.
                try a.shell("sed -i /^archive_command/d postgresql.conf")
                if ChosenPostgres.major >= 15 {
                    a.settings = [PostgresSetting("archive_library", "basic_archive")]
                    try configure()
                    #expect(try a.report.archives && a.sql("show archive_command") == "")
                }
                try a.sql("alter system set archive_command = 'false'")
                let repository = BackupRepository(location: a.directory.file("repository"), stanza: "herd")
                a.backup = BackupPolicy(repository: repository, schedule: BackupSchedule())
                try configure()
                #expect(try a.sql("show archive_command")?.contains(a.postgres.runtimeDirectory) == true)
                #expect(try a.sql("select current_setting('archive_library', true)") ?? "" == "")
                #expect(a.report.archives && !a.report.hasDrifted)
                try a.sql("alter system set archive_command = 'true'")
                #expect(a.report.hasDrifted)

                try a.perform(.stop(bound: .seconds(20)))
                try a.shell("rm -r ../pgbackrest; touch ../pgbackrest")
                try a.arm()
                #expect(try a.perform(.startPrimary(a.configuration(asPrimary: true))).archives)

                (a.backup, a.settings) = (nil, [])
                try configure()
                #expect(try a.sql("show archive_command") == "true" && !a.report.archives)
            }
        }
    }
}
