internal import Platform

/// The locales, collation versions and extensions that the source's databases have and this machine lacks.
///
/// Another collation version does not hold a clone up: while the members' operating systems are upgraded one
/// by one, some must differ.
struct CatalogNeeds {
    let instance: PostgresInstance
    let source: Connection

    private struct Database {
        let name: String
        let locales: [String]
        let icuLocale: String?
        /// That of the source's machine; nil where the order has no version.
        let version: String?
    }

    func lacks() throws -> [Lack] {
        let all = try databases()
        var lacks: [Lack] = []
        for locale in Set(all.flatMap(\.locales)).sorted() where Locales.isMissing(locale) {
            let users = Self.some(all.filter { $0.locales.contains(locale) }.map(\.name))
            lacks.append(Lack(text: "the locale \(locale) (database \(users))", isVital: true))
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
            lacks.append(Lack(text: text, isVital: false))
        }
        return lacks + (try extensions())
    }

    /// Before 15 only a collation tells its version. Those of glibc all have the library's.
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

    /// Which of them are in use would take a session in every database. `matriarch doctor` has those.
    private func extensions() throws -> [Lack] {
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
        return [Lack(text: text, isVital: false)]
    }

    private static func some(_ names: [String]) -> String {
        names.prefix(5).joined(separator: ", ") + (names.count > 5 ? " and \(names.count - 5) more" : "")
    }
}
