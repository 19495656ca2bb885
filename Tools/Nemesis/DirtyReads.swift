/// A fault killed a node's postmaster between two moments, in microseconds since the history began.
struct PostmasterKill: Sendable {
    var node: String
    var began: Int
    var ended: Int
}

/// The one thing that a reader may see and that need not stay.
///
/// A commit stops waiting for standbys when the postmaster dies, and is visible until the other sessions have
/// ended too (`SyncRepWaitForLSN`). So a session's last read from a postmaster that a fault has just killed
/// may end with an append that broke off at that time. The rest of what it saw is judged as ever.
enum DirtyReads {
    /// How long backends outlive their postmaster, at most: a second.
    private static let afterlife = 1_000_000

    /// - Returns: the operations without the last number of each such read, and how many reads those are.
    static func excuse(_ clientOperations: [ClientOperation], after kills: [PostmasterKill]) -> (
        clientOperations: [ClientOperation], excused: Int
    ) {
        var brokenOff: [Int: ClientOperation] = [:]
        for operation in clientOperations where operation.kind == .append && operation.outcome == .unknown {
            if let number = operation.number { brokenOff[number] = operation }
        }
        var clientOperations = clientOperations.sorted { $0.sent < $1.sent }
        var next: [String: ClientOperation] = [:]
        var excused = 0
        for index in clientOperations.indices.reversed() {
            let read = clientOperations[index]
            guard let after = next.updateValue(read, forKey: read.client), after.outcome != .done,
                read.kind == .read, let append = read.seen?.last.flatMap({ brokenOff[$0] }),
                append.key == read.key, kills.contains(where: { isExplained(read, append, by: $0) })
            else { continue }
            clientOperations[index].seen?.removeLast()
            excused += 1
        }
        return (clientOperations, excused)
    }

    private static func isExplained(
        _ read: ClientOperation, _ append: ClientOperation, by kill: PostmasterKill
    ) -> Bool {
        let dying = kill.began...kill.ended + afterlife
        return read.server == kill.node && dying.contains(read.answered) && dying.contains(append.answered)
    }
}
