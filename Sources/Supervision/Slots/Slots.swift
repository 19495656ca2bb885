import Consensus

/// What a node remembers of replication slots between two rounds (protocol: Logical slots).
struct Slots: Sendable {
    struct Missing: Hashable, Sendable {
        let slot: String
        let since: Instant
    }

    /// A slot copy is proven once it needs no catalog row older than `xmin`. That is what the primary's own
    /// slot needed when the primary first kept rows for this standby.
    struct Proof: Hashable, Sendable {
        let slot: String
        let era: String
        let xmin: TransactionID
    }

    /// The least time between two rounds, used while a member that may lead lacks a slot.
    static let hastyRound = Duration.seconds(2)
    /// The least time between two starts of one standby's Postgres for the sake of slots.
    static let loadInterval = Duration.seconds(60)
    /// The wait after a fetch that brought nothing. Usually the slot's consumer is far behind then.
    private static let refetchInterval = Duration.seconds(300)
    /// A slot copy whose decoding begins far back is decoded from there in each round. Rounds take at most a
    /// tenth of the time, but the pause between two is never longer than this.
    private static let longestRoundPause = Duration.seconds(300)

    /// The slots here, by the last round; nil before the first round after a start of Postgres.
    private(set) var own: SlotReport?
    /// The primary's slots, as last heard.
    private(set) var heard: SlotList?
    /// Slots that the primary created again at an earlier position. Their copies would skip rows.
    private(set) var replaced: [String] = []
    /// The slots in `heard` that have no proven copy in `own`.
    private(set) var unprotected: [String] = []
    /// Copies in `own` that are of no use any more, and that the agent can drop.
    private(set) var obsolete: [String] = []
    private(set) var missing: [Missing] = []
    private(set) var proofs: [Proof] = []
    /// Whether `missing` and `proofs` take `own` and `heard` into account.
    private var isReconciled = false
    /// The primary's era, as last heard, and since when proofs are made against it.
    private var era: String?
    private(set) var eraSince = Instant.zero
    /// Since when a copy needs older catalog rows than the primary keeps for this standby.
    private(set) var unheldSince: Instant?
    /// When the feedback was last renewed, and what the primary kept until then.
    private(set) var renewal: (at: Instant, held: TransactionID)?
    /// Logical slots were seen here or on the primary, so a round follows each start at once.
    private(set) var areKnown = false
    /// Slot copies that are on disk, ready for the next start of Postgres.
    private(set) var fetched: [String] = []
    private(set) var nextFetch = Instant.zero
    private(set) var nextRound = Instant.zero
    private(set) var roundBeganAt: Instant

    /// On the primary: the list that is sent to the others, and whether it is from a stopped Postgres.
    private(set) var telling = SlotTelling()
    private(set) var isFinal = false
    /// When the last round that listed the slots began, and `PostgresReport.slotDigest` at that time.
    private(set) var listedAt = Instant.zero
    private(set) var listedDigest: String?
    /// The digest when the last round began, and the standbys that the round was given.
    private var roundDigest: String?
    private(set) var roundStandbys: [SlotCare.Standby] = []

    init(now: Instant) { roundBeganAt = now }

    // MARK: the local Postgres

    mutating func postgresDied() { found(nil) }

    mutating func startingAsStandby() {
        found(nil)
        (fetched, proofs, isFinal, unheldSince) = ([], [], false, nil)
    }

    mutating func becomingPrimary() {
        let before = self
        self = Slots(now: before.roundBeganAt)
        (areKnown, telling) = (before.areKnown, before.telling)
    }

    /// - Parameter final: the slots as a primary left them at its stop.
    mutating func postgresStopped(leaving final: SlotReport?, term: Term) {
        guard let final else { return }
        telling.tellFinal(final, term: term)
        isFinal = true
    }

    mutating func roundBegan(_ care: SlotCare, digest: String?, held: TransactionID?, at now: Instant) {
        (roundBeganAt, roundDigest, roundStandbys) = (now, digest, care.standbys)
        guard care.renewsFeedback, let held else { return }
        (renewal, unheldSince, proofs, eraSince) = ((now, held), nil, [], now)
    }

    mutating func roundEnded(finding report: SlotReport?, begun: Instant, term: Term, at now: Instant) {
        let length = now - begun
        if length >= Self.hastyRound { nextRound = now + min(length * 9, Self.longestRoundPause) }
        guard let report, !isFinal else { return }
        let copies = report.logical.byName
        replaced.removeAll { [heard] name in
            guard let copy = copies[name], let slot = heard?.original(of: copy) else { return true }
            return copy.confirmed <= slot.confirmed
        }
        found(report)
        areKnown = areKnown || !report.logical.isEmpty
        (listedAt, listedDigest) = (begun, roundDigest)
        if report.era != nil { telling.tell(report, term: term) }
    }

