import Config
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

@Suite struct SecretSettingsTests {
    @Test(.requiresPostgres) func everyFreeTextThatPostgresKeepsFromOtherRolesIsHidden() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create role app login password 'app'")
                let texts = try [a.open(), a.openRemote("app", "app")].map { session in
                    let question = "select name from pg_settings where vartype = 'string'"
                    return Set(
                        try session.query(question, until: Deadline.after(.seconds(10))).cells.map {
                            $0[0] ?? ""
                        })
                }
                let kept = texts[0].subtracting(texts[1])
                #expect(kept.contains("primary_conninfo"))
                #expect(kept.filter { !SecretSettings.contains($0) } == [])
            }
        }
    }

    @Test(.requiresPostgres) func aFailedStartQuotesNoSuchValue() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.perform(.initialize(attempt: 1, Instance.credentials))
                let path = a.postgres.data("postgresql.conf")
                try Files.replace(path, try Files.readText(path) + "archive_command = put s3cret\n")
                try a.arm()
                let reason = try #require(a.attempt(.startPrimary(a.configuration(asPrimary: true))).reason)
                #expect(reason.contains("postgresql.conf\" line") && !reason.contains("s3cret"), "\(reason)")
            }
        }
    }

    @Test(arguments: [
        (#"FATAL:  command "echo "s3cret"" failed"#, "FATAL:  command (hidden) failed"),
        (#"recovery_end_command "put s3cret": exit code 1"#, "recovery_end_command (hidden): exit code 1"),
        (
            #"invalid value for parameter "app.key": "s3cret""#,
            #"invalid value for parameter "app.key": (hidden)"#
        ),
        (#"invalid value for parameter "work_mem": "x""#, #"invalid value for parameter "work_mem": "x""#),
    ])
    func messagesLoseOnlySecretValues(message: String, shown: String) {
        #expect(SecretSettings.hidden(in: message) == shown)
    }
}
