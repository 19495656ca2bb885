import Consensus

/// What this node knows of its own Postgres, and what it has last set there.
struct LocalPostgres: Sendable {
    /// Nil until the data directory has been inspected.
    private(set) var report: PostgresReport?
    /// The reported state, corrected by the guard, which knows sooner whether Postgres lives. It is stored,
    /// because half of the rules ask for it.
    private(set) var state = PostgresReport.State.stopped
    /// The configuration that is known to be in force.
    private(set) var applied: ManagedConfiguration?
    /// On the primary: where the WAL ended when `applied` was in force in every session and walsender.
    private(set) var securedAt: LSN?
    /// On the primary: a position after all changes of roles that `applied` made.
    private(set) var configuredAt: Position?
    /// The upstream that the standby was last told to follow.
    private(set) var followed: Upstream?
    /// When this agent last started Postgres.
    private(set) var startedAt: Instant?
    /// The newest timeline of the history when this agent last started a standby.
    private(set) var startedFor: Timeline?
    /// This agent has seen Postgres take clients as the primary.
    private(set) var wasPrimary = false
    /// Whether Postgres is alive according to the guard; nil while the guard does not answer.
    private var isAlive: Bool?

    /// Reports come from the poller and from orders, so an older one may come later.
    ///
    /// - Returns: false when the report is older than the known one, which stays.
    mutating func reported(_ new: PostgresReport) -> Bool {
        if let known = report?.takenAt, known > new.takenAt { return false }
        report = new
        updateState()
        return true
    }

    mutating func guardChanged(isAlive: Bool?) {
        self.isAlive = isAlive
        updateState()
    }

    mutating func died() {
        // A report of the stopped directory that arrived first is more exact, and stays.
        if var known = report, known.state != .absent, known.state != .stopped {
            known.state = .stopped
            known.gate = .closed
            (known.settled, known.endInFiles) = (nil, nil)
            (known.streaming, known.wasStartedPaused) = (false, false)
            (known.unpromotable, known.isBelowRequirements, known.pendingRestart) = (nil, false, [])
            report = known
            updateState()
        }
        followed = nil
        forgetConfiguration()
    }

    /// A start has ended, whether or not it succeeded.
    mutating func started(at now: Instant) {
        followed = nil
        forgetConfiguration()
        startedAt = now
    }

    mutating func startedStandby(for timeline: Timeline?) { startedFor = timeline }

    mutating func configured(_ configuration: ManagedConfiguration, _ outcome: PostgresOutcome) {
        guard outcome.result.failure == nil else { return }
        (applied, securedAt, configuredAt) = (configuration, nil, outcome.report.position)
        if case .secured(let lsn) = outcome.result { securedAt = lsn }
    }

    mutating func forgetConfiguration() { (applied, securedAt, configuredAt) = (nil, nil, nil) }
    mutating func nowFollows(_ upstream: Upstream) { followed = upstream }
    mutating func frozen() { followed = nil }
    mutating func opened() { wasPrimary = true }

    private mutating func updateState() {
        let reported = report?.state ?? .stopped
        switch isAlive {
        case nil: state = reported
        case true?: state = reported == .absent || reported == .stopped ? .starting : reported
        case false?: state = reported == .absent ? .absent : .stopped
        }
    }

    func checkInvariants() {
        invariant(
            securedAt == nil || applied != nil,
            "the Postgres configuration is marked as secured, although none was applied")
        invariant(isAlive != false || state == .stopped || state == .absent, "a dead Postgres is \(state)")
    }
}
