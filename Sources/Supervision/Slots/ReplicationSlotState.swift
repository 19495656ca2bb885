import Consensus

/// What an agent remembers about logical replication slots between two "rounds", the periodic runs of slot
/// maintenance (protocol: Logical slots).
///
/// A standby keeps a copy of each of the primary's logical slots. A copy is "proven" once it is certain that
/// vacuum has removed no catalog rows that the copy needs. A proof is valid for one "era", which is one run
/// of the primary's Postgres on one timeline.
struct ReplicationSlotState: Sendable {
    /// A slot of the primary for which this standby must load a copy, and the time when the standby first
    /// noticed that.
    struct MissingSlot: Hashable, Sendable {
        let slot: String
        let since: Instant
    }

    /// The condition under which a slot copy is proven safe: its `catalog_xmin` must reach `xmin`. The value
    /// `xmin` is the `catalog_xmin` that the original slot had when the primary was first seen to retain
    /// catalog rows for this standby.
    struct CatalogXminTarget: Hashable, Sendable {
        let slot: String
        let era: String
        let xmin: TransactionID
    }

    /// The minimum interval between two runs of slot maintenance. It applies while work is urgent, for
    /// example while a failover candidate lacks a copy of a slot.
    static let urgentMaintenanceInterval = Duration.seconds(2)
    /// The minimum interval between two restarts of a standby's Postgres that are made to load or drop slots.
    static let loadInterval = Duration.seconds(60)
    /// The delay before the next attempt after copying slots from the primary has failed. The usual cause of
    /// a failure is that the slot's consumer is far behind.
    private static let refetchInterval = Duration.seconds(300)
    /// The upper limit of the pause after a slow run of slot maintenance.
    ///
    /// A run is slow if a slot copy's `restart_lsn` is far back, because each run decodes the WAL from that
    /// LSN. The pause is nine times as long as the run, up to this limit, so that maintenance takes about a
    /// tenth of the time.
    private static let longestRoundPause = Duration.seconds(300)

    /// The local slots, as the last maintenance run found them. Nil after a start of Postgres until the first
    /// run has finished.
    private(set) var own: SlotReport?
    /// The latest slot list received from the primary; nil if none was received.
    private(set) var heard: PrimarySlotList?
    /// The names of the slots that the primary has dropped and created again at an earlier position. The
    /// local copies of these slots are ahead of the new slots, so a consumer of a copy would miss rows.
    private(set) var replaced: [String] = []
    /// The names of the primary's slots for which this standby has no copy that is proven safe. A long list
    /// is abridged.
    private(set) var unprotected: [String] = []
    /// The names of the local slot copies that are no longer usable, and that the agent can drop.
    private(set) var obsolete: [String] = []
    private(set) var missing: [MissingSlot] = []
    private(set) var proofs: [CatalogXminTarget] = []
    /// Whether `missing` and `proofs` have been recomputed since the last change of `own` or `heard`.
    private var isReconciled = false
    /// The primary's current era (one run of its Postgres on one timeline), as last received; nil if none was
    /// received.
    private var era: String?
    /// The time since which the slot copies have had to be proven again, because of a new era or a reset of
    /// `hot_standby_feedback`.
    private(set) var eraSince = Instant.zero
    /// The time since which some slot copy has needed older catalog rows than the primary retains for this
    /// standby; nil if no copy does.
    private(set) var unheldSince: Instant?
    /// The time of the last reset of this standby's `hot_standby_feedback`, and the `catalog_xmin` that the
    /// primary held for the standby before the reset. Nil if there was no reset.
    private(set) var renewal: (at: Instant, held: TransactionID)?
    /// Whether any logical slot has been seen on this member or on the primary. If so, slot maintenance runs
    /// immediately after each start of Postgres.
    private(set) var areKnown = false
    /// The names of the slots whose copies are on disk, ready to be loaded at the next start of Postgres.
    private(set) var fetched: [String] = []
    private(set) var nextFetch = Instant.zero
    private(set) var nextRound = Instant.zero
    private(set) var roundBeganAt: Instant

    /// On the primary: the slot list that is sent to the other members.
    private(set) var telling = SlotListPublisher()
    /// Whether the list in `telling` is final, because it shows the slots as the primary's Postgres left them
    /// at its shutdown.
    private(set) var isFinal = false
    /// The start time of the last maintenance run that succeeded in listing the slots.
    private(set) var listedAt = Instant.zero
    /// The value of `PostgresReport.slotDigest` at `listedAt`. A different digest shows that a slot has
    /// changed since then.
    private(set) var listedDigest: String?
    /// The value of `PostgresReport.slotDigest` when the latest maintenance run began.
    private var roundDigest: String?
    /// The standbys that the latest maintenance run was allowed to list in `synchronized_standby_slots`.
    private(set) var roundStandbys: [SlotMaintenancePlan.StandbySlot] = []

    init(now: Instant) { roundBeganAt = now }

    // MARK: Changes of the local Postgres

    mutating func postgresDied() { found(nil) }

    mutating func startingAsStandby() {
        found(nil)
        (fetched, proofs, isFinal, unheldSince) = ([], [], false, nil)
    }

