internal import FoundationEssentials
internal import Lab

/// The times of a run to which a restore must succeed, by what the operator has done and was told.
struct Restorable {
    /// In microseconds of the history.
    private(set) var spans: [Range<Int>] = []
    private var since: Int?

    /// A backup's end is known to the second.
    private static let rounding = 2_000_000

    var isOpen: Bool { since != nil }

    /// A backup has ended, or a rollback has brought back a version that has one.
    mutating func begin(at now: Int) { since = since ?? now + Self.rounding }

    /// The version changes, or the run ends.
    mutating func end(at now: Int) {
        if let since, since < now { spans.append(since..<now) }
        since = nil
    }
}

extension Operator {
    private static let moments = 5

    /// Restores to moments of the whole run, from spans in turn, and compares with what clients were told.
    func judgeRestores() throws {
        restorable.end(at: history.now)
        let spans = restorable.spans.shuffled(using: &scene.random)
        if spans.isEmpty { return }
        for turn in 0..<Self.moments {
            let moment = Int.random(in: spans[turn % spans.count], using: &scene.random)
            let node = draw(cluster.nodes)
            let copy = try RestoredPostgres(beside: node)
            let words = copy.words(to: "--to-time", history.clockTime(at: moment))
            if let refusal = node.answer(to: words, within: .seconds(1800)).refusal {
                complaints.append("NOT RESTORED: \(words.joined(separator: " ")): \(refusal)")
            } else {
                let clientOperations = Rollback.survivors(
                    of: history.clientOperations, after: rollbacks.filter { $0.ended < moment })
                let session = try Session(copy.endpoint, within: .seconds(30))
                complaints += try InsertLoad().judge(clientOperations, restoredTo: moment, session)
                printLine(
                    "restored to \(Duration.microseconds(moment).forPeople) of the run, on \(node.name)")
            }
            try copy.remove()
        }
    }
}
