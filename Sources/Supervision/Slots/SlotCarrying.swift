import Consensus

/// The rules by which a standby copies the primary's logical replication slots, and restarts Postgres to load
/// the copies.
extension Rule {
    static let fetchSlots = Rule(
        name: "fetch-slots",
        why: "The primary's logical slots are copied to this standby, so that their consumers survive "
            + "a failover.",
        applies: { $0.mayLoadSlots && $0.slots.fetched.isEmpty && !$0.slotsToLoad.isEmpty },
        action: { node in
            guard let source = node.view.upstream else { return .wait(nil) }
            return .order(.fetchSlots(SlotFetchPlan(source: source, slots: node.slotsToLoad)))
        })

    static let loadSlots = Rule(
        name: "load-slots",
        why: "Postgres is restarted to load the logical slots copied from the primary, because it "
            + "reads them only at startup.",
        applies: { $0.mayLoadSlots && !$0.slots.fetched.isEmpty },
        action: { .order(.stop(bound: $0.settings.stopTimeout)) })
}

/// Postgres keeps logical slots only on the primary. So that consumers can continue after a failover, each
/// standby that may be promoted keeps a copy of every slot. Such a standby is said to "carry" the slots
/// (protocol: Logical slots).
///
/// A copy is "proven" once it is certain that vacuum has removed no catalog rows that the copy needs. A proof
/// is valid for one "era", which is one run of the primary's Postgres on one timeline. The copies are
/// advanced, proven and dropped in a periodic maintenance run, called a "round".
extension Node {
    /// How long a slot must have been missing on a standby before Postgres is restarted to load a copy. Many
    /// slots are short-lived, and are not worth a restart.
    private static let slotAge = Duration.seconds(10)
    /// How long a slot copy stays marked as proven after the primary has restarted or changed its timeline,
    /// if the copy cannot be proven again.
    private static let proofTimeout = Duration.seconds(60)
    /// How long a slot copy may need older catalog rows than the primary retains for this standby, before the
    /// standby resets its `hot_standby_feedback`.
    private static let holdTimeout = Duration.seconds(6)
    /// The time after a reset of this standby's `hot_standby_feedback` by which the primary's slot list is
    /// sure to show the result of the reset.
    private static let renewalTimeout = Duration.seconds(20)

    /// Whether this member is expected to keep copies of the primary's logical slots.
    private var carriesSlots: Bool {
        guard let document, let mine = myRecord else { return false }
        return document.carriesSlots(mine)
    }

    /// The primary's current slot list. Nil unless a recent heartbeat confirms the list, and this member is a
    /// standby with valid data on the primary's timeline.
    private var heardSlots: PrimarySlotList? {
        guard let list = currentSlots, store.data.state == .valid, postgres.state == .standby,
            list.timeline == postgres.report?.position?.timeline
        else { return nil }
        return list
    }

    /// The primary's current slot list (`heardSlots`), or nil if this member is not expected to keep copies
    /// of the slots.
    private var primarySlots: PrimarySlotList? { carriesSlots ? heardSlots : nil }

    /// The names of the primary's logical slots that would be lost, or unsafe to read from, if this member
    /// were promoted now.
    var unprotectedSlots: [String] {
        guard let list = currentSlots, carriesSlots else { return [] }
        return slots.unprotected + (list.report.uncarried ?? [])
    }

    /// The names of the slots that have been missing on this standby for long enough to justify a restart of
    /// Postgres. Empty while the standby may not fetch slots, for example because it is not streaming.
    fileprivate var slotsToLoad: [String] {
        guard primarySlots != nil, postgres.report?.streaming == true, !isPaused, !postgres.isReplayPaused,
            mayTry(.fetchSlots),
            now >= slots.nextFetch
        else { return [] }
        return slots.missing.filter { now - $0.since >= Node.slotAge }.map(\.slot)
    }

    /// Whether this standby asks the primary for permission to restart Postgres in order to load slot copies.
    /// The request lasts until the copies are loaded.
    var asksToLoadSlots: Bool { !slotsToLoad.isEmpty || !slots.fetched.isEmpty && !postgres.isReplayPaused }

