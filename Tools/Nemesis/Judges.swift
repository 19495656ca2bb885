/// What a history may not hold, whatever was broken while it was made. Each returns complaints in words.
enum Judges {
    /// Enough to see what it is about.
    private static let mostComplaints = 10

    /// - Parameter found: the rows that are there in the end.
    static func inserts(_ clientOperations: [ClientOperation], found: [Int]) -> [String] {
        var complaints = presence(
            clientOperations.filter { $0.kind == .insert }, found: found, in: "the rows")
        if !clientOperations.contains(where: { $0.outcome == .done }) {
            complaints.append("no insert was acknowledged")
        }
        return complaints
    }

    /// A copy that was restored to the latest state has each row that was acknowledged before that began.
    static func restore(_ clientOperations: [ClientOperation], began: Int, found: [Int]) -> [String] {
        let there = Set(found)
        let lost = clientOperations.filter { operation in
            operation.kind == .insert && operation.outcome == .done && operation.answered < began
                && operation.number.map(there.contains) == false
        }
        return cut(lost.map { "LOST: \(told($0)) is not in a copy that was restored after it" })
    }

    /// A copy that was restored to a moment has all that was acknowledged before it, and nothing that was
    /// refused or sent after it.
    static func restore(_ clientOperations: [ClientOperation], to moment: Int, found: [Int]) -> [String] {
        // The target is named to the millisecond, and by another clock.
        let rounding = 5000
        let possible = Set(
            clientOperations.filter { $0.sent <= moment + rounding && $0.outcome != .refused }.compactMap(
                \.number))
        let invented = found.filter { !possible.contains($0) }
        return restore(clientOperations, began: moment - rounding, found: found)
            + cut(invented.map { "INVENTED: \($0) is in a copy of a moment at which nobody had written it" })
    }

    /// Acknowledged is there, refused and never asked for is not, and nothing is there twice.
    private static func presence(_ clientOperations: [ClientOperation], found: [Int], in place: String)
        -> [String]
    {
        let there = Set(found)
        var complaints: [String] = []
        if there.count < found.count {
            complaints.append("\(found.count - there.count) numbers are twice in \(place)")
        }
        var possible: Set<Int> = []
        for operation in clientOperations {
            guard let number = operation.number else { continue }
            if operation.outcome != .refused { possible.insert(number) }
            if operation.outcome == .done, !there.contains(number) {
                complaints.append("LOST: \(told(operation)) is not in \(place)")
            }
        }
        complaints += found.filter { !possible.contains($0) }.map {
            "INVENTED: \($0) is in \(place), and nobody was told anything but that it is not"
        }
        return cut(complaints)
    }

    /// Money is only ever moved: each sum that anybody saw is the one it began with.
    static func accounts(_ clientOperations: [ClientOperation], total: Int) -> [String] {
        let wrong = clientOperations.filter { $0.kind == .read && $0.outcome == .done && $0.seen != [total] }
        return cut(wrong.map { "MONEY: \(told($0)), and there are \(total)" })
    }

    /// Lists only ever grow at their ends. So each list that was seen is the beginning of the last one, and
    /// holds all that was acknowledged before it was asked for.
    static func lists(_ clientOperations: [ClientOperation], found: [Int: [Int]]) -> [String] {
        let byKey = Dictionary(grouping: clientOperations.filter { $0.key != nil }) { $0.key ?? 0 }
        return byKey.sorted { $0.key < $1.key }.flatMap { key, clientOperations in
            list(clientOperations, found: found[key] ?? [], in: "list \(key)")
        }
    }

    private static func list(_ clientOperations: [ClientOperation], found: [Int], in place: String)
        -> [String]
    {
        let appends = clientOperations.filter { $0.kind == .append }
        var complaints = presence(appends, found: found, in: place)
        let done = clientOperations.filter { $0.outcome == .done }
        for operation in done {
            if let seen = operation.seen, !found.starts(with: seen) {
                complaints.append("ORDER: \(told(operation)), and \(place) became \(end(of: found))")
            }
        }
        let places = Dictionary(zip(found, 1...), uniquingKeysWith: { first, _ in first })
        let acknowledged = done.filter { $0.kind == .append }.sorted { $0.answered < $1.answered }
        var next = acknowledged.startIndex
        var least = 0
        for operation in done.sorted(by: { $0.sent < $1.sent }) {
            while next < acknowledged.endIndex, acknowledged[next].answered < operation.sent {
                least = max(least, acknowledged[next].number.flatMap { places[$0] } ?? 0)
                next += 1
            }
            if let seen = operation.seen, seen.count < least {
                complaints.append("OLD: \(told(operation)), though \(least) numbers had been acknowledged")
            }
        }
        return cut(complaints)
    }

    private static func told(_ operation: ClientOperation) -> String {
        let number = operation.number.map { " \($0)" } ?? ""
        let seen = operation.seen.map { " saw \(end(of: $0))" } ?? ""
        let seconds = Double(operation.answered / 1000) / 1000
        return "\(operation.kind.rawValue)\(number) of \(operation.client) at \(seconds) s\(seen)"
    }

    private static func end(of list: [Int]) -> String {
        (list.count > 5 ? "… " : "") + list.suffix(5).map(String.init).joined(separator: " ")
    }

    private static func cut(_ complaints: [String]) -> [String] {
        guard complaints.count > mostComplaints else { return complaints }
        return complaints.prefix(mostComplaints) + ["… and \(complaints.count - mostComplaints) more"]
    }
}
