import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// What `matriarch doctor` asks a running Postgres, on real ones.
@Suite(.serialized) struct SelfReportTests {
    @Test(.requiresPostgres) func eachQuestionIsUnderstoodAndFindsWhatItIsFor() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                let quiet = ["postgres", "checksums"]
                for instance in [a, b] {
                    let findings = instance.postgres.selfReport(within: .seconds(10))
                    let isQuiet = findings.allSatisfy {
                        quiet.contains($0.subject) && !$0.needsOperator
                    }
                    #expect(isQuiet, "\(findings)")
                }
                try a.sql("create role hasty")
                try a.sql("alter role hasty set synchronous_commit = off")
                try a.sql("alter system set max_standby_streaming_delay = -1")
                try a.sql("select pg_reload_conf()")
                _ = try waitFor("it is loaded") {
                    try a.sql("show max_standby_streaming_delay") == "-1" ? true : nil
                }
                let subjects = a.postgres.selfReport(within: .seconds(10)).map(\.subject)
                #expect(
                    subjects.filter { !quiet.contains($0) } == ["replay", "commits"],
                    "\(subjects)")
            }
        }
    }

    /// Whatever does not come up by itself is at least asked: a statement that is wrong would be reported.
    @Test(.requiresPostgres) func whoIsNotThereIsReported() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let findings = try Instance("a").postgres.selfReport(within: .seconds(1))
                #expect(findings.count == 1 && findings[0].severity == .warning && findings[0].remedy != nil)
            }
        }
    }
}
