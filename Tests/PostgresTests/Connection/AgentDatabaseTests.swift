import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

@Suite struct AgentDatabaseTests {
    /// No probe runs here, as none may have since the limit was set.
    @Test(.requiresPostgres) func aConfiguredPrimaryIsASourceWhateverLimitItsDatabaseHas() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = (try Instance("a"), try Instance("b"))
                try a.found()
                for limit in [0, 5, -1] {
                    try a.sql("revoke execute on function pg_ls_dir(text, boolean, boolean) from repluser")
                    try a.sql("alter database postgres connection limit \(limit)")
                    try a.perform(.configure(a.configuration(asPrimary: true)))
                    let deadline = Deadline.after(.seconds(30))
                    let source = try b.upstream(a, timeline: 1).session(from: b.postgres, until: deadline)
                    let listing = "select count(*) > 0 from pg_ls_dir('.', false, false)"
                    #expect(try source.query(listing, until: deadline).value == "t")
                    #expect(source.database == (limit < 0 ? "postgres" : "matriarch_agent"))
                }
            }
        }
    }
}
