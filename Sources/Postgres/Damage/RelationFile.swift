internal import Platform

/// A file with pages of a table or an index, by its path in the data directory.
package struct RelationFile: Hashable {
    let path: String
    /// The name of its directory: the database's OID, or `global`.
    let database: String
    let node: UInt32
    /// Which of the relation's files this is.
    let segment: UInt32

    /// Returns nil for other files, such as those of temporary tables.
    init?(_ path: String) {
        let parts = path.split(separator: "/")
        guard parts.count >= 2, let name = parts.last?.split(separator: "."), (1...2).contains(name.count)
        else { return nil }
        let digits = name[0].prefix { $0 != "_" }
        guard let node = UInt32(digits), let segment = name.count == 2 ? UInt32(name[1]) : 0,
            ["", "_fsm", "_vm", "_init"].contains(name[0][digits.endIndex...])
        else { return nil }
        (self.path, self.node, self.segment, database) = (path, node, segment, String(parts[parts.count - 2]))
    }

    /// `5/16384.1`. It is the same wherever a member or a program has the tablespace.
    var key: String { path.split(separator: "/").suffix(2).joined(separator: "/") }

    /// The key of the file that a warning of Postgres or pgBackRest names, in whichever language.
    package static func key(namedIn message: String) -> String? {
        let pattern = #/(?:global|(?:base|PG_\d+_\d+)/\d+)/\d+(?:_fsm|_vm|_init)?(?:\.\d+)?/#
        return message.matches(of: pattern).last.flatMap { RelationFile(String($0.0))?.key }
    }

    /// The directories with relation files, relative to the data directory.
    static func directories(of instance: PostgresInstance) throws -> [String] {
        let version = try DataDirectory.version(instance)
        let spaces = try PostgresFiles.names(in: instance.data("pg_tblspc"), as: "pg_tblspc").flatMap { oid in
            try Tablespace.contents(instance.data("pg_tblspc/" + oid), version: version).map {
                "pg_tblspc/\(oid)/\($0)"
            }
        }
        let databases = try (["base"] + spaces).flatMap { space in
            try PostgresFiles.names(in: instance.data(space), as: "base").map { "\(space)/\($0)" }
        }
        return ["global"] + databases
    }

    /// The name of its relation, or for a TOAST table that of its owner; nil when no relation has this file.
    ///
    /// - Parameter session: in the file's database.
    func relation(_ session: Connection, until deadline: Deadline) throws(PostgresError) -> String? {
        // 1663 and 1664 are the OIDs of pg_default and pg_global.
        let parts = path.split(separator: "/")
        let tablespace = parts[0] == "base" ? "1663" : parts[0] == "global" ? "1664" : String(parts[1])
        let question = """
            select coalesce((select oid from pg_class where reltoastrelid = relation), relation)::regclass
            from pg_filenode_relation($1, $2) relation
            """
        return try session.query(question, [tablespace, String(node)], until: deadline).value
    }
}
