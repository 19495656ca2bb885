import Consensus

/// The state that a Raft leader keeps for one term. It is created when the member wins the election, and
/// discarded when the member steps down.
struct LeaderTermState: Sendable {
    let startedAt: Instant
    /// The time at which this member first stood for election after it noticed that the previous leader had
    /// failed.
    let detectedAt: Instant
    /// The time at which this member last heard from the previous leader. That leader failed between this
    /// time and `detectedAt`.
    let lastHeard: Instant

    var promotion: PromotionProgress
    var primary = PrimaryTermState()
    var roll = MembershipTracker()
    var source = SourceMonitor()
    var demotion = DemotionProgress()
    var relays = RelayMonitor()
    /// Monitors the standbys that stream from another standby because of the tag `replicatefrom`.
    /// `RelayMonitor` tracks problems by region, so each of these standbys is entered as a region of its own.
    var cascades = RelayMonitor()
    /// The time since which this leader's committed cluster documents have contained an
    /// `AccessRuleTransition`, which marks a change of the pg_hba.conf rules in progress. It is nil while
    /// there is no `AccessRuleTransition`.
    private(set) var passageSince: Instant?

    init(term: Term, startedAt: Instant, detectedAt: Instant, lastHeard: Instant) {
        self.startedAt = startedAt
        self.detectedAt = detectedAt
        self.lastHeard = lastHeard
        promotion = PromotionProgress(term: term, startedAt: startedAt)
    }

    mutating func committed(_ document: ClusterDocument, at now: Instant) {
        roll.committed(document, at: now)
        promotion.committed(document, at: now)
        demotion.committed(document, at: now)
        passageSince = document.passage == nil ? nil : passageSince ?? now
    }

    func checkInvariants(term: Term) {
        invariant(
            promotion.term == term,
            "the leader's state from term \(promotion.term) is "
                + "still in use in term \(term)")
        invariant(
            detectedAt <= startedAt,
            "the leader's election is recorded as earlier than its candidacy")
        promotion.checkInvariants()
        primary.checkInvariants()
        roll.checkInvariants()
    }
}
