internal import Platform

/// The indexes and partitioned tables that a difference of collations affects, as messages name them.
struct AffectedRelations {
    private static let mostNames = 10
    private static let mostDatabases = 3

    /// Sorted by database. Each relation stands once.
    private let all: [(database: String, relations: [CollationCatalog.Relation])]

    /// Nil when no relation is affected.
    init?(_ byDatabase: [String: [CollationCatalog.Relation]]) {
        all = byDatabase.filter { !$0.value.isEmpty }.sorted { $0.key < $1.key }.map { database, relations in
            var seen: Set<String> = []
            return (database, relations.filter { seen.insert($0.name).inserted })
        }
        if all.isEmpty { return nil }
    }

    /// The first names, and how many more there are.
    var summary: String {
        let lists = all.prefix(Self.mostDatabases).map { database, relations in
            let more = relations.count - Self.mostNames
            let names = relations.prefix(Self.mostNames).map(\.name).joined(separator: ", ")
            return "in the database \(database): \(names)" + (more > 0 ? " and \(more) more" : "")
        }
        let more = all.count - Self.mostDatabases
        return lists.joined(separator: "; ") + (more > 0 ? "; and in \(more) more databases" : "")
    }

    /// A line for each relation.
    var list: String {
        all.flatMap { database, relations in relations.map { "\(database): \($0.name)\n" } }.joined()
    }

    /// How to rebuild the indexes of the first database. Only the last statements can block their tables.
    var rebuilding: String {
        let (database, indexes) = all[0]
        let (plain, exclusions) = (indexes.filter { !$0.isExclusion }, indexes.filter(\.isExclusion))
        let concurrent =
            plain.count > Self.mostNames
            ? ["reindex database concurrently \"\(database.replacing(scalar: "\"", with: "\"\""))\""]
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
