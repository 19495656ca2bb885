import Lab

/// How long one thing took, run by run; told as the median, with all runs in brackets.
struct Series: CustomStringConvertible {
    private var runs: [Duration]

    init(_ runs: [Duration] = []) { self.runs = runs }

    mutating func add(_ run: Duration) { runs.append(run) }

    var median: Duration { runs.sorted()[runs.count / 2] }

    func ratio(to other: Series, places: Int = 1) -> String {
        (median.seconds / other.median.seconds).rounded(toPlaces: places)
    }

    var description: String { "\(median.forPeople) [\(runs.map(\.forPeople).joined(separator: ", "))]" }
}
