import Glibc
import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// Trial servers with a member's own files.
@Suite(.requiresPostgres, .requiresTools("openssl")) struct NextStartTests {
    @Test func filesThatChangeUnderATrialAreNoFault() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let data = a.postgres.dataDirectory
                // The time runs from here, through the making of the key.
                let early = StartupDryRun(TrialServer(a.postgres, within: .seconds(90)))
                let (exit, _, _) = try ChildProcess.run(
                    "/usr/bin/openssl",
                    ["req", "-x509", "-nodes", "-subj", "/CN=db", "-keyout", "db.key", "-out", "db.crt"],
                    workingDirectory: data, until: Deadline.after(.seconds(60)))
                try #require(exit.isSuccess)
                let lines = "ssl = on\nssl_cert_file = 'db.crt'\nssl_key_file = 'db.key'\n"
                _ = try Files.append("\(data)/postgresql.conf", Array(lines.utf8))
                #expect(try early.failure() == nil)
            }
        }
    }

    @Test func whatWouldEndTheNextStartIsToldInPostgresWords() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let data = a.postgres.dataDirectory
                let outputs = ["-keyout", "server.key", "-out", "server.crt"]
                let (exit, _, _) = try ChildProcess.run(
                    "/usr/bin/openssl", ["req", "-x509", "-nodes", "-subj", "/CN=db"] + outputs,
                    workingDirectory: data, until: Deadline.after(.seconds(60)))
                try #require(exit.isSuccess)
                func refusal(_ lines: String, in file: String = "postgresql.auto.conf") throws -> String {
                    let before = try Files.readText("\(data)/\(file)")
                    try Files.replace("\(data)/\(file)", before + lines + "\n")
                    let refusal = try StartupDryRun(TrialServer(a.postgres)).failure()
                    try Files.replace("\(data)/\(file)", before)
                    return refusal ?? "none"
                }
                let files = try [data, a.postgres.runtimeDirectory].map { try Files.list($0).sorted() }
                for sound in [
                    "", "ssl = on", "shared_preload_libraries = 'pg_stat_statements, pg_prewarm'",
                    "logging_collector = on", "wal_level = minimal", "data_directory = '\(data)'",
                ] {
                    #expect(try refusal(sound) == "none", "\(sound)")
                }
                let unknownCurve = a.postgres.version.major < 18 ? "secp384r" : "ssl_groups"
                let faults = [
                    ("shared_buffers = much", "invalid value for parameter \"shared_buffers\""),
                    ("no such thing", "syntax error in file \"\(data)/postgresql.auto.conf\""),
                    ("include 'absent.conf'", "could not open configuration file"),
                    ("max_connections = 3", "must be less than"),
                    ("shared_preload_libraries = absent", "could not access file \"absent\""),
                    ("dynamic_library_path = '/opt'", "must contain $libdir"),
                    ("ssl = on\nssl_ecdh_curve = secp384r", unknownCurve),
                    ("ssl = on\nssl_key_file = 'absent.key'", "\(data)/absent.key"),
                    ("logging_collector = on\nlog_directory = '/proc/absent'", "could not open log file"),
                    ("unix_socket_group = absent", "does not exist"),
                    ("unix_socket_permissions = 0", "access to Postgres' socket"),
                ]
                for (lines, said) in faults {
                    let found = try refusal(lines)
                    #expect(found.contains(said), "\(lines): \(found)")
                }
                #expect(
                    try refusal("host all all all guess", in: "matriarch_hba.conf").contains("\"guess\""))
                #expect(try refusal("work_mem = 1", in: "postgresql.conf").contains("work_mem"))
                var without = a.postgres
                without.binDirectory = "/usr/lib/absent"
                let failure = try StartupDryRun(TrialServer(without)).failure()
                #expect(failure?.contains("/usr/lib/absent/postgres") == true)

                #expect(try [data, a.postgres.runtimeDirectory].map { try Files.list($0).sorted() } == files)
                #expect(try a.sql("select 1") == "1")
                try a.perform(.stop(bound: .seconds(20)))
                #expect(try refusal("") == "none")
            }
        }
    }
}
