internal import Platform

/// Finds the locales, collation versions and extensions that the source server of a clone has and this
/// machine lacks.
///
/// A different collation version is reported but does not block the clone. While the members' operating
/// systems are upgraded one by one, some members must have different versions.
struct CatalogPrerequisiteCheck {
    let instance: PostgresInstance
    let source: Connection

    /// The locale settings of one database on the source server.
    private struct Database {
        let name: String
        let locales: [String]
        let icuLocale: String?
        /// The version of the database's default collation on the source's machine. It is nil if the
        /// collation has no version, as with the locale `C`.
        let version: String?
    }

    func lacks() throws -> [MissingPrerequisite] {
        let all = try databases()
        var lacks: [MissingPrerequisite] = []
        for locale in Set(all.flatMap(\.locales)).sorted() where Locales.isMissing(locale) {
            let users = Self.some(all.filter { $0.locales.contains(locale) }.map(\.name))
            lacks.append(MissingPrerequisite(text: "the locale \(locale) (database \(users))", isVital: true))
        }
        for (locale, group) in Dictionary(grouping: all.filter { $0.version != nil }, by: \.icuLocale)
            .sorted(by: { $0.key ?? "" < $1.key ?? "" })
        {
            let here = locale.map { Locales.icuVersion(of: $0, in: instance) } ?? Locales.libcVersion
            guard let theirs = group[0].version, let here, here != theirs else { continue }
            let text =
                "the source server's collation version \(theirs) of \(locale == nil ? "glibc" : "ICU") "
                + "(database \(Self.some(group.map(\.name)))). This machine has version \(here). "
                + "Indexes on text may miss "
                + "rows on this member: reindex if this member becomes primary"
            lacks.append(MissingPrerequisite(text: text, isVital: false))
        }
        return lacks + (try extensions())
    }

    /// Queries the source for the locales and the collation version of each database.
    ///
    /// Before Postgres 15, only a collation object reports a version, and a database does not. Every glibc
    /// collation has the version of the glibc library, so the query takes the version of any one of them.
    private func databases() throws -> [Database] {
        let version =
            source.version.has(.databaseCollationVersions)
            ? "case when datlocprovider <> 'b' then pg_database_collation_actual_version(oid) end"
            : """
            case when datcollate !~* '^(c|posix)([.]|$)' then (
                select pg_collation_actual_version(oid) from pg_collation
                where collprovider = 'c' and collcollate !~* '^(c|posix)([.]|$)' limit 1) end
            """
        let question = """
            select datname, datcollate, datctype,
                   case when fields ->> 'datlocprovider' = 'i'
                        then coalesce(fields ->> 'daticulocale', fields ->> 'datlocale') end,
                   \(version)
            from pg_database d, to_jsonb(d) fields where datallowconn and datconnlimit <> -2 order by datname
            """
        return try source.query(question, until: .after(.seconds(15))).cells.map { row in
            Database(
                name: row[0] ?? "", locales: [row[1], row[2]].compactMap { $0 }, icuLocale: row[3],
                version: row[4])
        }
    }

    /// Reports the extensions that are available on the source but not installed on this machine. Finding out
    /// which of them are in use would need a session in every database, so that check is left to `matriarch
    /// doctor`.
    private func extensions() throws -> [MissingPrerequisite] {
        guard let answer = try? instance.run("pg_config", ["--sharedir"], timeout: .seconds(20)),
            let here = try? Files.list(answer.prefix { !$0.isNewline } + "/extension")
        else { return [] }
        let question = "select name from pg_available_extensions() order by name"
        let missing = try source.query(question, until: .after(.seconds(15))).firstColumn.filter {
            !here.contains($0 + ".control")
        }
        guard !missing.isEmpty else { return [] }
        let text =
            "the extensions \(Self.some(missing)) (matriarch doctor shows whether a database uses them)"
        return [MissingPrerequisite(text: text, isVital: false)]
    }

    private static func some(_ names: [String]) -> String {
        names.prefix(5).joined(separator: ", ") + (names.count > 5 ? " and \(names.count - 5) more" : "")
    }
}
