/// The Postgres settings for the sessions of the agent and of the tools that it runs. They are passed in
/// libpq's `options` parameter (docs/internals/postgres.md: The agent's sessions).
///
/// Connection options override all values that are set for the server, a database or a role. A user's
/// settings therefore can't break the agent's statements.
package enum SessionOptions {
    private static let catalogPath = "search_path=pg_catalog"

    /// The options that any role may set, and that every supported major version knows.
    static let ofEveryMajor = text([
        "role=none", catalogPath, "local_preload_libraries=",
        // The server's timeouts are turned off, because the agent enforces its own deadlines.
        "statement_timeout=0", "lock_timeout=0", "idle_session_timeout=0",
        "idle_in_transaction_session_timeout=0",
        // These settings fix the behaviour of transactions.
        #"default_transaction_isolation=read\ committed"#, "default_transaction_read_only=off",
        "default_transaction_deferrable=off", "exit_on_error=off",
        // These settings fix how the server parses statements.
        "standard_conforming_strings=on", "array_nulls=on", "transform_null_equals=off",
        // These settings fix the format of results. `SQL_ASCII` turns off encoding conversion, so that a name
        // is returned as the same bytes in every database.
        "client_encoding=SQL_ASCII", "client_min_messages=warning", "DateStyle=ISO", "IntervalStyle=postgres",
        "TimeZone=UTC", "extra_float_digits=1", "bytea_output=hex", "quote_all_identifiers=off",
        // JIT is off because compiling pg_rewind's query for the list of files takes 400 ms, whereas running
        // that query takes 8 ms.
        "jit=off", "max_parallel_workers_per_gather=0", "temp_tablespaces=", "post_auth_delay=0",
    ])

    /// Returns the options for the replication role, which is not a superuser. The settings that need
    /// superuser rights are stored for that role in the database instead (see `ofReplicationRole`).
    static func unprivileged(on version: PostgresVersion) -> String {
        ofEveryMajor + text(version.has(.transactionTimeout) ? ["transaction_timeout=0"] : [])
    }

    /// Returns the options for the agent's own role, which is a superuser. With these options, users'
    /// triggers do not fire, and commits do not wait for a standby.
    package static func superuser(on version: PostgresVersion) -> String {
        let own = [
            "synchronous_commit=local", "session_replication_role=replica", "temp_file_limit=-1",
            "track_activities=on", "lc_messages=C",
            // This check stops a statement after the agent has given up and disconnected. The statement would
            // otherwise keep running, or keep its place in the queue for a lock.
            "client_connection_check_interval=5000",
        ]
        return unprivileged(on: version)
            + text(own + (version.has(.loginTriggers) ? ["event_triggers=off"] : []))
    }

    /// The settings that turn off statement logging and audit logging. The probes use them, because they
    /// repeat the same statements forever and change no data.
    static let unlogged = [
        "pgaudit.log=none", "log_statement=none", "log_min_duration_statement=-1", "log_duration=off",
    ]

    /// Returns the options for `pg_upgrade`. They are chosen for the old major version, because both the old
    /// and the new server must know them. Commits are asynchronous, because the upgraded data is flushed once
    /// at the end.
    static func ofUpgrade(from version: PostgresVersion) -> String {
        superuser(on: version) + text(["synchronous_commit=off"])
    }

    /// Returns the options for loading a dump. They leave out `search_path`, which a dump sets by itself. The
    /// reason is that the installation script of `postgis_topology` resets `search_path` to the session's
    /// initial value, and must then still find PostGIS.
    static func ofDumpLoader(on version: PostgresVersion) -> String {
        superuser(on: version).replacing(text([catalogPath]), with: "")
    }

    /// Returns the settings that the primary stores for the replication role, because only a superuser may
    /// set them.
    ///
    /// `session_preload_libraries` is meant to be empty, but `pg_dump` can't dump an empty list. It is
    /// therefore set to `plpgsql`, which every installation has.
    static func ofReplicationRole(on version: PostgresVersion) -> [(name: String, value: String)] {
        [("session_preload_libraries", "plpgsql"), ("temp_file_limit", "-1")]
            + (version.has(.loginTriggers) ? [("event_triggers", "off")] : [])
    }

    /// Returns the option for one setting, and escapes any spaces and backslashes in the value.
    static func setting(_ name: String, to value: String) -> String {
        text(["\(name)=" + value.escaped("\\ ")])
    }

    /// Formats settings of the form `name=value` as `-c` options. If two options set the same name, Postgres
    /// uses the later one.
    package static func text(_ settings: [String]) -> String { settings.map { " -c " + $0 }.joined() }
}
