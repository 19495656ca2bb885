internal import Supervision

/// What `pg_upgrade` refuses or loses, and a copy of the schema does not show.
struct UpgradeRefusals {
    /// A session on the primary.
    let session: Session

    func all() throws -> [Finding] { try refusals() + losses() + logicalReplication() }

    private func refusals() throws -> [Finding] {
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
        return prepared + closed + barred
    }

    private func losses() throws -> [Finding] {
        // pg_dumpall leaves these out. Their values may be secrets.
        let defaults = try found(
            """
            select split_part(entry, '=', 1) from pg_db_role_setting, unnest(setconfig) entry
            where setrole = 0 and setdatabase = 0
            """
        ) {
            Finding(
                .warning, "settings", "pg_upgrade loses what ALTER ROLE ALL sets: \($0)",
                remedy: "set that with `matriarch config set` first")
        }
        let slots = try found(
            """
            select slot_name from pg_replication_slots
            where slot_type = 'physical' and not temporary and not starts_with(slot_name, 'matriarch_')
            """
        ) {
            Finding(
                .warning, "slots", "pg_upgrade keeps no physical slots: \($0)",
                remedy: "create them again afterwards; their consumers then need a new base backup")
        }
        return defaults + slots
    }

    private func logicalReplication() throws -> [Finding] {
        if session.version.has(.upgradeKeepsLogicalReplication) {
            return try found(
                "select slot_name from pg_replication_slots where slot_type = 'logical' and not active"
            ) {
                Finding(
                    .warning, "slots",
                    "pg_upgrade fails if a logical slot has changes left at the stop, and these have no "
                        + "consumer: \($0)",
                    remedy: "connect their consumers, or drop them")
            }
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
        return subscriptions + slots
    }

    /// One finding with all names that the query returns; none without a name.
    private func found(_ question: String, _ finding: (String) -> Finding) throws -> [Finding] {
        let names = try UpgradeSource.rows(question, by: session).joined().sorted()
        return names.isEmpty ? [] : [finding(names.joined(separator: ", "))]
    }
}
