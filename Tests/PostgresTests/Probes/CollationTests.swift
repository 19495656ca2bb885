import Platform
import Supervision
import TestSupport
import Testing

@testable import Postgres

extension Instance {
    /// Runs one round of a new check, as after a start of the agent.
    fileprivate func checkCollations() throws -> ReadinessReport {
        var (check, report) = (CollationCheck(), ReadinessReport(takenAt: .zero))
        let session = try postgres.openSession(until: .after(.seconds(30)))
        try #require(try check.survey(session, at: postgres, until: .never) == nil)
        check.run(session, at: postgres, &report)
        return report
    }

    /// Makes the record look as if a machine with other libraries had written it.
    fileprivate func falsifyRecord(of aspect: CollationUse.Aspect) throws {
        let session = try postgres.openSession(until: .after(.seconds(30)))
        var record = try CollationRecord(readBy: session, until: .after(.seconds(30)))
        for key in record.entries.keys where key.hasPrefix(aspect.rawValue) {
            record.entries[key]?.behaviour.digest = "other"
        }
        try record.write(by: session, until: .after(.seconds(30)))
    }

    fileprivate func staleIndexes() throws -> Set<Substring> {
        let cause = try checkCollations().remainingWork.first?.cause ?? ""
        return Set(cause.matches(of: #/public\.(\w+)/#).map(\.1))
    }

    fileprivate func followRemedy() throws {
        let remedy = try #require(
            try checkCollations().remainingWork.first?.remedy.split(separator: ": ").last)
        for statement in remedy.split(separator: "; ") { try sql(String(statement)) }
    }

    fileprivate func hasICU() throws -> Bool {
        try sql("select bool_or(collname = 'en-x-icu') from pg_collation") == "t"
    }
}

/// The cluster tests in DifferingMemberTests give a member another C library.
struct CollationTests {
    private static let schema = """
        create extension pg_trgm; create extension citext;
        create type pair as (a int, b text); create type span as range (subtype = text);
        create table t (id int, name text, j jsonb, p pair, s span, c citext);
        create index by_id on t (id);
        create index by_name on t (id, name);
        create index by_bytes on t (name collate "C");
        create index hashed on t using hash (name);
        create index patterns on t (name text_pattern_ops);
        create index equal on t (id) where name = 'a';
        create index less on t (id) where name < 'm';
        create index lowered on t using hash (lower(name));
        create index documents on t (j);
        create index pairs on t (p);
        create index insensitive on t using hash (c);
        create type wrapped as (e citext[]);
        create table nested (a citext[], w wrapped, d jsonb[]);
        create index in_array on nested using hash (a);
        create index in_row on nested using hash (w);
        create index in_documents on nested (d);
        create index words on t using gin (to_tsvector('english', name));
        create index trigrams on t using gin (name gin_trgm_ops);
        alter table t add constraint spans exclude using gist (s with &&)
        """

