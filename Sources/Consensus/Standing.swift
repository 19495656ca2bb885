/// The agent's knowledge of its guard, the process that stops the local primary when the lease expires. The
/// guard is *armed* while it lets Postgres run as the primary.
///
/// A member grants a vote only if its guard is known to be disarmed, so that it never helps to elect another
/// leader while its own Postgres may accept writes (protocol: Promises).
public enum GuardArmingState: Hashable, Sendable {
    case unknown
    case disarmed
    case armed(epoch: Term)
}

/// Whether this member may campaign for leadership, and how soon. The `Supervision` module computes the
/// value.
public struct LeaderEligibility: Hashable, Sendable {
    public var mayLead: Bool
    /// The number of members that are better candidates than this one. Each of them delays this member's
    /// campaign by one `Timings.rankStep`.
    public var rank: Int

    public init(mayLead: Bool, rank: Int) {
        self.mayLead = mayLead
        self.rank = rank
    }

    public static let unfit = LeaderEligibility(mayLead: false, rank: 0)
}
