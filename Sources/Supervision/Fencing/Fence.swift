import Consensus

/// What the guard last reported, and what it was last asked (protocol: The guard).
///
/// Rules repeat a request at each step until the guard has carried it out. `Fence` limits how often the
/// request is sent.
struct Fence: Sendable {
    private static let armInterval = Duration.milliseconds(100)
    private static let killInterval = Duration.milliseconds(500)

    /// Nil while the guard does not answer.
    private(set) var report: GuardReport?
    private(set) var lostAt: Instant?
    /// When the killing of the local Postgres began, while that is still alive.
    private(set) var killingSince: Instant?
    /// The newest term in which this member led and was overtaken by a later one.
    private(set) var overthrownTerm: Term = 0
    /// When a suspended Postgres was last woken.
    private(set) var wokeAt: Instant?
    /// The guard was last asked to suspend Postgres at the deadline.
    private(set) var suspends = false
    private var armAskedAt: Instant?
    private var disarmAskedAt: Instant?
    private var killAskedAt: Instant?

    mutating func reported(_ report: GuardReport) { self.report = report }

    mutating func lost(at now: Instant) {
        if report != nil { lostAt = now }
        report = nil
    }

    mutating func killBegan(at now: Instant) { killingSince = killingSince ?? now }
    mutating func postgresIsGone() { killingSince = nil }
    mutating func overthrown(in term: Term) { overthrownTerm = max(overthrownTerm, term) }
    mutating func woke(at now: Instant) { wokeAt = now }

    mutating func renew(epoch: Term, until deadline: Instant, suspends: Bool) -> NodeEffect {
        self.suspends = suspends
        return .armGuard(epoch: epoch, deadline: deadline, suspends: suspends)
    }

    // Each request returns nil when the guard was asked the same a moment ago.

    mutating func arm(epoch: Term, until deadline: Instant, suspends: Bool, at now: Instant) -> NodeEffect? {
        guard Self.takeTurn(&armAskedAt, every: Self.armInterval, at: now) else { return nil }
        return renew(epoch: epoch, until: deadline, suspends: suspends)
    }

    mutating func disarm(at now: Instant) -> NodeEffect? {
        guard let epoch = report?.epoch, Self.takeTurn(&disarmAskedAt, every: Self.armInterval, at: now)
        else {
            return nil
        }
        return .disarmGuard(epoch: epoch)
    }

    mutating func kill(because reason: String, at now: Instant) -> NodeEffect? {
        guard Self.takeTurn(&killAskedAt, every: Self.killInterval, at: now) else { return nil }
        killBegan(at: now)
        return .killPostgres(reason: reason)
    }

    private static func takeTurn(_ last: inout Instant?, every interval: Duration, at now: Instant) -> Bool {
        if let last, now - last < interval { return false }
        last = now
        return true
    }

    func checkInvariants(term: Term) {
        if let epoch = report?.epoch, report?.isPostgresAlive == true {
            invariant(
                epoch <= term,
                "matriarch-guard allows writes for term \(epoch), which "
                    + "is later than the current term \(term)")
        }
        invariant(
            overthrownTerm <= term,
            "this leader was replaced in term "
                + "\(overthrownTerm), which is later than the current term \(term)")
    }
}
