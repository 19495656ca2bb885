import Platform
import TestSupport
import Testing

@testable import HTTP
@testable import Postgres

/// Checks the relations, columns, functions and settings that the sources use against a running server of the
/// version under test.
@Suite(.serialized) struct CatalogNameTests {
    /// These names are missing in some versions, and the code uses them only in the listed ones.
    private static let versions: [String: ClosedRange<Int>] = [
        "datcollversion": 15...99, "pg_database_collation_actual_version": 15...99, "pg_stat_io": 16...99,
        "pg_stat_checkpointer": 17...99,
    ]
    /// The agent creates these objects itself, or the names are not SQL.
    private static let ownNames: Set = ["pg_temp", "file", "pg_wal", "characters"]

    private static func mayBeMissing(_ name: String) -> Bool {
        ownNames.contains(name) || versions[name]?.contains(ChosenPostgres.major) == false
    }

    @Test(.requiresPostgres) func everyQueryInTheSourcesCanBePrepared() async {
        await #expect(processExitsWith: .success) {
            let literals = try SourceLiteral.readAll()
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let session = try a.open()
                var prepared = 0
                for query in SourceQuery.all(in: literals) {
                    guard let error = Self.failure(preparing: query.text, session) else {
                        prepared += 1
                        continue
                    }
                    let names = error.message.split { !$0.isLetter && $0 != "_" }.map(String.init)
                    let isMissing = error.message.contains("does not exist")
                    let isExpected = isMissing ? names.contains(where: Self.mayBeMissing) : query.hasGaps
                    #expect(isExpected, "\(query.file): \(error)")
                }
                #expect(prepared > 200, "the scan of the sources misses queries")
            }
        }
    }

    /// These queries are put together at run time, so the scan of the sources sees only their parts.
    @Test(.requiresPostgres) func theQueriesOfMetricsAndDoctorCanBePrepared() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let session = try a.open()
                let questions = HealthQuery.all + HealthQuery.ofEachDatabase + HealthQuery.unlogged
                let queries =
                    questions.filter { session.version.has($0.needs) }.map(\.statement)
                    + StatisticsViewMetrics.all.map { $0.question(major: session.version.major) }
                for query in queries { #expect(Self.failure(preparing: query, session) == nil) }
            }
        }
    }

    /// This also covers parts of queries, and statements that can't be prepared.
    @Test(.requiresPostgres) func everySystemRelationAndFunctionInTheSourcesExists() async {
        await #expect(processExitsWith: .success) {
            let literals = try SourceLiteral.readAll().filter { $0.text.contains("pg_") }
            onRealPostgres {
                let known = try Self.names(
                    "select relname from pg_class union select proname from pg_proc")
                let use = #/\b(?:from\s+|join\s+|pg_catalog\.)(pg_\w+)(?![\w.])|\b(pg_\w+)\(/#
                for literal in literals {
                    for match in literal.text.matches(of: use.wordBoundaryKind(.simple)) {
                        let name = String(match.1 ?? match.2 ?? "")
                        #expect(known.contains(name) || Self.mayBeMissing(name), "\(literal.file): \(name)")
                    }
                }
            }
        }
    }

    @Test(.requiresPostgres) func everySettingInTheSourcesExistsInTheListedVersions() async {
        await #expect(processExitsWith: .success) {
            let path = "Tests/PostgresTests/Snapshots/settings-by-version.txt"
            let lines = try SourceTree.read(SourceTree.root + "/" + path).split(separator: "\n")
            let words = Set(try SourceLiteral.readAll().flatMap(\.words).map { $0.lowercased() })
                .subtracting(lines.filter { $0.hasSuffix(" ?") }.map { String($0.dropLast(2)) })
            let listed = lines.filter { !$0.hasPrefix("#") }.map { $0.split(separator: " ") }.filter {
                let bounds = $0.dropFirst().joined().split(separator: "-", omittingEmptySubsequences: false)
                let (first, last) = (Int(String(bounds[0])), Int(String(bounds[bounds.count - 1])))
                return ((first ?? 0)...(last ?? .max)).contains(ChosenPostgres.major)
            }.map { String($0[0]) }
            onRealPostgres {
                let known = try Self.names("select lower(name) from pg_settings")
                let missing = words.intersection(listed).subtracting(known).sorted()
                #expect(missing == [], "this version lacks settings that the sources use")
                let unlisted = words.intersection(known).subtracting(listed).sorted()
                #expect(unlisted == [], "add these settings to \(path)")
            }
        }
    }

    private static func names(_ query: String) throws -> Set<String> {
        let a = try Instance("a")
        try a.found()
        let rows = try withExtendedLifetime(a) { try a.open().query(query, until: .after(.seconds(30))) }
        return Set(rows.cells.compactMap { $0[0] })
    }

    private static func failure(preparing query: String, _ session: Connection) -> PostgresError? {
        do {
            _ = try session.query("prepare checked as " + query, until: .after(.seconds(30)))
            _ = try session.query("deallocate checked", until: .after(.seconds(30)))
            return nil
        } catch { return error }
    }
}

/// A query from the sources, with the string constants that it interpolates filled in.
private struct SourceQuery {
    let file: String
    var text = ""
    /// An interpolated value is only known at run time, and `null` stands in for it. The query may then be
    /// invalid, but the names in it must still exist.
    var hasGaps = false

    static func all(in literals: [SourceLiteral]) -> [SourceQuery] {
        let constants = literals.filter { $0.before.hasSuffix("=") }
        return literals.filter {
            let text = $0.text.drop(while: \.isWhitespace)
            return text.hasPrefix("select ") || text.hasPrefix("with ") && text.contains(" as (")
        }.map { literal in
            var query = SourceQuery(file: literal.file)
            let text = query.fill(literal, from: constants, depth: 0)
            query.text = text
            return query
        }
    }

    private mutating func fill(_ literal: SourceLiteral, from constants: [SourceLiteral], depth: Int)
        -> String
    {
        literal.text { expression in
            let path = expression.split(separator: ".")
            let file = path.count == 2 && path[0] != "Self" ? path[0] + ".swift" : literal.file
            let found = constants.filter { $0.file == file && $0.before.hasSuffix("let\(path.last ?? "")=") }
            if found.count == 1, depth < 4 { return fill(found[0], from: constants, depth: depth + 1) }
            hasGaps = true
            return "null"
        }
    }
}
