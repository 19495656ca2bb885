internal import Glibc
package import Platform

/// Runs a temporary Postgres server for a configuration test, a restore or a data conversion. Unlike the
/// member's real server, it is not a child of the guard process. No client can reach the server, and it exits
/// when the thread that started it exits.
package enum TemporaryPostgresServer {
    package typealias Settings = [(String, String)]

    /// Logging settings that send messages to standard error in English, where the agent parses them. Nothing
    /// is written to the member's server log.
    package static let messages = [
        ("logging_collector", "off"), ("log_destination", "stderr"), ("log_min_messages", "warning"),
        ("log_error_verbosity", "default"), ("lc_messages", "C"),
    ]
    package static let noRecoveryTarget = ["", "_name", "_xid", "_time", "_lsn"].map {
        ("recovery_target" + $0, "")
    }

    /// Returns the setting that gives a temporary server its own `stats_temp_directory` on PostgreSQL 14.
    /// That version empties the directory at startup, and the configured directory may be in use by the
    /// member's real server.
    package static func ownStatistics(on version: PostgresVersion) -> Settings {
        version.major < 15 ? [("stats_temp_directory", "pg_stat_tmp")] : []
    }

    /// The environment for a temporary server. `NOTIFY_SOCKET` is removed, so that the server cannot send
    /// systemd notifications on behalf of the agent's service.
    package static var environment: [String: String] {
        PostgresInstance.plainEnvironment.filter { $0.key != "NOTIFY_SOCKET" }
    }

    /// Starts a postmaster, and captures up to `bytes` of its standard error. If the calling thread exits,
    /// the postmaster gets SIGQUIT, which unlike SIGKILL still lets it remove its shared memory.
    package static func start(
        _ instance: PostgresInstance, _ arguments: [String], keeping bytes: Int = 1 << 16
    )
        throws(SystemError) -> ChildProcess
    {
        try ChildProcess.spawn(
            executable: instance.program("postgres"), arguments: arguments, environment: environment,
            standardOutput: .discard, standardError: .capture(limit: bytes), deathSignal: SIGQUIT)
    }

    /// Runs `statements`, one per line, in Postgres's single-user mode, which needs no password.
    package static func runInSingleUserMode(
        _ instance: PostgresInstance, _ statements: String, _ settings: Settings,
        until deadline: Deadline = .never
    ) throws -> (isSuccess: Bool, output: String, error: String) {
        // Synchronous replication is turned off. Single-user mode has no checkpointer, which is the process
        // that would tell a commit that it need not wait for standbys.
        let common = [
            ("synchronous_commit", "local"), ("synchronous_standby_names", ""), ("search_path", "pg_catalog"),
            ("default_transaction_read_only", "off"),
        ]
        let child = try ChildProcess.spawn(
            executable: "/bin/sh",
            arguments: ["-c", "exec \"$0\" \"$@\" <<END\n$STATEMENTS\nEND", instance.program("postgres")]
                + ["--single", "-D", instance.dataDirectory]
                + ManagedSettings.asArguments(messages + common + settings) + ["template1"],
            environment: environment.merging(["STATEMENTS": statements]) { $1 },
            standardOutput: .capture(limit: 1 << 20), standardError: .capture(limit: 1 << 16),
            deathSignal: SIGKILL)
        let exit = try child.finish(until: deadline)
        return (exit?.isSuccess == true, child.captured(.output), child.captured(.error))
    }
}
