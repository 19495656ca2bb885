import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

/// DebianUpgradeTests change the C library itself.
struct CollationTests {
    @Test(.requiresPostgres) func doctorNamesTheIndexesThatAnOutdatedCollationSorts() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                func findings() throws -> [Finding] {
                    let deadline = Deadline.after(.seconds(30))
                    let session = try a.postgres.openSession(until: deadline)
                    return try HealthQuestion.findings(
                        HealthQuestion.collationsInDatabase(), by: session, until: deadline)
                }
                #expect(try findings() == [])
                // Only collations of ICU have a version on every machine, and not each build has ICU.
                guard try a.sql("select bool_or(collname = 'en-x-icu') from pg_collation") == "t" else {
                    return
                }
                for statement in [
                    "create collation public.old (provider = icu, locale = 'en', version = '1')",
                    "create table public.names (id int, name text collate public.old, plain text)",
                    "create index sorted on public.names (id, name)",
                    "create index usual on public.names (plain)",
                    "create index hashed on public.names using hash (name)",
                    "create index patterns on public.names (name text_pattern_ops)",
                ] { try a.sql(statement) }
                let found = try #require(try findings().last)
                #expect(found.text.hasSuffix("for their own collations: public.sorted"), "\(found)")
                let remedy = try #require(found.remedy?.split(separator: ": ").last)
                try a.sql(String(remedy))
                try a.sql("alter collation public.old refresh version")
                #expect(try findings() == [])
            }
        }
    }
}