    @Test(.requiresPostgres) func aChangeNamesExactlyTheIndexesThatRelyOnItUntilEachIsRebuilt() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                _ = try a.open().command(Self.schema, until: .after(.seconds(60)))
                #expect(try a.checkCollations().passed.map(\.check) == [.collations])
                let relying: [(CollationUse.Aspect, Set<Substring>)] = [
                    (.order, ["by_name", "less", "documents", "pairs", "spans", "in_documents"]),
                    (.letterCase, ["lowered", "insensitive", "in_array", "in_row"]), (.words, ["words"]),
                    (.trigrams, ["trigrams"]),
                ]
                for (aspect, indexes) in relying {
                    try a.falsifyRecord(of: aspect)
                    #expect(try a.staleIndexes() == indexes)
                    // Neither a new index nor a change of an old one's definition counts as a rebuild.
                    try a.sql("create index on t (lower(name))")
                    let first = try #require(indexes.min())
                    try a.sql("alter index \(first) rename to other")
                    try a.sql("alter index other rename to \(first)")
                    #expect(try a.staleIndexes() == indexes)
                    try a.sql("drop index t_lower_idx")
                    try a.sql("reindex index \(first)")
                    #expect(try a.staleIndexes() == indexes.subtracting([first]))
                    if indexes.count > 1 { try a.followRemedy() }
                    #expect(try a.checkCollations().passed.map(\.check) == [.collations])
                }
                // The manual gives this statement to an operator who has verified the indexes.
                try a.falsifyRecord(of: .order)
                #expect(try a.staleIndexes().count == 6)
                try a.sql("alter role matriarch_admin reset matriarch.collations")
                #expect(try a.staleIndexes() == [])
            }
        }
    }

    @Test(.requiresPostgres) func aStandbyComparesItselfWithTheRecordAndRemembersAFailure() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                b.postgres.collationFile = b.directory.file("collations")
                func faults() throws -> [String] {
                    try a.write(1)
                    try b.catchUp(with: a)
                    let written = try a.position
                    _ = try waitFor("b replays") { b.report.replayed.flatMap { $0 >= written ? true : nil } }
                    return try b.checkCollations().faults.map(\.reason)
                }
                try a.sql("create table names (name text primary key)")
                _ = try a.checkCollations()
                #expect(try faults() == [] && !b.report.areCollationsUnchecked)
                try a.falsifyRecord(of: .order)
                #expect(try faults().first?.contains(#/sorts text differently.*public.names_pkey/#) == true)
                #expect(b.report.areCollationsUnchecked)
                // Without an index the difference does no harm.
                try a.sql("drop table names")
                #expect(try faults() == [] && !b.report.areCollationsUnchecked)
                try a.sql("create table parted (name text) partition by range (name)")
                #expect(try faults().first?.hasSuffix(": public.parted") == true)
            }
        }
    }

    @Test(.requiresPostgres) func anOutdatedVersionCountsWithoutARecordAndARefreshIsNoRebuild() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                func findings() throws -> [DiagnosticFinding] {
                    let deadline = Deadline.after(.seconds(30))
                    let session = try a.postgres.openSession(until: deadline)
                    return try HealthQuery.findings(
                        HealthQuery.collationsInDatabase, by: session, until: deadline)
                }
                #expect(try findings() == [])
                // Only collations of ICU have a version on every machine, and not each build has ICU.
                guard try a.hasICU() else { return }
                for statement in [
                    "create collation public.old (provider = icu, locale = 'en', version = '1')",
                    "create table public.names (name text collate public.old, plain text)",
                    "create table public.parted (name text collate public.old) partition by range (name)",
                    "create index sorted on public.names (name)",
                    "create index usual on public.names (plain)",
                ] { try a.sql(statement) }
                #expect(try a.staleIndexes() == ["sorted"])
                let found = try findings()
                #expect(ChosenPostgres.major < 15 || found.last?.text.hasSuffix(": public.parted") == true)
                try a.sql(String(try #require(found.first?.remedy?.split(separator: ": ").last)))
                #expect(try findings() == [] && a.staleIndexes() == ["sorted"])
                try a.followRemedy()
                #expect(try a.staleIndexes() == [])
            }
        }
    }

    @Test(.requiresPostgres) func aDatabaseThatIsClosedForAWhileStillNeedsItsRebuild() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                guard try a.hasICU() else { return }
                try a.sql("create database latin template template0 encoding 'LATIN1' locale 'C'")
                func inLatin(_ statement: String) throws {
                    let session = try a.open(["dbname": "latin"])
                    try session.readNamesAsUTF8(until: .after(.seconds(30)))
                    _ = try session.command(statement, until: .after(.seconds(30)))
                }
                try inLatin(#"create table t (n text collate "en-x-icu"); create index "größe" on t (n)"#)
                _ = try a.checkCollations()
                try a.falsifyRecord(of: .order)
                let work = try #require(try a.checkCollations().remainingWork.first)
                #expect(work.cause.hasSuffix(#"in the database latin: public."größe""#))
                for option in ["is_template", "allow_connections"] {
                    try a.sql("alter database latin \(option) \(option == "is_template")")
                    _ = try a.checkCollations()
                    try a.sql("alter database latin \(option) \(option != "is_template")")
                    #expect(try a.checkCollations().remainingWork == [work])
                }
                try inLatin(String(try #require(work.remedy.split(separator: ": ").last)))
                #expect(try a.checkCollations().remainingWork == [])
            }
        }
    }

    /// The digests are stored. If they depended on the release or on the major version, an upgrade of either
    /// would ask for a rebuild of every index.
    @Test(.requiresPostgres) func theSamplesNeverChange() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                try a.sql("create database plain template template0 encoding 'UTF8' locale 'C'")
                let session = try a.open(["dbname": "plain"])
                _ = try session.command("create extension pg_trgm", until: .after(.seconds(30)))
                let digests = try [CollationUse.Aspect.order, .letterCase, .words, .trigrams].map { aspect in
                    let question = aspect.digestQuestion(of: aspect == .trigrams ? "show_trgm" : "\"C\"")
                    return try session.query(question, until: .after(.seconds(60))).value ?? ""
                }
                #expect(
                    digests == [
                        "e80adf39e791d4d5", "6605a1df799aeb57", "9598465ed232babe", "2f9a5fe3df0e8232",
                    ])
            }
        }
    }
}
