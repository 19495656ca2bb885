public import Consensus

/// Whether this member's wall clock may decide what is due and what has expired (docs/internals/backup.md:
/// The clock).
///
/// Each clock is given as its offset from this machine's boot clock, in seconds. That stays the same until
/// somebody sets the clock, so a step of the own one shows without a new question to the others.
public struct ClockAgreement: Sendable {
    public enum Verdict: Hashable, Sendable {
        case agreed
        /// No majority has answered yet; or this member was alone, and has not asked since its clock was set.
        case unknown
        /// By so many seconds this clock is ahead of another member's.
        case disputed(ahead: Int64, of: MemberID)
        /// No other member can confirm that the clock was rightly set by so many seconds.
        case stepped(by: Int64)
    }

    /// In seconds. Machines without NTP drift apart by less for weeks, and should still have backups.
    public static let tolerance: Int64 = 60
    /// A member that is alone believes its clock again when a step has lasted so long.
    public static let settlingTime = Duration.seconds(600)

    private var others: [(member: MemberID, offset: Int64)]?
    /// The own clock when it was last believed, and since when it has been another.
    private var believed: Int64
    private var steppedAt: Instant?

    public init(own: Int64) { believed = own }

    public static func agree(_ one: Int64, _ other: Int64) -> Bool { abs(one - other) <= tolerance }

    /// Takes the answers of one round, which a majority of the voters has taken part in.
    public mutating func heard(_ clocks: [(member: MemberID, offset: Int64)], own: Int64, at now: Instant) {
        others = clocks
        let since = steppedAt ?? now
        let hasSettled = clocks.isEmpty && now - since >= Self.settlingTime
        if hasSettled || verdict(on: own) == .agreed {
            (believed, steppedAt) = (own, nil)
        } else {
            steppedAt = since
        }
    }

    /// One clock against one is a dispute too: nobody knows which is right.
    public func verdict(on own: Int64) -> Verdict {
        guard let others else { return .unknown }
        if others.isEmpty, !Self.agree(own, believed) {
            return steppedAt == nil ? .unknown : .stepped(by: own - believed)
        }
        let differing = others.filter { !Self.agree(own, $0.offset) }
        guard 2 * differing.count > others.count, let first = differing.first else { return .agreed }
        return .disputed(ahead: own - first.offset, of: first.member)
    }
}
