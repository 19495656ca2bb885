internal import Config
internal import Platform
internal import Supervision

/// The properties of the running, old-version Postgres that matter for `pg_upgrade`, read through SQL.
struct OldClusterProperties {
    static let queryTimeout = Duration.seconds(60)

    /// The name of the bootstrap superuser, which `initdb` created. `pg_upgrade` must connect as this role.
    let bootstrapSuperuserName: String
    let hasChecksums: Bool
    /// The `initdb` arguments that reproduce the encoding and the locale of `template0`.
    let locale: [String]
    /// The settings that a temporary server needs in order to load the schema, such as
    /// `shared_preload_libraries`.
    let neededSettings: [SettingLine]
    /// The settings that Postgres records in the control file and the WAL, and those that replication slots
    /// require. The new cluster must get the same values, because standbys and slots depend on them.
    let recordedSettings: [SettingLine]
    let archiveMode: [SettingLine]
    /// Whether Postgres really archives its WAL: `archive_mode` is not off, and there is an `archive_library`
    /// or an `archive_command` that does something.
    let archives: Bool
    /// The built-in settings that are set in a configuration file, each with its location as `file:line`. The
    /// settings of extensions are not included.
    let settings: [(name: String, place: String)]
    /// The configured values of `session_preload_libraries`, `local_preload_libraries` and `archive_library`.
    /// `list` is the value, and `place` is the file, role or database that sets it.
    let libraries: [(setting: String, list: String, place: String)]
    let subscriptions: Int
    /// The features in use that PostgreSQL 19 has removed, each with advice on how to stop using it.
    let legacies: [(use: String, remedy: String)]
    /// The upgrade problems that a trial upgrade on a copy of the schema would not reveal (see
    /// `UpgradeBlockerCheck` and `VersionIncompatibility`).
    private(set) var refusals: [DiagnosticFinding]
    /// The names of the databases that use each extension, keyed by the extension's name.
    private(set) var extensions: [String: [String]] = [:]
    /// The names of the databases that have C functions from each shared library, keyed by the library.
    private(set) var functionLibraries: [String: [String]] = [:]
    /// The total size, in bytes, of the system catalogs of all databases, without large objects and shared
    /// catalogs.
    private(set) var catalogBytes: UInt64 = 0

    private static let legaciesQuestion = """
        select 'support for the method radius, which the access rules use',
            'choose another authentication method with `matriarch access set`'
        from pg_hba_file_rules where auth_method = 'radius'
        union select 'support for standard_conforming_strings = off, which ' || sourcefile || ' sets',
            'adapt the applications, and remove the setting from that file or with `matriarch config reset`'
        from pg_file_settings where lower(name) = 'standard_conforming_strings' and setting ~* '^(of|f|n|0)'
        """

    private static let librariesQuestion = """
        select * from (
            select lower(name), setting, sourcefile || ':' || sourceline from pg_file_settings where applied
            union all
            select lower(split_part(entry, '=', 1)), substr(entry, strpos(entry, '=') + 1),
                concat_ws(' in ', 'the role ' || rolname, 'the database ' || datname)
            from pg_db_role_setting left join pg_roles r on r.oid = setrole
                left join pg_database d on d.oid = setdatabase, unnest(setconfig) entry
            where setrole <> 0 or setdatabase <> 0
        ) found (name, list, place)
        where name in ('session_preload_libraries', 'local_preload_libraries', 'archive_library')
            and list not in ('', '""')
        order by place, name
        """

    init(of instance: PostgresInstance, upgradingTo major: Int) throws {
        let session = try instance.openSession(until: .after(.seconds(5)))
        func rows(_ question: String) throws -> [[String]] { try Self.rows(question, by: session) }
        bootstrapSuperuserName = try rows("select rolname from pg_roles where oid = 10").joined().joined()
        hasChecksums = try rows("select current_setting('data_checksums')") == [["on"]]
        locale = Array(
            try rows(
                """
                select '--encoding=' || pg_encoding_to_char(encoding), '--lc-collate=' || datcollate,
                    '--lc-ctype=' || datctype from pg_database where datname = 'template0'
                """
            ).joined())
        neededSettings = try rows(
            """
            select name, setting from pg_settings
            where name in ('shared_preload_libraries', 'dynamic_library_path', 'max_locks_per_transaction')
                or name like '%.%' and source = 'configuration file'
            """
        ).map { SettingLine($0[0], $0[1]) }
        recordedSettings = try rows(
            """
            select name, setting from pg_settings
            where name in ('wal_level', 'wal_log_hints', 'max_wal_senders', 'max_replication_slots',
                'max_connections', 'max_prepared_transactions', 'track_commit_timestamp')
            """
        ).map { SettingLine($0[0], $0[1]) }
        archiveMode = try rows("show archive_mode").map { SettingLine("archive_mode", $0[0]) }
        archives = try rows(
            """
            select current_setting('archive_command'), coalesce(current_setting('archive_library', true), '')
            where current_setting('archive_mode') <> 'off'
            """
        ).contains { !ArchiveCommand.doesNothing($0[0]) || !$0[1].isEmpty }
        settings = try rows(
            """
            select name, sourcefile || ':' || sourceline from pg_file_settings
            where name not like '%.%' order by seqno
            """
        ).map { ($0[0], $0[1]) }
        libraries = try rows(Self.librariesQuestion).map { ($0[0], $0[1], $0[2]) }
        legacies = try rows(Self.legaciesQuestion).map { ($0[0], $0[1]) }
        subscriptions = try rows("select subname from pg_subscription").count
        refusals =
            try UpgradeBlockerCheck(session: session).all()
            + VersionIncompatibility.findings(of: .server, to: major, by: session)
        for name in try rows("select datname from pg_database where datallowconn and datconnlimit <> -2")
            .joined().sorted()
        {
            try visit(name, of: instance, upgradingTo: major)
        }
    }

    private mutating func visit(_ database: String, of instance: PostgresInstance, upgradingTo major: Int)
        throws
    {
        let session = try Connection.open(
            instance.localParameters, inOneOf: [database], until: .after(.seconds(5)))
        try session.readNamesAsUTF8(until: .after(Self.queryTimeout))
        for name in try Self.rows("select extname from pg_extension", by: session).joined() {
            extensions[name, default: []].append(database)
        }
        refusals += try VersionIncompatibility.findings(of: .database, to: major, by: session)
        for library in try Self.rows(LibraryCheck.functionLibrariesQuery, by: session).joined() {
            functionLibraries[library, default: []].append(database)
        }
        let size = try Self.rows(
            """
            select sum(pg_total_relation_size(oid)) from pg_class where relkind = 'r' and not relisshared
                and relnamespace = 'pg_catalog'::regnamespace and relname <> 'pg_largeobject'
            """, by: session)
        catalogBytes += size.joined().compactMap { UInt64($0) }.reduce(0, +)
    }

    static func rows(_ question: String, by session: Connection) throws -> [[String]] {
        try session.query(question, until: .after(queryTimeout)).cells.map { $0.map { $0 ?? "" } }
    }
}
