internal import Platform
internal import Supervision
internal import Synchronization

/// Makes sure that every database on the primary has the function `matriarch.wait_for_lsn`, and that the
/// function is *hidden*, which means that `pg_dump` leaves it out (see `ApplicationFunctions`).
///
/// The work runs on its own thread, so that it never delays a promotion. Each *visit* to a database uses a
/// short session, because an open session blocks `drop database`, and blocks `create database` with that
/// database as the template.
struct FunctionMaintenance: Sendable {
    static let interval = Duration.seconds(10)
    /// The time limit of one call of `round`. After this time no further visit begins, and the next call
    /// continues with the remaining databases.
    private static let roundTime = Duration.seconds(2)
    private static let visitTime = Duration.seconds(10)
    /// The minimum time between two visits to the same database. It also applies after a failed visit, but
    /// not while the database is empty or a major upgrade is being prepared.
    private static let pause = Duration.seconds(60)
    /// The lock that is held during each visit, so that a visit can't hide a function that `exposeForUpgrade`
    /// has just exposed.
    private static let visiting = Mutex(())

    /// The outcome of the last visit to one database.
    private struct DatabaseCheckResult {
        /// The number of rows that had been written in the database before the visit. It is nil if the visit
        /// failed or was skipped, or if `track_counts` is off.
        var writes: String?
        var notBefore: Instant
        var failure: String?
    }

    let instance: PostgresInstance
    private var tour = DatabaseRotation()
    /// The last visit to each database, keyed by the first column of `databasesQuery`.
    private var visits: [String: DatabaseCheckResult] = [:]
    private var lastFailure: String?

    init(instance: PostgresInstance) { self.instance = instance }

    /// The query that returns a key, the name and the number of written rows for each database on a primary.
    /// The key changes when the server restarts, and when a database is dropped and created again, so that
    /// the database is then visited again.
    private static let databasesQuery = """
        select d.oid || ' ' || pg_postmaster_start_time(), d.datname,
               case when current_setting('track_counts')::boolean
               then tup_inserted + tup_updated + tup_deleted end
        from pg_database d left join pg_stat_database on datid = d.oid
        where datallowconn and datconnlimit <> -2 and not pg_is_in_recovery()
        order by datistemplate desc, d.oid
        """

    /// Visits the databases that are new, and the databases in which rows have been written since their last
    /// visit.
    mutating func round() {
        do {
            try visitDueDatabases()
            lastFailure = nil
        } catch {
            if lastFailure != "\(error)" {
                Log.info(
                    "the agent could not check that each database has the function matriarch.wait_for_lsn",
                    [("error", "\(error)")])
            }
            lastFailure = "\(error)"
        }
    }

    private mutating func visitDueDatabases() throws {
        let (rows, agentDatabase) = try Self.databases(of: instance)
        let byKey = Dictionary(rows.map { ($0[0] ?? "", (name: $0[1] ?? "", writes: $0[2])) }) { $1 }
        visits = visits.filter { byKey[$0.key] != nil }
        let due = byKey.filter { key, database in
            guard let last = visits[key] else { return true }
            return last.notBefore.isPast && (last.writes == nil || last.writes != database.writes)
        }
        var tour = tour
        tour.run(rows.map { $0[0] ?? "" }, where: { due[$0] != nil }, until: .after(Self.roundTime)) { key in
            guard let (name, writes) = due[key] else { return true }
            var visit = DatabaseCheckResult(writes: writes, notBefore: .after(Self.pause))
            do {
                // The function is not created here in the agent's own database. Its presence in that database
                // tells the agent that `template1` has the function too.
                let state = try reconcile(name, mayCreate: name != agentDatabase)
                if state == nil { visit.writes = nil }
                if state == nil || state == .empty { visit.notBefore = .zero }
            } catch {
                (visit.writes, visit.failure) = (nil, "\(error)")
                if visit.failure != visits[key]?.failure { Self.report(error, in: name) }
            }
            visits[key] = visit
            return true
        }
        self.tour = tour
    }

    private static func report(_ error: any Error, in database: String) {
        // The failure is logged without a warning if the server has stopped, or if a user has dropped the
        // database or disallowed connections to it.
        let isGone = (error as? PostgresError).map {
            [.lost, .unreachable].contains($0.kind) || $0.state?.isClosedDatabase == true
                || $0.state?.code.hasPrefix("57P") == true
        }
        (isGone == true ? Log.info : Log.warning)(
            "the agent could not check or update its function matriarch.wait_for_lsn in the database "
                + "\(database). The function may be missing there, or may be included in dumps, which can "
                + "cause errors when they are restored",
            [("error", "\(error)")])
    }

    /// Creates, hides or exposes the function in one database, as its current state requires.
    ///
    /// - Returns: The state before any change, or nil if nothing was done because a major upgrade is being
    ///   prepared.
    private func reconcile(_ database: String, mayCreate: Bool) throws -> ApplicationFunctions.State? {
        try Self.visiting.withLock { _ in
            let step = try UpgradeFiles(instance: instance).record()?.stage.step
            if step == .begun || step == .prepared { return nil }
            let functions = try Self.functions(in: database, of: instance)
            let state = try functions.state()
            switch state {
            case .missing: if mayCreate { try functions.create() }
            case .visible: try functions.hide()
            case .wronglyHidden: try functions.expose()
            case .empty, .hidden, .foreign: break
            }
            return state
        }
    }

    /// Makes the function and its schema visible to dumps in all databases, before a major upgrade.
    /// `pg_upgrade` would not copy hidden objects, and would then fail on any view that calls the function.
    /// Later visits hide the objects again, after the upgrade has switched to the new version or has been
    /// abandoned.
    static func exposeForUpgrade(_ instance: PostgresInstance) throws {
        try visiting.withLock { _ in
            var done: Set<String> = []
            // The databases are listed again until no new one appears. A database that was created in the
            // meantime may be a copy of a template in which the function was still hidden.
            while case let left = try databases(of: instance).rows.filter({ !done.contains($0[0] ?? "") }),
                !left.isEmpty
            {
                for row in left {
                    try functions(in: row[1] ?? "", of: instance).expose()
                    done.insert(row[0] ?? "")
                }
            }
        }
    }

    private static func databases(of instance: PostgresInstance) throws(PostgresError)
        -> (rows: [[String?]], agentDatabase: String)
    {
        let session = try instance.openSession(SessionOptions.unlogged, until: .after(visitTime))
        return (try session.query(databasesQuery, until: .after(visitTime)).cells, session.database)
    }

    private static func functions(in database: String, of instance: PostgresInstance) throws(PostgresError)
        -> ApplicationFunctions
    {
        var parameters = instance.localParameters
        parameters["options"]? += SessionOptions.text(SessionOptions.unlogged + ["lock_timeout=2s"])
        let deadline = Deadline.after(visitTime)
        return ApplicationFunctions(
            session: try Connection.open(parameters, inOneOf: [database], until: deadline), deadline: deadline
        )
    }
}
