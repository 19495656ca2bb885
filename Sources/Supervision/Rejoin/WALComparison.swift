/// The WAL of one server, described by the numbers of its timelines.
public struct WALHistory: Hashable, Sendable {
    public var end: Position
    /// The history of the timeline of `end`, oldest first.
    public var forks: [TimelineFork]

    public init(end: Position, forks: [TimelineFork]) { (self.end, self.forks) = (end, forks) }

    /// Each timeline with the fork that began it and the LSN where this WAL leaves it, newest first.
    fileprivate var stretches: [(begin: TimelineFork?, end: Position)] {
        let ends = forks.map { Position(timeline: $0.parent, lsn: $0.lsn) } + [end]
        return zip([nil] + forks, ends).reversed().map { ($0, $1) }
    }
}

/// How much of the local WAL another server has, byte for byte (protocol: Comparing histories).
///
/// Two servers can promote to the same timeline number at the same LSN, or continue one timeline separately.
/// So the numbers only say where to look, and the content decides.
public struct WALComparison: Hashable, Codable, Sendable {
    /// After so many timelines with different content, the search for the fork is given up.
    private static let mostTimelines = 4

    /// Where the local WAL and the other server's WAL ended when they were compared.
    public let own: Position
    public let theirs: Position
    /// Both servers have the same WAL up to here. Nil when no such position was found.
    public private(set) var shared: Position?
    /// The content differs at a position that the timeline numbers call common to both.
    public private(set) var isDifferent = false

    /// - Parameter isSameBefore: compares the last bytes before a position on both servers. It returns nil
    ///   when one of them has removed that WAL.
    public init(own: WALHistory, theirs: WALHistory, isSameBefore: (Position) throws -> Bool?) rethrows {
        (self.own, self.theirs) = (own.end, theirs.end)
        let others = theirs.stretches
        let common = own.stretches.compactMap { mine -> Position? in
            guard let other = others.first(where: { $0.end.timeline == mine.end.timeline }),
                mine.begin == nil || other.begin == nil || mine.begin == other.begin
            else { return nil }
            return Position(timeline: mine.end.timeline, lsn: min(mine.end.lsn, other.end.lsn))
        }
        isDifferent = common.isEmpty
        for position in common.prefix(Self.mostTimelines) {
            guard let isSame = try isSameBefore(position) else { return }
            if isSame {
                shared = position
                return
            }
            isDifferent = true
        }
    }

    /// The content confirms what the timeline numbers say, including where the two histories part.
    public var isConfirmed: Bool { shared != nil && !isDifferent }
    /// The other server has all of the local WAL.
    public var hasAllOfOwn: Bool { isConfirmed && shared?.lsn == own.lsn }
    /// The other server has yet to reach the end of the local WAL, and may write something else up to there.
    public var isOtherBehind: Bool { theirs.timeline == own.timeline && theirs.lsn < own.lsn }
    /// The local WAL includes all of the other server's.
    public var hasAllOfTheirs: Bool { isConfirmed && shared?.lsn == theirs.lsn }
}

/// The order to compare the local WAL, which ends at `own`, with the WAL of `upstream`.
public struct WALComparisonPlan: Hashable, Codable, Sendable {
    public var upstream: Upstream
    public var own: Position
    public var systemIdentifier: UInt64
}
