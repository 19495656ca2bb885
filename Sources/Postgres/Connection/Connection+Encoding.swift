internal import Platform

/// Switches the client encoding of a session that reads names for display.
extension Connection {
    /// Sets the client encoding to UTF-8, so that the names of tables and indexes can be shown and pasted
    /// whatever the database's encoding is. The encoding is left unchanged in `SQL_ASCII` and `MULE_INTERNAL`
    /// databases.
    ///
    /// After this call, the session must not select the names of databases or roles. Those names are shared
    /// by all databases and have no defined encoding, so they can't be converted reliably.
    func readNamesAsUTF8(until deadline: Deadline) throws(PostgresError) {
        let statement = """
            select set_config('client_encoding', 'UTF8', false)
            where getdatabaseencoding() not in ('SQL_ASCII', 'MULE_INTERNAL')
            """
        _ = try query(statement, until: deadline)
    }
}