    mutating func becomingPrimary() {
        let before = self
        self = ReplicationSlotState(now: before.roundBeganAt)
        (areKnown, telling) = (before.areKnown, before.telling)
    }

    /// Publishes the final slot list after the primary's Postgres has stopped.
    ///
    /// - Parameter final: the slots as the primary left them at its shutdown. If it is nil, nothing changes.
    mutating func postgresStopped(leaving final: SlotReport?, term: Term) {
        guard let final else { return }
        telling.publishFinal(final, term: term)
        isFinal = true
    }

    mutating func roundBegan(
        _ care: SlotMaintenancePlan, digest: String?, held: TransactionID?, at now: Instant
    ) {
        (roundBeganAt, roundDigest, roundStandbys) = (now, digest, care.standbys)
        guard care.renewsFeedback, let held else { return }
        (renewal, unheldSince, proofs, eraSince) = ((now, held), nil, [], now)
    }

    mutating func roundEnded(finding report: SlotReport?, begun: Instant, term: Term, at now: Instant) {
        let length = now - begun
        if length >= Self.urgentMaintenanceInterval {
            nextRound = now + min(length * 9, Self.longestRoundPause)
        }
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

    // MARK: The primary's slot list

    mutating func heard(_ beacon: PrimaryAnnouncement) {
        guard let told = beacon.slots, told.era != nil else { return }
        if let new = told.revision, let old = heard?.report.revision, new <= old { return }
        let list = PrimarySlotList(told, timeline: beacon.primary?.timeline ?? beacon.final?.timeline)
        if list == heard { return }
        if let known = heard, known.report.era == told.era {
            // A slot never moves backwards while Postgres runs. A slot that appears to do so was dropped and
            // created again, as a copy of another slot.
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

    /// Compares the local slots with the primary's list `theirs`. Records since when each slot has been
    /// missing, and which `catalog_xmin` each copy must reach to be proven safe.
    ///
    /// - Parameter held: the `catalog_xmin` of this standby's physical slot on the primary.
    mutating func reconcile(with theirs: PrimarySlotList, era: String, held: TransactionID?, at now: Instant)
    {
        if self.era != era { (self.era, eraSince) = (era, now) }
        areKnown = areKnown || !theirs.report.logical.isEmpty
        guard let own, !isReconciled else { return }
        isReconciled = true
        let here = own.logical.byName
        let absent =
            theirs.report.logical.map(\.name).filter { here[$0] == nil }
            + own.logical.filter { own.isStuck($0) }.map(\.name)
        let since = Dictionary(missing.map { ($0.slot, $0.since) }) { first, _ in first }
        missing = absent.map { MissingSlot(slot: $0, since: since[$0] ?? now) }
        fetched.removeAll { !absent.contains($0) }

        // Once the primary retains catalog rows for a copy, vacuum removes no row that the copy needs. Before
        // that moment, vacuum removed only rows that the original slot did not need any more. So the copy is
        // safe when it reaches the `catalog_xmin` that the original had at that moment.
        let known = Dictionary(proofs.filter { $0.era == era }.map { ($0.slot, $0) }) { first, _ in first }
        proofs = own.logical.compactMap { copy in
            guard copy.copy != nil, let held, copy.catalogXmin.isAtLeast(held),
                let slot = theirs.original(of: copy)
            else { return nil }
            return known[copy.name] ?? CatalogXminTarget(slot: slot.name, era: era, xmin: slot.catalogXmin)
        }
        let usable = own.logical.count { $0.copy != nil && !$0.isLost && theirs.original(of: $0) != nil }
        unheldSince = held != nil && proofs.count < usable ? unheldSince ?? now : nil
    }

    /// Clears the list of missing slots. It is called on a member that may not be promoted, and so needs no
    /// slot copies.
    mutating func notCarrying() { (missing, isReconciled) = ([], false) }

    private mutating func found(_ report: SlotReport?) {
        own = report
        compare()
    }

    /// Recomputes `obsolete` and `unprotected` after a change of `own` or `heard`. The results are stored
    /// because the agent's rules read them on every event.
    private mutating func compare() {
        isReconciled = false
        guard let heard else { return }
        let copies = (own?.logical ?? []).filter { $0.copy != nil }
        let usable = copies.filter {
            !$0.isLost && heard.original(of: $0) != nil && !replaced.contains($0.name)
        }.byName
        obsolete = copies.filter { usable[$0.name] == nil && $0.isSynced != true }.map(\.name)
        let lacking = heard.report.logical.map(\.name).filter { name in
            guard let copy = usable[name] else { return true }
            return copy.copy?.provenIn != heard.report.era || own?.isStuck(copy) == true
        }
        unprotected = PrimarySlotList.abridged(lacking)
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
    /// Whether the `synced` mark of the slot copy `slot` disagrees with `sync_replication_slots`, which only
    /// a restart of Postgres can repair.
    ///
    /// A copy that is marked as synced cannot advance while Postgres's slot synchronization is off. An
    /// unmarked copy of a failover slot makes the synchronization fail while it is on.
    fileprivate func isStuck(_ slot: LogicalSlot) -> Bool {
        slot.copy != nil && (slot.isSynced == true) != (syncsSlots == true && slot.isFailover == true)
    }
}
