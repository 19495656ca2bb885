internal import Platform

/// A file that holds pages of a table or an index. The file is identified by its path relative to the data
/// directory.
package struct RelationFile: Hashable {
    let path: String
    /// The name of the directory that contains the file. It is the database's OID, or `global` for the shared
    /// catalogs.
    let database: String
    /// The relation's file number (`relfilenode`).
    let node: UInt32
    /// The segment number, which is the suffix after the dot in the file name. It is 0 for a relation's first
    /// file.
    let segment: UInt32

    /// Parses a path. Returns nil if the path is not that of a permanent relation's file, for example if the
    /// file belongs to a temporary table.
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

    /// The last two components of the path, such as `5/16384.1`. They identify the file on every member and
    /// in every program's messages, wherever the tablespace is located.
    var key: String { path.split(separator: "/").suffix(2).joined(separator: "/") }

    /// Returns the `key` of the relation file that is mentioned in a warning of Postgres or pgBackRest, or
    /// nil if none is mentioned. Only the path is matched, so the warning may be in any language.
    package static func key(namedIn message: String) -> String? {
        let pattern = #/(?:global|(?:base|PG_\d+_\d+)/\d+)/\d+(?:_fsm|_vm|_init)?(?:\.\d+)?/#
        return message.matches(of: pattern).last.flatMap { RelationFile(String($0.0))?.key }
    }

    /// Returns all directories that contain relation files, as paths relative to the data directory.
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

    /// Returns the name of the relation that this file belongs to, or nil if there is no such relation. For a
    /// TOAST table, returns the name of the table that owns it.
    ///
    /// - Parameter session: A session in the database that the file belongs to.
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
