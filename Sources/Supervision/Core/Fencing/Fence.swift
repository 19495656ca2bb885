import Consensus

/// The agent's record of the guard's latest report, and of the latest requests sent to the guard
/// (docs/internals/guard.md).
///
/// The guard is `matriarch-guard`, the parent process of Postgres. The agent *arms* the guard to let Postgres
/// run as the primary for one Raft term (the *epoch*) until a deadline. At the deadline the guard kills or
/// suspends Postgres.
///
/// The agent's rules repeat a request at every event until the guard has carried it out, so `Fence` limits
/// how often each request is actually sent.
struct Fence: Sendable {
    private static let armInterval = Duration.milliseconds(100)
    private static let killInterval = Duration.milliseconds(500)

    /// The guard's latest report; nil before the first report, and while the guard does not answer.
    private(set) var report: GuardReport?
    private(set) var lostAt: Instant?
    /// The time at which the agent or the guard began to kill the local Postgres. It is nil if no kill is in
    /// progress, and is reset once all Postgres processes are gone.
    private(set) var killingSince: Instant?
    /// The latest Raft term in which this member was the leader and had to step down because it saw a higher
    /// term; 0 if that has not happened.
    private(set) var overthrownTerm: Term = 0
    /// The time at which Postgres last continued after the guard had suspended it; nil if that has not
    /// happened.
    private(set) var wokeAt: Instant?
    /// Whether the latest request told the guard to suspend Postgres at the deadline instead of killing it.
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

    // `arm`, `disarm` and `kill` are rate-limited: each returns nil if the same kind of request was sent
    // to the guard too recently.

    mutating func arm(epoch: Term, until deadline: Instant, suspends: Bool, at now: Instant) -> NodeEffect? {
        guard Self.checkRateLimit(&armAskedAt, every: Self.armInterval, at: now) else { return nil }
        return renew(epoch: epoch, until: deadline, suspends: suspends)
    }

    mutating func disarm(at now: Instant) -> NodeEffect? {
        guard let epoch = report?.epoch, Self.checkRateLimit(&disarmAskedAt, every: Self.armInterval, at: now)
        else {
            return nil
        }
        return .disarmGuard(epoch: epoch)
    }

    mutating func kill(because reason: String, at now: Instant) -> NodeEffect? {
        guard Self.checkRateLimit(&killAskedAt, every: Self.killInterval, at: now) else { return nil }
        killBegan(at: now)
        return .killPostgres(reason: reason)
    }

    private static func checkRateLimit(_ last: inout Instant?, every interval: Duration, at now: Instant)
        -> Bool
    {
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

extension Fence {
    var isSuspended: Bool { report?.isSuspended == true }

    /// Whether the guard reports that any Postgres process exists. It is false while the guard does not
    /// answer.
    var isPostgresAlive: Bool { report?.isPostgresAlive ?? false }

    /// Whether Postgres processes still exist, but all have SIGKILL pending and can never run their code
    /// again.
    var isKillPending: Bool { isPostgresAlive && report?.isKillPending == true }

    /// The Raft term for which the guard permits a primary; nil if the guard is disarmed or does not answer.
    var armedEpoch: Term? { report?.epoch }
}
