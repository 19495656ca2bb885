internal import Platform

extension Connection {
    /// Has the server convert the names of tables and indexes, so that they can be shown and pasted whatever
    /// the database's encoding is. The names of databases and roles belong to no encoding, and such a session
    /// must not select them.
    func readNamesAsUTF8(until deadline: Deadline) throws(PostgresError) {
        let statement = """
            select set_config('client_encoding', 'UTF8', false)
            where getdatabaseencoding() not in ('SQL_ASCII', 'MULE_INTERNAL')
            """
        _ = try query(statement, until: deadline)
    }
}
