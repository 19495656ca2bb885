internal import Platform

/// Visits databases one at a time for as long as there is time. The next tour resumes where this one ends.
struct DatabaseTour {
    /// The databases that were visited since all had their turn.
    private var visited: Set<String> = []

    /// The names, with those first whose turn is still to come.
    func inTurn(_ names: [String]) -> [String] {
        names.filter { !visited.contains($0) } + names.filter(visited.contains)
    }

    /// - Parameter visit: returns whether the tour goes on.
    /// - Returns: the wanted databases that were not reached.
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
