internal import Supervision

/// Describes one incompatibility between PostgreSQL major versions about which pg_upgrade gives no warning.
/// It includes the query that finds the affected objects before the upgrade
/// (docs/internals/postgres-versions.md).
struct VersionIncompatibility {
    /// Where the query for the affected objects must be run.
    enum Scope {
        /// The query is run once, in any database.
        case server
        /// The query is run once in each database.
        case database
    }

    let scope: Scope
    /// A function that returns whether the incompatibility affects an upgrade from the major version `old` to
    /// the major version `new`.
    let applies: @Sendable (_ old: Int, _ new: Int) -> Bool
    var severity = DiagnosticFinding.Severity.warning
    let subject: String
    /// The message of the finding. The names of the affected objects are appended to it.
    let text: String
    let remedy: String
    /// The SQL query that returns the names of the affected objects.
    let question: String

    private static let mostNames = 20

    static func findings(of scope: Scope, to major: Int, by session: Connection) throws -> [DiagnosticFinding]
    {
        try all.filter { $0.scope == scope && $0.applies(session.version.major, major) }.compactMap {
            change in
            let names = try OldClusterProperties.rows(change.question, by: session).joined().sorted()
            if names.isEmpty { return nil }
            let place = scope == .database ? " (database \(session.database))" : ""
            let more = names.count > mostNames ? " and \(names.count - mostNames) more" : ""
            let list = names.prefix(mostNames).joined(separator: ", ") + more
            return DiagnosticFinding(
                change.severity, change.subject, "\(change.text)\(place): \(list)", remedy: change.remedy)
        }
    }

    private static func since(_ major: Int) -> @Sendable (Int, Int) -> Bool { { $0 < major && major <= $1 } }

    private static let all = [
        citus, foreignStatistics, subscriptionOwners, archivers, roleCreators, searchPaths, textSearch,
        trigrams, lineBreaks,
    ]

    private static let citus = VersionIncompatibility(
        scope: .database, applies: { _, _ in true }, severity: .alarm, subject: "extensions",
        text:
            "Citus would lose its metadata. Citus needs extra steps on all its nodes before and after "
            + "pg_upgrade, and Matriarch does not run those steps",
        remedy: "first take the cluster out of Matriarch's control with `matriarch release`. Then "
            + "upgrade it as the Citus manual describes, and adopt it again",
        question: "select extname from pg_extension where extname = 'citus'")

    private static let foreignStatistics = VersionIncompatibility(
        scope: .database, applies: { $1 < 18 }, subject: "statistics",
        text: "these foreign tables lose their statistics, and nothing gathers them again automatically",
        remedy: "run ANALYZE on these foreign tables after the upgrade",
        question: """
            select oid::regclass from pg_class
            where relkind = 'f' and exists (select from pg_statistic where starelid = pg_class.oid)
            """)

    private static let subscriptionOwners = VersionIncompatibility(
        scope: .server, applies: since(15), subject: "subscriptions",
        text:
            "from PostgreSQL 15 on, these subscriptions run with the privileges of an owner who is not a "
            + "superuser",
        remedy: "grant the owner the privileges on the subscribed tables, including SELECT",
        question: "select subname from pg_subscription join pg_roles r on r.oid = subowner where not rolsuper"
    )

    private static let archivers = VersionIncompatibility(
        scope: .server, applies: since(16), severity: .alarm, subject: "archive",
        text:
            "from PostgreSQL 16 on, nothing is archived while archive_command is set together with "
            + "archive_library. Both are set here, and the value of archive_library is",
        remedy: "remove archive_command before the upgrade; the current version ignores it, because "
            + "archive_library is set",
        question: """
            select current_setting('archive_library', true)
            where current_setting('archive_mode') <> 'off' and current_setting('archive_command') <> ''
                  and current_setting('archive_library', true) <> ''
            """)

    private static let roleCreators = VersionIncompatibility(
        scope: .server, applies: since(16), subject: "roles",
        text: "from PostgreSQL 16 on, CREATEROLE no longer lets these roles change the existing roles",
        remedy:
            "after the upgrade, run GRANT … WITH ADMIN OPTION for each role that these roles must manage",
        question: "select rolname from pg_roles where rolcreaterole and not rolsuper")

    private static let searchPaths = VersionIncompatibility(
        scope: .database, applies: since(17), subject: "functions",
        text:
            "from PostgreSQL 17 on, ANALYZE, REINDEX and REFRESH can fail on an index or "
            + "materialized view that calls a function. This happens if the function names a "
            + "table or another object without its schema. Check these functions",
        remedy:
            "schema-qualify the names that these functions use, or set the function's search path "
            + "with ALTER FUNCTION … SET "
            + "search_path",
        question: """
            select distinct p.oid::regprocedure
            from pg_depend d join pg_proc p on d.refclassid = 'pg_proc'::regclass and p.oid = d.refobjid
                 join pg_language l on l.oid = p.prolang
                 left join pg_rewrite r on d.classid = 'pg_rewrite'::regclass and r.oid = d.objid
                 join pg_class c on c.oid = coalesce(r.ev_class, d.objid) and c.relkind in ('i', 'I', 'm')
            where d.classid in ('pg_class'::regclass, 'pg_rewrite'::regclass) and p.oid >= 16384
                  and l.lanname not in ('c', 'internal') and p.prosqlbody is null
                  and not exists (select from unnest(p.proconfig) s where starts_with(s, 'search_path='))
            """)

    private static let hasOtherProvider = """
        (select to_jsonb(d) ->> 'datlocprovider' <> 'c' from pg_database d where datname = current_database())
        """

    private static let textSearch = VersionIncompatibility(
        scope: .database, applies: since(18), subject: "text search",
        text: "from PostgreSQL 18 on, full-text search uses the database's collation provider instead "
            + "of libc, so searches may miss rows in these relations",
        remedy:
            "after the upgrade, compute stored tsvector values again, and rebuild the indexes that "
            + "`matriarch status` lists",
        question: """
            select distinct attrelid::regclass from pg_attribute join pg_class c on c.oid = attrelid
                 left join pg_index on indexrelid = attrelid
            where \(hasOtherProvider) and attrelid >= 16384
                  and (relkind in ('r', 'm') and atttypid = 'tsvector'::regtype or exists (
                      select from pg_opclass o
                      where o.oid = any(indclass::oid[]) and opcintype = 'tsvector'::regtype))
            """)

    private static let trigrams = VersionIncompatibility(
        scope: .database, applies: { since(18)($0, $1) || since(19)($0, $1) }, subject: "text search",
        text:
            "the new version may split text into different trigrams, so searches may miss rows in these "
            + "indexes",
        remedy: "after the upgrade, rebuild the indexes that `matriarch status` lists",
        question: """
            select indexrelid::regclass from pg_index where \(hasOtherProvider) and exists (
                select from pg_opclass o where o.oid = any(indclass::oid[]) and opcname ~ '_trgm_ops$')
            """)

    /// The check for tablespace names that contain a line break. pg_upgrade rejects these names itself, but
    /// the trial upgrade (`UpgradeRehearsal`) would not reveal that, because its copy of the schema has no
    /// tablespaces.
    private static let lineBreaks = VersionIncompatibility(
        scope: .server, applies: since(19), severity: .alarm, subject: "tablespaces",
        text: "pg_upgrade refuses tablespaces with a line break in their names",
        remedy: "rename these tablespaces with ALTER TABLESPACE",
        question: #"select to_json(spcname) from pg_tablespace where spcname ~ '[\r\n]'"#)
}
