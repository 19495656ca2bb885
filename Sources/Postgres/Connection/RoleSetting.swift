internal import Platform

/// A value that the agent stores inside Postgres, as a setting of its own role (`ALTER ROLE … SET`). The
/// value therefore reaches every standby, clone and backup together with the data that it describes, and
/// `pg_upgrade` preserves it.
struct RoleSetting {
    /// The setting that holds the `CollationRecord` as JSON. That record describes the collations with which
    /// the indexes were built.
    static let collations = RoleSetting(name: "matriarch.collations")
    /// The setting that holds the major version from which the cluster was last upgraded. It is removed when
    /// all extensions have been updated.
    static let upgradedFrom = RoleSetting(name: "matriarch.upgraded_from")

    let name: String

    /// The query that reads the value. It prefers the current role's setting, but accepts the setting of any
    /// superuser. A standby cluster needs this, because its agents may log in under another role than the
    /// agents of the cluster that it replicates from.
    var question: String {
        """
        select substr(entry, strpos(entry, '=') + 1)
        from pg_db_role_setting join pg_authid on pg_authid.oid = setrole, unnest(setconfig) entry
        where rolsuper and setdatabase = 0 and starts_with(entry, '\(name)=')
        order by rolname <> current_user, rolname limit 1
        """
    }

    func read(by session: Connection, until deadline: Deadline) throws(PostgresError) -> String? {
        try session.query(question, until: deadline).value
    }

    /// Stores `value` as a setting of the session's role, or removes the setting if `value` is nil.
    func write(_ value: String?, by session: Connection, until deadline: Deadline) throws(PostgresError) {
        guard !session.isInForeignDatabase else {
            throw .refused(
                "storing \(name)",
                "the agent can't connect to its usual database (\(AgentDatabase.usual) or "
                    + "\(AgentDatabase.spare))")
        }
        let change = value == nil ? "reset \(name)" : "set \(name) = %L"
        let statement = try session.query(
            "select format('alter role current_user \(change)', $1::text)", [value], until: deadline)
        _ = try session.command(statement.value ?? "", until: deadline)
    }
}
