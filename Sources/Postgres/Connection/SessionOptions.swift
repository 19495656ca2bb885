/// The settings that the agent's sessions and tools connect with, as libpq's `options`
/// (docs/internals/postgres.md: The agent's sessions).
///
/// Options of a connection go before all that is set for the server, a database or a role.
package enum SessionOptions {
    private static let catalogPath = "search_path=pg_catalog"

    /// What any role may set, on any major version.
    static let ofEveryMajor = text([
        "role=none", catalogPath, "local_preload_libraries=",
        // Timeouts are the agent's own business.
        "statement_timeout=0", "lock_timeout=0", "idle_session_timeout=0",
        "idle_in_transaction_session_timeout=0",
        // Transactions.
        #"default_transaction_isolation=read\ committed"#, "default_transaction_read_only=off",
        "default_transaction_deferrable=off", "exit_on_error=off",
        // How statements are read.
        "standard_conforming_strings=on", "array_nulls=on", "transform_null_equals=off",
        // How answers are written. Names are the same bytes in every database: nothing may convert them.
        "client_encoding=SQL_ASCII", "client_min_messages=warning", "DateStyle=ISO", "IntervalStyle=postgres",
        "TimeZone=UTC", "extra_float_digits=1", "bytea_output=hex", "quote_all_identifiers=off",
        // Compiling pg_rewind's query for files takes 400 ms, running it 8.
        "jit=off", "max_parallel_workers_per_gather=0", "temp_tablespaces=", "post_auth_delay=0",
    ])

    /// The options for the replication role. What only a superuser may set is set for that role in the
    /// database.
    static func unprivileged(on version: PostgresVersion) -> String {
        ofEveryMajor + text(version.has(.transactionTimeout) ? ["transaction_timeout=0"] : [])
    }

    /// The options for the agent's own role. No trigger fires, and commits wait for no standby.
    package static func superuser(on version: PostgresVersion) -> String {
        let own = [
            "synchronous_commit=local", "session_replication_role=replica", "temp_file_limit=-1",
            "track_activities=on", "lc_messages=C",
            // A statement that the agent has given up must not go on, or keep its place in a lock's queue.
            "client_connection_check_interval=5000",
        ]
        return unprivileged(on: version)
            + text(own + (version.has(.loginTriggers) ? ["event_triggers=off"] : []))
    }

    /// For probes, which repeat their statements for ever and change no data.
    static let unlogged = [
        "pgaudit.log=none", "log_statement=none", "log_min_duration_statement=-1", "log_duration=off",
    ]

    /// The options for pg_upgrade, which both versions must know. Its result is flushed once, at the end.
    static func ofUpgrade(from version: PostgresVersion) -> String {
        superuser(on: version) + text(["synchronous_commit=off"])
    }

    /// The options for loading a dump, which sets `search_path` by itself. The script of `postgis_topology`
    /// returns to the path that its session began with, and must find PostGIS there.
    static func ofDumpLoader(on version: PostgresVersion) -> String {
        superuser(on: version).replacing(text([catalogPath]), with: "")
    }

    /// What the replication role can't ask for by itself. The library is one that every installation has:
    /// pg_dump can't write an empty list.
    static func ofReplicationRole(on version: PostgresVersion) -> [(name: String, value: String)] {
        [("session_preload_libraries", "plpgsql"), ("temp_file_limit", "-1")]
            + (version.has(.loginTriggers) ? [("event_triggers", "off")] : [])
    }

    /// The option for a value that may hold spaces and backslashes.
    static func setting(_ name: String, to value: String) -> String {
        text(["\(name)=" + value.escaped("\\ ")])
    }

    /// Of two options that set the same name, the later one wins.
    package static func text(_ settings: [String]) -> String { settings.map { " -c " + $0 }.joined() }
}