    /// Whether slot maintenance should run at its short interval, because slots have changed or some
    /// standby's copies are not yet up to date.
    var isSlotMaintenanceUrgent: Bool {
        if slots.areKnown, slots.own == nil { return true }
        guard writesAsPrimary else {
            return primarySlots != nil && !(slots.unprotected.isEmpty && slots.obsolete.isEmpty)
        }
        let told = slots.telling.report
        if haveSlotsChanged || (told?.failover != nil && awaitableStandbys != slots.roundStandbys) {
            return true
        }
        return peers.reports.contains { $0.report.unprotectedSlots.map { $0 != told?.uncarried } ?? false }
    }

    /// Adds the state of this member's slot copies to the report that it sends to the other members.
    func addSlotState(_ report: inout MemberReport) {
        let unprotected = unprotectedSlots
        if !unprotected.isEmpty { report.unprotectedSlots = unprotected }
        if asksToLoadSlots || asksToReleaseSlots { report.asksToLoadSlots = true }
        report.heardSlots = slots.heard?.report.revision ?? 0
    }

    /// On the primary: the standby that may restart Postgres to load slot copies; nil if none may do so now.
    /// Standbys restart one at a time, and only while all reachable failover candidates with valid data are
    /// streaming.
    var slotLoader: MemberID? {
        guard peers.reports.contains(where: { $0.report.asksToLoadSlots == true }), slots.own != nil,
            let document,
            document.switchover == nil, !switchover.isRunning, !isPaused, !document.isUpgradeUndecided
        else { return nil }
        let heard = document.members.filter { $0.id != me && document.carriesSlots($0) }.compactMap {
            isReachable($0.id) ? peers.report(of: $0.id) : nil
        }
        let able = heard.filter { $0.report.dataState == .valid }
        guard able.allSatisfy(\.report.streaming) else { return nil }
        return able.first { $0.report.asksToLoadSlots == true }?.member
    }

    fileprivate var mayLoadSlots: Bool {
        freshBeacon?.slotLoader == me && document?.switchover == nil && jobs.background == nil
            && document?.isUpgradeUndecided != true && !postgres.isReplayPaused
    }

    /// The work for the next run of slot maintenance. It is computed from the primary's latest slot list and
    /// from the local slots that the previous run found.
    var slotMaintenancePlan: SlotMaintenancePlan {
        var care = SlotMaintenancePlan(slotGoals)
        care.standbys = awaitableStandbys
        care.archiveHold = archiveHold
        care.findsOldestWAL = isStandbyClusterLeader
        if followsAfterDemotion {
            // Nothing advances the logical slots of a demoted cluster, so they are dropped. Through
            // `hot_standby_feedback` they would hold back vacuum at the site that accepts writes.
            (care.drop, care.isDemoted) = (slots.own?.droppableCopies ?? [], true)
            return care
        }
        guard let theirs = heardSlots, let era = theirs.report.era, let own = slots.own else { return care }
        if !carriesSlots {
            // This member may not be promoted, so its slot copies are not advanced. They are dropped, because
            // they would retain WAL and catalog rows for ever.
            care.drop = own.droppableCopies
            return care
        }
        care.drop = slots.obsolete
        let held = held(by: theirs)
        for copy in own.logical where !copy.isLost && !slots.replaced.contains(copy.name) {
            guard let known = copy.copy, let slot = theirs.original(of: copy) else { continue }
            let isSynced = copy.isSynced == true
            let isHeld = held.map { copy.catalogXmin.isAtLeast($0) } ?? false
            let proof = slots.proofs.first { $0.slot == copy.name && $0.era == era }
            var isProven = known.provenIn == era && isHeld
            if !isProven, isHeld, let proof { isProven = copy.catalogXmin.isAtLeast(proof.xmin) }
            // Postgres itself invalidates a `synced` slot if catalog rows that the slot needs are removed. A
            // synced copy that was proven safe once therefore needs no new proof.
            if isSynced, isHeld, known.provenIn != nil { isProven = true }
            // An unproven copy is advanced even if its position is current, because advancing a slot to the
            // same LSN again moves its `catalog_xmin` forward.
            if !isSynced, slot.confirmed > copy.confirmed || !isProven {
                care.advance.append(
                    .init(slot: copy.name, database: copy.database, to: max(slot.confirmed, copy.confirmed)))
            }
            // After the primary has restarted or changed its timeline (a new era), the copy's earlier proof
            // is trusted for `proofTimeout`. A proof that fails within its own era is withdrawn at once.
            let isDoubted = !isSynced && (known.provenIn == era || now - slots.eraSince >= Node.proofTimeout)
            let marked = isProven ? era : isDoubted ? nil : known.provenIn
            if known.provenIn != marked { care.marks.append(.init(slot: copy.name, provenIn: marked)) }
        }
        if mustRenewFeedback {
            // While `hot_standby_feedback` is being reset, the primary retains no catalog rows for this
            // standby. Every slot copy must therefore be proven safe again.
            care.renewsFeedback = true
            care.marks = own.logical.filter { $0.copy?.provenIn != nil }.map {
                .init(slot: $0.name, provenIn: "before-renewal")
            }
        }
        return care
    }

