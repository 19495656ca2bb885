internal import Platform

/// The indexes and partitioned tables that may give wrong results because a collation has changed, or differs
/// between members. This type formats their names for messages to the operator.
struct AffectedRelations {
    private static let mostNames = 10
    private static let mostDatabases = 3

    /// The affected relations of each database, sorted by database name. No relation is listed twice.
    private let all: [(database: String, relations: [CollationCatalog.Relation])]

    /// Returns nil when no database has an affected relation.
    init?(_ byDatabase: [String: [CollationCatalog.Relation]]) {
        all = byDatabase.filter { !$0.value.isEmpty }.sorted { $0.key < $1.key }.map { database, relations in
            var seen: Set<String> = []
            return (database, relations.filter { seen.insert($0.name).inserted })
        }
        if all.isEmpty { return nil }
    }

    /// A short text that lists the first few relations of the first few databases, and says how many were
    /// left out.
    var summary: String {
        let lists = all.prefix(Self.mostDatabases).map { database, relations in
            let more = relations.count - Self.mostNames
            let names = relations.prefix(Self.mostNames).map(\.name).joined(separator: ", ")
            return "in the database \(database): \(names)" + (more > 0 ? " and \(more) more" : "")
        }
        let more = all.count - Self.mostDatabases
        return lists.joined(separator: "; ") + (more > 0 ? "; and in \(more) more databases" : "")
    }

    /// The complete list, with one line of the form `database: relation` for each relation.
    var list: String {
        all.flatMap { database, relations in relations.map { "\(database): \($0.name)\n" } }.joined()
    }

    /// Instructions for the operator, with the `REINDEX` statements for the first affected database. The
    /// indexes of exclusion constraints come last, because only their rebuild blocks the table.
    var rebuildInstructions: String {
        let (database, indexes) = all[0]
        let (plain, exclusions) = (indexes.filter { !$0.isExclusion }, indexes.filter(\.isExclusion))
        let concurrent =
            plain.count > Self.mostNames
            ? ["reindex database concurrently \(database.asSQLIdentifier)"]
            : plain.map { "reindex index concurrently \($0.name)" }
        let blocking = exclusions.prefix(Self.mostNames).map { "reindex index \($0.name)" }
        let caution =
            blocking.isEmpty
            ? ""
            : ". The index of an exclusion constraint can't be rebuilt concurrently, so its reindex "
                + "blocks its table. The statements"
        return "on the primary, in the database \(database), run one statement at a time\(caution): "
            + (concurrent + blocking).joined(separator: "; ")
    }
}
