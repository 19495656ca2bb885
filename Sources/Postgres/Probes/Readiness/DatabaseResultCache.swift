internal import Platform

/// Caches the per-database results of a readiness check, and decides which databases to check next. Not every
/// database is checked each time, because each *visit* to a database needs a new session.
///
/// Each call of `run` visits a few databases in round-robin order. As far as time allows, it also visits all
/// databases that have no result or a bad result.
struct DatabaseResultCache<Finding: Sendable> {
    private static var databasesEachRound: Int { 2 }
    /// The approximate number of calls of `run` in which every database is visited once. With many databases,
    /// each call visits more than `databasesEachRound` to achieve this.
    private static var longestTurn: Int { 100 }

    /// The latest result of each database that has been visited, keyed by database name.
    private(set) var results: [String: Finding] = [:]
    /// The database and the error of a visit that failed in the last call of `run`; nil if no visit failed.
    private(set) var failure: (database: String, error: PostgresError)?
    private var turns = DatabaseRotation()

    /// Discards all results, so that all databases are visited again.
    mutating func forget() { results = [:] }

    /// Visits the databases that are due, until the deadline passes.
    ///
    /// - Parameters:
    ///   - isGood: Whether a result shows no problem. A database with a good result is not visited again
    ///     until its regular turn.
    ///   - visit: Checks one database and returns the result. It receives the database's name and its
    ///     previous result, if any.
    mutating func run(
        _ databases: [String], until deadline: Deadline = .after(.seconds(1)), isGood: (Finding) -> Bool,
        visit: (String, Finding?) throws(PostgresError) -> Finding
    ) {
        let present = Set(databases)
        (results, failure) = (results.filter { present.contains($0.key) }, nil)
        var tour = turns
        defer { turns = tour }
        let open = databases.filter { results[$0].map(isGood) != true }
        let count = max(Self.databasesEachRound, databases.count / Self.longestTurn)
        let wanted = Set(tour.inTurn(databases).prefix(count) + open)
        tour.run(databases, where: wanted.contains, until: deadline) { database in
            do throws(PostgresError) { results[database] = try visit(database, results[database]) } catch {
                // The database may be locked or in the middle of being dropped, so it is visited again in a
                // later call. A good result is discarded to make that visit due. A bad result stays in force
                // until then.
                if results[database].map(isGood) == true { results[database] = nil }
                failure = (database, error)
            }
            return true
        }
    }
}
