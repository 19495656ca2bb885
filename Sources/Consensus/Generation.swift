/// A range of Raft terms. A member starts a new generation when an operator forces it to continue without a
/// majority that is permanently lost (protocol: A new generation).
///
/// A term's generation is given by the term's leading decimal digits. Everything that is ordered by term is
/// therefore ordered by generation first.
public struct Generation: Hashable, Comparable, Sendable {
    public let number: UInt64

    /// The number of terms in a generation. It is more than a cluster can use up: one term per second for
    /// thirty years.
    private static let length: Term = 1_000_000_000
    /// The number of different generations that can directly follow a given one. Members that cannot reach
    /// each other may each start a generation at the same time, and those generations need different numbers.
    private static let places: UInt64 = 100_000

    public init(of term: Term) { number = term / Generation.length }
    private init(number: UInt64) { self.number = number }

    /// The lowest term of this generation. No leader is elected in this term, which is reserved for the
    /// document that starts the generation.
    public var firstTerm: Term { number * Generation.length }

    /// Returns the generation that follows this one when the member with `instance` (the ID of its state
    /// directory) starts it. The number includes a hash of `instance`, because the two sides of a partition
    /// may have different member lists, but never share an instance.
    func next(begunBy instance: StateDirectoryID) -> Generation {
        // The hash is FNV-1a, which gives the same result in every build.
        let mixed = instance.utf8.reduce(UInt64(0xcbf2_9ce4_8422_2325)) {
            ($0 ^ UInt64($1)) &* 0x100_0000_01b3
        }
        return Generation(
            number: (number / Generation.places + 1) * Generation.places + mixed % Generation.places)
    }

    public static func < (left: Generation, right: Generation) -> Bool { left.number < right.number }
}