    mutating func fetchEnded(_ plan: SlotFetchPlan, succeeded: Bool, at now: Instant) {
        if succeeded { fetched = plan.slots }
        nextFetch = now + (succeeded ? Self.loadInterval : Self.refetchInterval)
    }

    mutating func stoppingToDrop(at now: Instant) { nextFetch = now + Self.loadInterval }

    // MARK: the primary's list

    mutating func heard(_ beacon: Beacon) {
        guard let told = beacon.slots, told.era != nil else { return }
        if let new = told.revision, let old = heard?.report.revision, new <= old { return }
        let list = SlotList(told, timeline: beacon.primary?.timeline ?? beacon.final?.timeline)
        if list == heard { return }
        if let known = heard, known.report.era == told.era {
            // While Postgres runs a slot never moves back: this one was created again, as a copy of another.
            for slot in list.report.logical where !replaced.contains(slot.name) {
                guard let before = known.original(of: slot), before.confirmed > slot.confirmed else {
                    continue
                }
                replaced.append(slot.name)
            }
        }
        heard = list
        compare()
    }

    /// Notes since when slots are missing here, and what their copies must reach to be proven.
    ///
    /// - Parameter held: the `catalog_xmin` that the primary holds for this standby.
    mutating func reconcile(with theirs: SlotList, era: String, held: TransactionID?, at now: Instant) {
        if self.era != era { (self.era, eraSince) = (era, now) }
        areKnown = areKnown || !theirs.report.logical.isEmpty
        guard let own, !isReconciled else { return }
        isReconciled = true
        let here = own.logical.byName
        let absent =
            theirs.report.logical.map(\.name).filter { here[$0] == nil }
            + own.logical.filter { own.isStuck($0) && !theirs.omits($0) }.map(\.name)
        let since = Dictionary(missing.map { ($0.slot, $0.since) }) { first, _ in first }
        missing = absent.map { Missing(slot: $0, since: since[$0] ?? now) }
        fetched.removeAll { !absent.contains($0) }

        // From the moment when the primary keeps rows for a copy, vacuum removes none that the copy needs.
        // Before that it removed only rows that the primary's own slot did not need any more.
        let known = Dictionary(proofs.filter { $0.era == era }.map { ($0.slot, $0) }) { first, _ in first }
        proofs = own.logical.compactMap { copy in
            guard copy.copy != nil, let held, copy.catalogXmin.isAtLeast(held),
                let slot = theirs.original(of: copy)
            else { return nil }
            return known[copy.name] ?? Proof(slot: slot.name, era: era, xmin: slot.catalogXmin)
        }
        let usable = own.logical.count { $0.copy != nil && !$0.isLost && theirs.original(of: $0) != nil }
        unheldSince = held != nil && proofs.count < usable ? unheldSince ?? now : nil
    }

    /// This member may not lead, so it misses no slot.
    mutating func notCarrying() { (missing, isReconciled) = ([], false) }

    private mutating func found(_ report: SlotReport?) {
        own = report
        compare()
    }

    /// Runs once for each change of `own` or `heard`, because the rules ask for its results at every step.
    private mutating func compare() {
        isReconciled = false
        guard let heard else { return }
        let copies = (own?.logical ?? []).filter { $0.copy != nil }
        let usable = copies.filter {
            !$0.isLost && heard.original(of: $0) != nil && !replaced.contains($0.name)
        }.byName
        obsolete = copies.filter { usable[$0.name] == nil && $0.isSynced != true && !heard.omits($0) }
            .map(\.name)
        let lacking = heard.report.logical.map(\.name).filter { name in
            guard let copy = usable[name] else { return true }
            return copy.copy?.provenIn != heard.report.era || own?.isStuck(copy) == true
        }
        unprotected = SlotList.abridged(lacking)
    }

    func checkInvariants() {
        invariant(
            !isReconciled || own != nil,
            "the replication slots are marked as up to date, but were never listed")
        invariant(
            !isFinal || telling.report != nil,
            "the final list of replication slots of a stopped primary is missing")
    }
}

extension SlotReport {
    /// Whether only a restart can pass this slot copy between the agent and Postgres's slot synchronization.
    /// A synced copy stands still while synchronization is off. An unsynced one makes it fail while it is on.
    fileprivate func isStuck(_ slot: LogicalSlot) -> Bool {
        slot.copy != nil && (slot.isSynced == true) != (syncsSlots == true && slot.isFailover == true)
    }
}
