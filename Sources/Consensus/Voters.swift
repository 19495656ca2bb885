/// The set of members that vote. While the set is being changed, the value holds both the old and the new
/// set, and every decision needs a majority of each (Raft's joint consensus).
public struct Voters: Hashable, Codable, Sendable {
    /// The current voters, sorted and without duplicates.
    public private(set) var current: [MemberID]
    /// The voters after the change that is in progress, or nil if the set is not being changed.
    public private(set) var next: [MemberID]?

    public init(_ current: [MemberID], next: [MemberID]? = nil) {
        self.current = Voters.normal(current)
        self.next = next.map(Voters.normal)
    }

    private static func normal(_ members: [MemberID]) -> [MemberID] {
        var result: [MemberID] = []
        for member in members.sorted() where result.last != member { result.append(member) }
        return result
    }

    public var isJoint: Bool { next != nil }

    /// All members that vote in the current or the next set, sorted.
    public var all: [MemberID] { next.map { Voters.normal(current + $0) } ?? current }

    public func contains(_ member: MemberID) -> Bool {
        current.contains(member) || (next?.contains(member) ?? false)
    }

    /// Whether a document with these voters may be followed by a document with the voters `later`. A change
    /// must first go to a joint configuration of the old and the new set, and from there to the new set or
    /// back to the old one. This prevents two disjoint majorities (protocol: Voter changes).
    public func mayBecome(_ later: Voters) -> Bool {
        guard !later.current.isEmpty, later.next?.isEmpty != true else { return false }
        if later == self { return true }
        if let next {
            return !later.isJoint && (later.current == current || later.current == next)
        }
        return later.isJoint && later.current == current
    }

    /// Whether the members for which `agreeing` returns true are a majority of the voters. During a change,
    /// they must be a majority of both the current and the next set.
    public func isMajority(_ agreeing: (MemberID) -> Bool) -> Bool {
        Voters.majority(of: current, agreeing) && (next.map { Voters.majority(of: $0, agreeing) } ?? true)
    }

    private static func majority(of set: [MemberID], _ agreeing: (MemberID) -> Bool) -> Bool {
        !set.isEmpty && set.count(where: agreeing) > set.count / 2
    }

    /// Returns the highest value that a majority of the voters has reached or exceeded, or nil if no majority
    /// has a value. During a change, a majority of both the current and the next set must have reached the
    /// value.
    public func reachedByMajority<Value: Comparable>(_ value: (MemberID) -> Value?) -> Value? {
        guard let first = Voters.reached(in: current, value) else { return nil }
        guard let next else { return first }
        guard let second = Voters.reached(in: next, value) else { return nil }
        return min(first, second)
    }

    private static func reached<Value: Comparable>(
        in set: [MemberID], _ value: (MemberID) -> Value?
    ) -> Value? {
        let values = set.compactMap(value).sorted(by: >)
        let needed = set.count / 2 + 1
        return values.count >= needed ? values[needed - 1] : nil
    }
}
