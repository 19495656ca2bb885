internal import Platform
internal import Supervision

/// Gathers planner statistics after a major upgrade. It runs while the primary is already serving clients
/// again.
struct UpgradeStatistics {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Runs `vacuumdb` on all databases, and then analyzes the remaining tables one by one. The second pass
    /// is needed because `vacuumdb` stops at the first table that can't be analyzed. Before PostgreSQL 19,
    /// `vacuumdb` also skips partitioned tables, which autovacuum never analyzes either.
    func gather() throws {
        let isStopped = try !runVacuumdb()
        var failures: [String] = []
        let deadline = Deadline.after(OldClusterProperties.queryTimeout)
        for database in try instance.databases(try context.openSession(), until: deadline) {
            failures += try analyzeRest(of: database.name, withPlainTables: isStopped)
        }
        if let first = failures.first { context.note(first) }
        try UpgradeNotes(instance, major: instance.version.major).leaveToOperator(failures)
    }

    /// Runs `vacuumdb --analyze-in-stages` on all databases.
    ///
    /// - Returns: False if `vacuumdb` stopped early because a SQL statement failed. Any other failure is
    ///   thrown.
    private func runVacuumdb() throws -> Bool {
        let kept = instance.version.has(.upgradeKeepsStatistics) ? ["--missing-stats-only"] : []
        let server = "--maintenance-db=\(instance.localParameters.asConnectionString)"
        // Use only half of the CPU cores, and leave the rest to the clients.
        let pace = ["--jobs=\(ScratchCluster.jobs / 2)", "--echo"]
        var statements = 0
        let (isSuccess, said) = try instance.attempt(
            "vacuumdb", ["--all", "--analyze-in-stages", "--no-password", server] + kept + pace,
            within: nil, context.cancellation
        ) { [tell = context.tell] output in
            statements += output.count { $0 == UInt8(ascii: ";") }
            tell(.progress("vacuumdb has run \(statements) statements to collect planner statistics"))
        }
        guard isSuccess || said.contains("ERROR: ") else {
            throw PostgresError.refused("vacuumdb", instance.cause(ofFailed: "vacuumdb", saying: said))
        }
        return isSuccess
    }

    /// Analyzes the partitioned tables of one database and, if `withPlainTables` is true, also its ordinary
    /// tables and materialized views. Before PostgreSQL 18, analyzing a partitioned table also analyzes all
    /// its partitions, so only top-level partitioned tables are selected there.
    ///
    /// - Returns: An error message for each table that can't be analyzed.
    private func analyzeRest(of database: String, withPlainTables: Bool) throws -> [String] {
        func open() throws -> Connection {
            let deadline = Deadline.after(.seconds(15))
            let session = try Connection.open(instance.localParameters, inOneOf: [database], until: deadline)
            try session.readNamesAsUTF8(until: deadline)
            return session
        }
        var session = try open()
        let hasOnly = session.version.has(.analyzeOnly)
        let question = """
            select oid, oid::regclass from pg_class
            where relpersistence <> 't' and (relkind = 'p' and (\(hasOnly) or not relispartition)
                                             or \(withPlainTables) and relkind in ('r', 'm'))
            order by relkind = 'p', 1
            """
        var failures: [String] = []
        for row in try OldClusterProperties.rows(question, by: session) {
            let (oid, table) = (row[0], row[1])
            context.tell(.progress("the table \(table) in the database \(database) is being analyzed"))
            // The table is passed by its OID, and the server looks up the name. In a SQL_ASCII database the
            // name may not be valid UTF-8, and so could not be sent back unchanged.
            let statement =
                "do $$ begin execute 'analyze \(hasOnly ? "only " : "")' || \(oid)::regclass; "
                + "end $$"
            do { try session.stream(statement, until: context.cancellation) { _ in } } catch let error
                as PostgresError where error.state.map({ !Self.isTemporaryError($0) }) == true
            {
                session = try open()
                // A failure is not reported if the table was dropped after the list of tables was read.
                if try OldClusterProperties.rows(
                    "select 1 from pg_class where "
                        + "oid = \(oid)", by: session
                ).isEmpty {
                    continue
                }
                failures.append(
                    "The table \(table) in the database \(database) has no statistics, because ANALYZE "
                        + "fails: "
                        + error.message)
            }
        }
        return failures
    }

    /// Returns whether an error is temporary: a deadlock, a lack of resources or a shutdown. Such an error is
    /// not caused by the table, so it is thrown, and the whole step is retried later.
    private static func isTemporaryError(_ state: SQLState) -> Bool {
        ["40", "53", "57"].contains(state.category)
    }
}
