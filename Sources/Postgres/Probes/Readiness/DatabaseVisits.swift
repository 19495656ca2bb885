internal import Platform

/// What a readiness check has found in each database, where a visit costs a session.
///
/// A round visits a few databases in turn, and as many as it has time for of those without a good result.
struct DatabaseVisits<Finding: Sendable> {
    private static var databasesEachRound: Int { 2 }
    /// With many databases, each has its turn within so many rounds.
    private static var longestTurn: Int { 100 }

    /// The last result for each database that has one.
    private(set) var results: [String: Finding] = [:]
    /// Why a visit of the last round failed; nil when none did.
    private(set) var failure: (database: String, error: PostgresError)?
    private var turns = DatabaseTour()

    /// Makes all databases due for a visit.
    mutating func forget() { results = [:] }

    /// - Parameters:
    ///   - isGood: whether the result can wait for the database's next turn.
    ///   - visit: takes the database's name and its last result.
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
                // A database that is being dropped, or whose catalog is locked, is visited in a later round.
                // A bad result still holds until then.
                if results[database].map(isGood) == true { results[database] = nil }
                failure = (database, error)
            }
            return true
        }
    }
}
