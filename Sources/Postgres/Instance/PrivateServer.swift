internal import Glibc
package import Platform

/// A Postgres that runs outside the guard, for a trial, a restore or a conversion. No client reaches it, and
/// it ends with the thread that started it.
package enum PrivateServer {
    package typealias Settings = [(String, String)]

    /// Its messages are read by the agent, and none goes to the server log.
    package static let messages = [
        ("logging_collector", "off"), ("log_destination", "stderr"), ("log_min_messages", "warning"),
        ("log_error_verbosity", "default"), ("lc_messages", "C"),
    ]
    package static let noRecoveryTarget = ["", "_name", "_xid", "_time", "_lsn"].map {
        ("recovery_target" + $0, "")
    }

    /// PostgreSQL 14 empties this directory at a start, and it may be the member's.
    package static func ownStatistics(on version: PostgresVersion) -> Settings {
        version.major < 15 ? [("stats_temp_directory", "pg_stat_tmp")] : []
    }

    /// It must not speak to systemd in the agent's name.
    package static var environment: [String: String] {
        PostgresInstance.plainEnvironment.filter { $0.key != "NOTIFY_SOCKET" }
    }

    /// Starts a postmaster. After SIGQUIT it still removes its shared memory.
    package static func start(
        _ instance: PostgresInstance, _ arguments: [String], keeping bytes: Int = 1 << 16
    )
        throws(SystemError) -> ChildProcess
    {
        try ChildProcess.spawn(
            executable: instance.program("postgres"), arguments: arguments, environment: environment,
            standardOutput: .discard, standardError: .capture(limit: bytes), deathSignal: SIGQUIT)
    }

    /// Runs statements, one on a line, in single-user mode, where no password is needed.
    package static func runAlone(
        _ instance: PostgresInstance, _ statements: String, _ settings: Settings,
        until deadline: Deadline = .never
    ) throws -> (isSuccess: Bool, output: String, error: String) {
        // Without a checkpointer nobody tells a commit that it need not wait.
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
