internal import Platform
internal import Supervision

/// Gathers the planner's statistics after a major upgrade, while clients are back already.
struct UpgradeStatistics {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// `vacuumdb` stops at the first table that can't be analyzed, and before PostgreSQL 19 it leaves out
    /// partitioned tables, which autovacuum never analyzes either. So a second pass does what is left.
    func gather() throws {
        let isStopped = try !runVacuumdb()
        var failures: [String] = []
        let deadline = Deadline.after(UpgradeSource.queryTimeout)
        for database in try instance.databases(try context.openSession(), until: deadline) {
            failures += try analyzeRest(of: database.name, withPlainTables: isStopped)
        }
        if let first = failures.first { context.note(first) }
        try UpgradeNotes(instance, major: instance.version.major).leaveToOperator(failures)
    }

    /// - Returns: false when a statement has failed.
    private func runVacuumdb() throws -> Bool {
        let kept = instance.version.has(.upgradeKeepsStatistics) ? ["--missing-stats-only"] : []
        let server = "--maintenance-db=\(instance.localParameters.asConnectionString)"
        // Clients keep half of the cores.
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

    /// Before PostgreSQL 18, analyzing a partitioned table also analyzes all that is below it.
    ///
    /// - Returns: a sentence for each table that can't be analyzed.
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
        for row in try UpgradeSource.rows(question, by: session) {
            let (oid, table) = (row[0], row[1])
            context.tell(.progress("the table \(table) in the database \(database) is being analyzed"))
            // The server fills the name in, because a name in SQL_ASCII need not be valid text.
            let statement =
                "do $$ begin execute 'analyze \(hasOnly ? "only " : "")' || \(oid)::regclass; "
                + "end $$"
            do { try session.stream(statement, until: context.cancellation) { _ in } } catch let error
                as PostgresError where error.state.map({ !Self.mayPass($0) }) == true
            {
                session = try open()
                // The table may have been dropped meanwhile.
                if try UpgradeSource.rows(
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

    /// A deadlock, exhausted resources and a shutdown are no faults of the table: the step is repeated.
    private static func mayPass(_ state: SQLState) -> Bool { ["40", "53", "57"].contains(state.category) }
}
