internal import Platform
internal import Supervision

/// What the running Postgres says of itself that matters to `pg_upgrade`.
struct UpgradeSource {
    static let queryTimeout = Duration.seconds(60)

    /// The role that `initdb` made. `pg_upgrade` works as no other.
    let firstRole: String
    let hasChecksums: Bool
    /// The arguments for `initdb` that give the encoding and the locale of `template0`.
    let locale: [String]
    /// What a server needs to load the schema.
    let neededSettings: [SettingLine]
    /// What the control file and the WAL record, and slots need. Standbys and slots depend on these values.
    let recordedSettings: [SettingLine]
    let archiveMode: [SettingLine]
    /// The settings of Postgres itself that a file sets, each with its file and line.
    let settings: [(name: String, place: String)]
    /// What a copy of the schema does not show.
    let objections: [Finding]
    /// The databases that use each extension.
    private(set) var extensions: [String: [String]] = [:]
    private(set) var catalogBytes: UInt64 = 0

    init(of instance: PostgresInstance) throws {
        let session = try instance.openSession(until: Deadline.after(.seconds(5)))
        func rows(_ question: String) throws -> [[String]] { try Self.rows(question, by: session) }
        firstRole = try rows("select rolname from pg_roles where oid = 10").joined().joined()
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
            where name in ('shared_preload_libraries', 'max_locks_per_transaction') or name like '%.%'
                and source = 'configuration file'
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
        settings = try rows(
            """
            select name, sourcefile || ':' || sourceline from pg_file_settings
            where name not like '%.%' order by seqno
            """
        ).map { ($0[0], $0[1]) }
        objections = try Self.objections(by: session)
        for name in try rows("select datname from pg_database where datallowconn and datconnlimit <> -2")
            .joined().sorted()
        {
            try visit(name, of: instance)
        }
    }

    private mutating func visit(_ database: String, of instance: PostgresInstance) throws {
        let session = try Session.open(
            instance.localParameters, inOneOf: [database], until: Deadline.after(.seconds(5)))
        for name in try Self.rows("select extname from pg_extension", by: session).joined() {
            extensions[name, default: []].append(database)
        }
        let size = try Self.rows(
            """
            select sum(pg_total_relation_size(oid)) from pg_class where relkind = 'r' and not relisshared
                and relnamespace = 'pg_catalog'::regnamespace and relname <> 'pg_largeobject'
            """, by: session)
        catalogBytes += size.joined().compactMap { UInt64($0) }.reduce(0, +)
    }

    private static func objections(by session: Session) throws -> [Finding] {
        func found(_ question: String, _ finding: (String) -> Finding) throws -> [Finding] {
            let names = try rows(question, by: session).joined().sorted()
            return names.isEmpty ? [] : [finding(names.joined(separator: ", "))]
        }
        let prepared = try found("select gid from pg_prepared_xacts") {
            Finding(
                .alarm, "transactions", "pg_upgrade refuses prepared transactions: \($0)",
                remedy: "commit them or roll them back")
        }
        let closed = try found(
            """
            select datname from pg_database
            where datname <> 'template0' and (not datallowconn or datconnlimit = -2)
            """
        ) {
            Finding(
                .alarm, "databases", "pg_upgrade refuses databases that allow no connections: \($0)",
                remedy: "allow connections, or drop them")
        }
        let barred = try found(
            "select rolname from pg_roles where oid = 10 and not (rolcanlogin and rolsuper)"
        ) {
            Finding(
                .alarm, "roles", "pg_upgrade must log in as the superuser that initdb made: \($0)",
                remedy: "give that role LOGIN and SUPERUSER for the upgrade")
        }
        if session.version.has(.upgradeKeepsLogicalReplication) {
            let idle = try found(
                "select slot_name from pg_replication_slots where slot_type = 'logical' and not active"
            ) {
                Finding(
                    .warning, "slots",
                    "pg_upgrade fails if a logical slot has changes left at the stop, and these have no "
                        + "consumer: \($0)",
                    remedy: "connect their consumers, or drop them")
            }
            return prepared + closed + barred + idle
        }
        let subscriptions = try found("select subname from pg_subscription") {
            Finding(
                .warning, "subscriptions",
                "pg_upgrade keeps no progress of subscriptions of a version before 17: \($0)",
                remedy: "let them catch up and stop the publishers' writes first; afterwards enable them and "
                    + "refresh their publications with copy_data = false")
        }
        let slots = try found("select slot_name from pg_replication_slots where slot_type = 'logical'") {
            Finding(
                .warning, "slots", "pg_upgrade keeps no logical slots of a version before 17: \($0)",
                remedy: "let their consumers catch up first, and create the slots again afterwards")
        }
        return prepared + closed + barred + subscriptions + slots
    }

    private static func rows(_ question: String, by session: Session) throws -> [[String]] {
        try session.query(question, until: Deadline.after(queryTimeout)).cells.map { $0.map { $0 ?? "" } }
    }
}
