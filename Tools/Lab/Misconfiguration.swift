/// Something that people do inside Postgres, and that the cluster must bear for good.
///
/// None of it touches the database of the cluster's own clients, which must not be `postgres`.
public struct Misconfiguration: Sendable, CustomStringConvertible {
    public let description: String
    /// The first major version that has it.
    public var since = 14
    /// Made in the database `postgres`, where there still is one.
    var inPostgres: [String] = []
    /// Made in the clients' database.
    var atPrimary: [String] = []
    /// Made at each standby, which then reloads.
    var atStandbys: [String] = []
    /// Takes back the part that keeps clients out of `postgres`, for which the members are rightly not ready.
    public var remedy: String?

    public static let all = settings + triggers + objects

    private static let settings = [
        Misconfiguration(
            description: "a default role",
            atPrimary: ["create role app_owner", "alter database postgres set role = app_owner"]),
        Misconfiguration(
            description: "timeouts",
            atPrimary: ["statement_timeout", "lock_timeout", "idle_session_timeout"].flatMap { name in
                ["repluser", "matriarch_admin"].map { "alter role \($0) set \(name) = '1ms'" }
            }),
        Misconfiguration(
            description: "a timeout of transactions", since: 17,
            atPrimary: ["repluser", "matriarch_admin"].map {
                "alter role \($0) set transaction_timeout = '1ms'"
            }),
        Misconfiguration(
            description: "odd defaults",
            atPrimary: [
                "client_encoding = 'SJIS'", "datestyle = 'German'", "array_nulls = off",
                "temp_file_limit = 0",
                "default_transaction_read_only = on",
                "exit_on_error = on",
                "synchronous_commit = off", "session_preload_libraries = 'not_installed'",
            ].map { "alter database postgres set \($0)" } + [
                // From 19 on it can't be turned off.
                """
                do $$ begin alter database postgres set standard_conforming_strings = off;
                exception when feature_not_supported then null; end $$
                """
            ],
            remedy: """
                do $$ begin alter database postgres reset session_preload_libraries;
                exception when invalid_catalog_name then null; end $$
                """),
        Misconfiguration(
            description: "no ALTER SYSTEM", since: 17,
            atStandbys: [
                "alter system set synchronous_commit = off",
                // ALTER SYSTEM itself can't set it.
                "copy (select 'allow_alter_system = off') to program 'cat >> postgresql.auto.conf'",
            ]),
    ]

    private static let triggers = [
        Misconfiguration(
            description: "a login trigger that writes", since: 17, inPostgres: audit("public.audit")),
        Misconfiguration(
            description: "a login trigger that needs a search_path", since: 17, inPostgres: audit("audit")),
        Misconfiguration(
            description: "a trigger against DDL",
            inPostgres: [
                "revoke execute on function pg_read_binary_file(text) from repluser",
                "create function ban() returns event_trigger language plpgsql as $$ begin raise 'no'; end $$",
                "create event trigger no_ddl on ddl_command_start execute function ban()",
            ]),
    ]

    private static func audit(_ table: String) -> [String] {
        [
            "create table if not exists public.audit (who name)",
            """
            create or replace function audit() returns event_trigger language plpgsql
            as $$ begin insert into \(table) values (session_user); end $$
            """, "create event trigger audit on login execute function audit()",
        ]
    }

    private static let objects = [
        Misconfiguration(
            description: "roles that are locked out",
            atPrimary: ["alter role repluser connection limit 0", "alter role matriarch_admin nologin"]),
        Misconfiguration(
            description: "slots of the users",
            atPrimary: [
                "select pg_create_physical_replication_slot('own_' || n) from generate_series(1, 17) n"
            ]),
        Misconfiguration(
            description: "a database with no connections",
            atPrimary: ["alter database postgres connection limit 0"]),
        Misconfiguration(
            description: "a dropped database", atPrimary: ["drop database postgres with (force)"]),
    ]

    /// - Throws: the first statement that Postgres refuses, as it does what was done before.
    public func commit(in cluster: Cluster, primary: ClusterNode) throws {
        let limit = Duration.seconds(30)
        func run(_ statements: [String], at endpoint: Endpoint) throws {
            if statements.isEmpty { return }
            let session = try Session(endpoint, within: limit)
            for statement in statements { try session.run(statement, within: limit) }
        }
        try run(inPostgres, at: primary.database.to("postgres"))
        try run(atPrimary, at: primary.database)
        for node in cluster.others(than: primary) where !atStandbys.isEmpty {
            try run(atStandbys + ["select pg_reload_conf()"], at: node.database)
        }
    }
}
