import Consensus

/// What a leader knows and has done in its own term. It is made at the election and dropped on stepping down.
struct Leadership: Sendable {
    let startedAt: Instant
    /// When this member first stood for election, having noticed the failure.
    let detectedAt: Instant
    /// When the previous leader was last heard. The failure happened between then and `detectedAt`.
    let lastHeard: Instant

    var promotion: Promotion
    var primary = PrimaryRun()
    var roll = Roll()
    var source = SourceWatch()
    var demotion = DemotionRun()
    var relays = RelayWatch()
    /// Each member that is tagged `replicatefrom` counts as a region of its own here.
    var cascades = RelayWatch()
    /// Since when the documents that this leader has committed have had an `AccessPassage`.
    private(set) var passageSince: Instant?

    init(term: Term, startedAt: Instant, detectedAt: Instant, lastHeard: Instant) {
        self.startedAt = startedAt
        self.detectedAt = detectedAt
        self.lastHeard = lastHeard
        promotion = Promotion(term: term, startedAt: startedAt)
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
