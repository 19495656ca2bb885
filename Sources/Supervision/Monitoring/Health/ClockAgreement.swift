public import Consensus

/// Compares this member's wall clock with the other members' clocks, to decide whether it can be trusted for
/// scheduling and expiring backups (docs/internals/backup.md: The clock).
///
/// Each wall clock is represented by its offset from this machine's monotonic boot clock, in seconds. An
/// offset stays constant until somebody sets the wall clock, so a jump of the local clock is detected without
/// asking the other members again.
public struct ClockAgreement: Sendable {
    /// The result of comparing the local wall clock with the other members' clocks.
    public enum ClockVerdict: Hashable, Sendable {
        case agreed
        /// The clock can't be judged yet. Either no majority of the voters has answered, or this member was
        /// alone at the last comparison and its clock has been set since.
        case unknown
        /// The local clock disagrees with most of the other clocks. It is `ahead` seconds ahead of the named
        /// member's clock, or behind that clock if the number is negative.
        case disputed(ahead: Int64, of: MemberID)
        /// The local clock has jumped by the given number of seconds, and there is no other member to confirm
        /// that the new time is right.
        case stepped(by: Int64)
    }

    /// The largest difference at which two clocks still agree, in seconds. The value is generous so that
    /// machines without NTP still get backups: their clocks take weeks to drift this far apart.
    public static let tolerance: Int64 = 60
    /// How long after a jump of its clock a member that has no peers to compare with trusts that clock again.
    public static let settlingTime = Duration.seconds(600)

    private var others: [(member: MemberID, offset: Int64)]?
    /// The offset of the local clock when it was last trusted, in seconds.
    private var believed: Int64
    /// The time since which comparisons have failed to confirm the local clock, or nil if the last comparison
    /// confirmed it.
    private var steppedAt: Instant?

    public init(own: Int64) { believed = own }

    public static func agree(_ one: Int64, _ other: Int64) -> Bool { abs(one - other) <= tolerance }

    /// Records the clock offsets that the other members returned in one comparison. The caller must ensure
    /// that a majority of the voters took part.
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

    /// Returns whether the local clock, whose current offset is `own`, can be trusted. If there is only one
    /// other clock and the two disagree, the result is `disputed`, because nobody knows which clock is right.
    public func verdict(on own: Int64) -> ClockVerdict {
        guard let others else { return .unknown }
        if others.isEmpty, !Self.agree(own, believed) {
            return steppedAt == nil ? .unknown : .stepped(by: own - believed)
        }
        let differing = others.filter { !Self.agree(own, $0.offset) }
        guard 2 * differing.count > others.count, let first = differing.first else { return .agreed }
        return .disputed(ahead: own - first.offset, of: first.member)
    }
}
