internal import Supervision

/// Finds the things on the primary that would make `pg_upgrade` fail or that it would not preserve, such as
/// prepared transactions and replication slots. A trial upgrade on a copy of the schema can't reveal these
/// problems.
struct UpgradeBlockerCheck {
    /// A superuser session on the primary.
    let session: Connection

    func all() throws -> [DiagnosticFinding] { try refusals() + losses() + logicalReplication() }

    private func refusals() throws -> [DiagnosticFinding] {
        let prepared = try found(
            "select gid from pg_prepared_xacts",
            .alarm, "transactions", "pg_upgrade refuses prepared transactions",
            remedy:
                "let the transaction manager finish these prepared transactions. Commit or roll them "
                + "back by hand only if you know what the other participants did")
        let closed = try found(
            """
            select datname from pg_database
            where datname <> 'template0' and (not datallowconn or datconnlimit = -2)
            """,
            .alarm, "databases", "pg_upgrade refuses databases that allow no connections",
            remedy:
                "run ALTER DATABASE … ALLOW_CONNECTIONS true; if PostgreSQL calls a database invalid, "
                + "finish its interrupted DROP DATABASE")
        let barred = try found(
            "select rolname from pg_roles where oid = 10 and not (rolcanlogin and rolsuper)",
            .alarm, "roles", "pg_upgrade must log in as the superuser that initdb created",
            remedy: "give that role LOGIN and SUPERUSER for the upgrade")
        return prepared + closed + barred
    }

    private func losses() throws -> [DiagnosticFinding] {
        // pg_dumpall omits settings that were made with ALTER ROLE ALL. Only their names are reported,
        // because their values may be secrets.
        let defaults = try found(
            """
            select split_part(entry, '=', 1) from pg_db_role_setting, unnest(setconfig) entry
            where setrole = 0 and setdatabase = 0
            """,
            .warning, "settings", "pg_upgrade loses the settings made with ALTER ROLE ALL",
            remedy: "set these parameters with `matriarch config set` first")
        let slots = try found(
            """
            select slot_name from pg_replication_slots
            where slot_type = 'physical' and not temporary and not starts_with(slot_name, 'matriarch_')
            """,
            .warning, "slots", "pg_upgrade does not preserve physical replication slots",
            remedy: "create these slots again after the upgrade; their consumers then need a new base backup")
        return defaults + slots
    }

    private func logicalReplication() throws -> [DiagnosticFinding] {
        if session.version.has(.upgradeKeepsLogicalReplication) {
            return try found(
                "select slot_name from pg_replication_slots where slot_type = 'logical' and not active",
                .warning, "slots",
                "pg_upgrade fails if a logical slot has unconsumed changes when Postgres stops. These "
                    + "slots have no connected consumer",
                remedy: "connect the consumers of these slots; drop a slot only if its consumer is gone for "
                    + "good")
        }
        let subscriptions = try found(
            "select subname from pg_subscription",
            .warning, "subscriptions",
            "pg_upgrade does not preserve the progress of subscriptions when upgrading from a version "
                + "before 17",
            remedy:
                "before the upgrade, stop writes on the publishers, and let the subscriptions catch up. "
                + "After the upgrade, enable the subscriptions and refresh their publications with "
                + "copy_data = false. Only then resume the writes")
        let slots = try found(
            "select slot_name from pg_replication_slots where slot_type = 'logical'",
            .warning, "slots",
            "pg_upgrade does not preserve logical slots when upgrading from a version before 17",
            remedy:
                "before the upgrade, stop the applications' writes, and let the consumers catch up. "
                + "After the upgrade, create the slots again. Only then resume the writes, or the "
                + "consumers will miss changes")
        return subscriptions + slots
    }

    /// Runs the query `question`, and returns one finding that consists of `text` followed by the names that
    /// the query returned. It returns no finding if the query returns no rows.
    private func found(
        _ question: String, _ severity: DiagnosticFinding.Severity, _ subject: String, _ text: String,
        remedy: String
    ) throws -> [DiagnosticFinding] {
        let names = try OldClusterProperties.rows(question, by: session).joined().sorted()
        if names.isEmpty { return [] }
        return [
            DiagnosticFinding(severity, subject, "\(text): \(names.joined(separator: ", "))", remedy: remedy)
        ]
    }
}