    /// Returns the `catalog_xmin` of this standby's physical slot on the primary, according to the list
    /// `theirs`. Returns nil if that slot has none, or if the listed value may predate a recent reset of
    /// `hot_standby_feedback`.
    private func held(by theirs: PrimarySlotList) -> TransactionID? {
        guard let name = myRecord?.slotName, let held = theirs.report.held.first(where: { $0.slot == name })
        else { return nil }
        guard let renewal = slots.renewal, now - renewal.at < Node.renewalTimeout else { return held.xmin }
        // The feedback was reset a short time ago, so the list may still show the value from before the
        // reset. Only an xmin that is older than that value is sure to be a result of the reset.
        return held.xmin.isAtLeast(renewal.held) ? nil : held.xmin
    }

    /// Whether this standby must briefly turn `hot_standby_feedback` off, so that the primary accepts an
    /// older `catalog_xmin`.
    ///
    /// Feedback only moves the `catalog_xmin` of a physical slot forward. Without the reset, a slot copy that
    /// was loaded with an older `catalog_xmin` could not be proven safe until its consumer catches up.
    private var mustRenewFeedback: Bool {
        guard let since = slots.unheldSince, now - since >= Node.holdTimeout,
            postgres.report?.streaming == true,
            document?.switchover == nil
        else { return false }
        return slots.renewal.map { now - $0.at >= ReplicationSlotState.loadInterval } ?? true
    }

    /// Stores the slot list from the primary's heartbeat (`beacon`), and compares the local slot copies with
    /// that list.
    mutating func noteSlots(_ beacon: PrimaryAnnouncement) {
        slots.heard(beacon)
        if let theirs = primarySlots, let era = theirs.report.era {
            slots.reconcile(with: theirs, era: era, held: held(by: theirs), at: now)
        } else if !carriesSlots {
            // Only a member that is not expected to keep slot copies forgets which slots it lacks. A member
            // that just has no current list from the primary keeps that record.
            slots.notCarrying()
        }
    }

    mutating func beginSlotRound(_ care: SlotMaintenancePlan) {
        let held = slots.heard.flatMap(held(by:))
        slots.roundBegan(care, digest: postgres.report?.slotDigest, held: held, at: now)
    }
}

extension ClusterDocument {
    /// Whether `member` is expected to keep copies of the primary's logical slots. This holds for every
    /// member that may be promoted without force.
    func carriesSlots(_ member: Member) -> Bool {
        member.kind == .data && member.region == primaryRegion && !member.neverLeads && !member.isLeaving
    }
}

extension SlotReport {
    /// The names of the slot copies that the agent can drop. Postgres refuses to drop a slot that is marked
    /// as `synced`.
    fileprivate var droppableCopies: [String] {
        logical.filter { $0.copy != nil && $0.isSynced != true }.map(\.name)
    }
}
