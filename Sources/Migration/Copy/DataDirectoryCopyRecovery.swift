internal import Platform
internal import Postgres

/// Runs Postgres in single-user mode on a copy of a member's data directory. This replays all WAL in the
/// copy, ends recovery, and disables the copy's logical subscriptions.
struct DataDirectoryCopyRecovery {
    let copy: PostgresInstance
    let doing: String

    /// The SQL that disables all subscriptions, and lists the subscriptions and prepared transactions for the
    /// operator. It also clears each subscription's slot name, so that dropping the subscription later does
    /// not drop the slot that the original cluster still uses.
    private static let statements = """
        update pg_catalog.pg_subscription set subenabled = false, subslotname = null
        select string_agg(format('%I', subname), ', ') as subscriptions from pg_catalog.pg_subscription
        select string_agg(format('%L', gid), ', ') as prepared from pg_catalog.pg_prepared_xacts
        """

    /// Recovers the copy and shuts it down cleanly.
    ///
    /// - Returns: Messages for the operator about disabled subscriptions and pending prepared transactions.
    func run() throws -> [String] {
        let control = try ControlData.read(copy)
        _ = try WALDirectory(copy.dataDirectory).sanitize(for: control, limit: nil)
        // A copy of a standby needs archive recovery, because crash recovery would not follow its WAL onto a
        // newer timeline.
        if control.wasRecovering { try Files.replaceDurably(copy.data("recovery.signal"), []) }
        let (isSuccess, output, error) = try TemporaryPostgresServer.runInSingleUserMode(
            copy, Self.statements, settings(control))
        guard isSuccess, try ControlData.read(copy).state == .shutDown else {
            let said = copy.cause(ofFailed: "postgres", saying: error)
            throw PostgresError.refused(
                doing,
                "Postgres can't recover the copy: \(said). The data and the WAL must be copied at "
                    + "the same instant")
        }
        return Self.notes(from: output)
    }

    private func settings(_ control: ControlData) -> TemporaryPostgresServer.Settings {
        let prepared = control.required["max_prepared_transactions"] ?? 0
        return TemporaryPostgresServer.noRecoveryTarget + [
            ("data_directory", copy.dataDirectory), ("recovery_target_timeline", "latest"),
            // Archive recovery requires a `restore_command`. When that command fails, as `false` always does,
            // Postgres reads the WAL from pg_wal.
            ("restore_command", "false"), ("recovery_min_apply_delay", "0"), ("archive_mode", "off"),
            ("hot_standby", "off"), ("max_prepared_transactions", String(prepared)), ("fsync", "on"),
            ("session_preload_libraries", ""), ("statement_timeout", "0"), ("exit_on_error", "on"),
            ("log_line_prefix", ""), ("log_checkpoints", "off"),
        ]
    }

    private static func notes(from output: String) -> [String] {
        output.matches(of: #/(subscriptions|prepared) = "(.*)"\t/#).map { match in
            match.1 == "prepared"
                ? "these prepared transactions wait for COMMIT PREPARED or ROLLBACK PREPARED: \(match.2)"
                : "these logical subscriptions were disabled and detached from their slots, because "
                    + "the original cluster still uses those slots: \(match.2)"
        }
    }
}
