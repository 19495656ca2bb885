internal import Platform

/// A value that the agent stores inside the data, as a setting of its own role. The value therefore reaches
/// every standby, clone and backup together with the data that it describes, and pg_upgrade keeps it.
struct RoleSetting {
    /// See `CollationRecord`.
    static let collations = RoleSetting(name: "matriarch.collations")
    /// The major version before the last upgrade, until all extensions have been updated.
    static let upgradedFrom = RoleSetting(name: "matriarch.upgraded_from")

    let name: String

    /// A standby cluster may log in as another superuser than the one that its source's agents use.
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

    /// - Parameter value: nil removes the setting.
    func write(_ value: String?, by session: Connection, until deadline: Deadline) throws(PostgresError) {
        guard !session.isBorrowed else {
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
