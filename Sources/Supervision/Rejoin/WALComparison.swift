/// The WAL history of one server: where its WAL ends, and the timeline switches that lead there.
public struct WALHistory: Hashable, Sendable {
    public var end: WALPosition
    /// The timeline switches that led to the timeline of `end`, oldest first.
    public var forks: [TimelineFork]

    public init(end: WALPosition, forks: [TimelineFork]) { (self.end, self.forks) = (end, forks) }

    /// One entry for each timeline of this history, newest first. `begin` is the switch that started the
    /// timeline (nil for the oldest), and `end` is the last position of this history on that timeline.
    fileprivate var stretches: [(begin: TimelineFork?, end: WALPosition)] {
        let ends = forks.map { WALPosition(timeline: $0.parent, lsn: $0.lsn) } + [end]
        return zip([nil] + forks, ends).reversed().map { ($0, $1) }
    }
}

/// The result of comparing the local WAL with another server's WAL, byte for byte
/// (docs/internals/identity.md: Comparing histories).
///
/// Two servers can be promoted to the same timeline number at the same LSN, or can continue one timeline
/// independently. So the timeline numbers only select the positions to compare, and the WAL content decides
/// whether the histories match.
public struct WALComparison: Hashable, Codable, Sendable {
    /// The maximum number of timelines that are compared in the search for the point where the two histories
    /// diverged.
    private static let mostTimelines = 4

    /// Where the local WAL (`own`) and the other server's WAL (`theirs`) ended at the time of the comparison.
    public let own: WALPosition
    public let theirs: WALPosition
    /// The position up to which both servers have the same WAL, or nil if no such position was found.
    public private(set) var shared: WALPosition?
    /// Whether the WAL content differs at a position that both servers should share according to their
    /// timeline numbers. It is also true if the servers have no timeline in common.
    public private(set) var isDifferent = false

    /// Compares the two histories at the end of each common timeline, newest first, until the content
    /// matches.
    ///
    /// - Parameter isSameBefore: Returns whether the last WAL bytes before a position are equal on both
    ///   servers, or nil if either server has removed that WAL.
    public init(own: WALHistory, theirs: WALHistory, isSameBefore: (WALPosition) throws -> Bool?) rethrows {
        self.own = own.end
        self.theirs = theirs.end
        let others = theirs.stretches
        let common = own.stretches.compactMap { mine -> WALPosition? in
            guard let other = others.first(where: { $0.end.timeline == mine.end.timeline }),
                mine.begin == nil || other.begin == nil || mine.begin == other.begin
            else { return nil }
            return WALPosition(timeline: mine.end.timeline, lsn: min(mine.end.lsn, other.end.lsn))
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

    /// Whether the WAL content confirms the timeline numbers: both servers have the same WAL at the last
    /// position that the numbers show as common.
    public var isConfirmed: Bool { shared != nil && !isDifferent }
    /// Whether the other server has all of the local WAL.
    public var hasAllOfOwn: Bool { isConfirmed && shared?.lsn == own.lsn }
    /// Whether the other server is on the same timeline but has not reached the end of the local WAL. That
    /// server may still write different WAL up to that position.
    public var isOtherBehind: Bool { theirs.timeline == own.timeline && theirs.lsn < own.lsn }
    /// Whether the local WAL includes all of the other server's WAL.
    public var hasAllOfTheirs: Bool { isConfirmed && shared?.lsn == theirs.lsn }
}

/// The parameters of an operation that compares the local WAL, which ends at `own`, with the WAL of
/// `upstream`.
public struct WALComparisonPlan: Hashable, Codable, Sendable {
    public var upstream: Upstream
    public var own: WALPosition
    public var systemIdentifier: UInt64
}
