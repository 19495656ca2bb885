internal import Platform
internal import Supervision
internal import Synchronization

/// Keeps `ApplicationFunctions` present and hidden in all databases of a primary. It runs on a thread of its
/// own, so that no promotion waits for it. Each visit is a short session, because a session in a database
/// delays `create database` from that template and `drop database`.
struct FunctionUpkeep: Sendable {
    static let interval = Duration.seconds(10)
    /// A round begins no further visit after this time. The next round continues with the other databases.
    private static let roundTime = Duration.seconds(2)
    private static let visitTime = Duration.seconds(10)
    /// The least time between two visits of a database that is in order, or whose visit has failed.
    private static let pause = Duration.seconds(60)
    /// This is held during a visit, so that no visit hides what `exposeForUpgrade` has exposed.
    private static let visiting = Mutex(())

    private struct Visit {
        /// The database's count of written rows before the visit; nil if the visit failed or is not counted.
        var writes: String?
        var notBefore: Instant
        var failure: String?
    }

    let instance: PostgresInstance
    private var tour = DatabaseTour()
    /// The last visits, by the first column of `databasesQuery`.
    private var visits: [String: Visit] = [:]
    private var lastFailure: String?

    init(instance: PostgresInstance) { self.instance = instance }

    /// The first column changes when the server restarts, and when a database is dropped and created again.
    private static let databasesQuery = """
        select d.oid || ' ' || pg_postmaster_start_time(), d.datname,
               case when current_setting('track_counts')::boolean
               then tup_inserted + tup_updated + tup_deleted end
        from pg_database d left join pg_stat_database on datid = d.oid
        where datallowconn and datconnlimit <> -2 and not pg_is_in_recovery()
        order by datistemplate desc, d.oid
        """

    /// Visits the databases that are new, and those in which something was written since their last visit.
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
            var visit = Visit(writes: writes, notBefore: .after(Self.pause))
            do {
                // In the agent's own database the function shows that `template1` has it too.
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
        // A stop of the server, or a user who drops or closes the database, needs no warning.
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

    /// - Returns: the state that was found; nil if a major upgrade is being prepared.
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

    /// pg_upgrade would leave the hidden objects behind, and fail on a view that calls the function. They
    /// are hidden again when the upgrade has switched or was abandoned.
    static func exposeForUpgrade(_ instance: PostgresInstance) throws {
        try visiting.withLock { _ in
            var done: Set<String> = []
            // A database that is created meanwhile may be a copy of one that was still hidden.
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
