internal import Platform

/// Visits databases in round-robin order, within a time limit. Each call of `run` starts with the databases
/// that earlier calls did not reach, so that every database is visited eventually.
struct DatabaseRotation {
    /// The databases that have been visited in the current cycle. The set is cleared when all databases have
    /// been visited.
    private var visited: Set<String> = []

    /// Returns `names` reordered so that the databases that have not been visited in the current cycle come
    /// first.
    func inTurn(_ names: [String]) -> [String] {
        names.filter { !visited.contains($0) } + names.filter(visited.contains)
    }

    /// Calls `visit` for each database for which `isWanted` returns true, until the deadline passes.
    ///
    /// - Parameter visit: Takes a database name, and returns whether to continue with the next database.
    /// - Returns: The wanted databases that were not visited.
    @discardableResult
    mutating func run(
        _ names: [String], where isWanted: (String) -> Bool = { _ in true }, until deadline: Deadline,
        visit: (String) -> Bool
    ) -> [String] {
        var left = inTurn(names).filter(isWanted)[...]
        while !deadline.isPast, let name = left.popFirst() {
            visited.insert(name)
            guard visit(name) else { break }
        }
        visited = visited.isSuperset(of: names) ? [] : visited.intersection(names)
        return Array(left)
    }
}
