import Consensus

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

/// Logical slots exist on the primary only. Each standby that may lead carries a copy of every slot, so that
/// consumers continue after a failover (protocol: Logical slots).
extension Node {
    /// A slot missing for less than this is not worth a restart of Postgres: many slots are short-lived.
    static let slotAge = Duration.seconds(10)
    static let proofTimeout = Duration.seconds(60)
    static let holdTimeout = Duration.seconds(6)
    /// This long after a feedback renewal, the primary's slot list is sure to reflect it.
    static let renewalTimeout = Duration.seconds(20)

    /// Whether this member carries the primary's slots.
    private var carriesSlots: Bool {
        guard let document, let mine = myRecord else { return false }
        return document.carriesSlots(mine)
    }

    /// The primary's slots by its fresh beacon, when this valid standby is on the primary's timeline.
    private var heardSlots: SlotList? {
        guard let list = currentSlots, store.data.state == .valid, postgres.state == .standby,
            list.timeline == postgres.report?.position?.timeline
        else { return nil }
        return list
    }

    /// `heardSlots`, if this member carries slots.
    private var primarySlots: SlotList? { carriesSlots ? heardSlots : nil }

    /// Slots of the primary that would be lost, or unsafe to read from, if this member led now.
    var unprotectedSlots: [String] {
        guard let list = currentSlots, carriesSlots else { return [] }
        return slots.unprotected + (list.report.uncarried ?? [])
    }

    /// Slots that are worth a restart of this member's Postgres now.
    fileprivate var slotsToLoad: [String] {
        guard primarySlots != nil, postgres.report?.streaming == true, !isPaused, !isReplayPaused,
            mayTry(.fetchSlots),
            now >= slots.nextFetch
        else { return [] }
        return slots.missing.filter { now - $0.since >= Node.slotAge }.map(\.slot)
    }

    /// This member asks for permission to restart its Postgres, until the slots are loaded.
    var asksToLoadSlots: Bool { !slotsToLoad.isEmpty || !slots.fetched.isEmpty && !isReplayPaused }

    var isSlotRoundHasty: Bool {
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

    func tellSlots(_ report: inout MemberReport) {
        let unprotected = unprotectedSlots
        if !unprotected.isEmpty { report.unprotectedSlots = unprotected }
        if asksToLoadSlots || asksToReleaseSlots { report.asksToLoadSlots = true }
        report.heardSlots = slots.heard?.report.revision ?? 0
    }

    /// On the primary: the member that may restart its Postgres to load slots. One at a time, and none while
    /// another standby that may lead is not streaming yet.
    var slotLoader: MemberID? {
        guard peers.reports.contains(where: { $0.report.asksToLoadSlots == true }), slots.own != nil,
            let document,
            document.switchover == nil, !switchover.isRunning, !isPaused, !document.isUpgradeUndecided
        else { return nil }
        let heard = document.members.filter { $0.id != me && document.carriesSlots($0) }.compactMap {
            isReachable($0.id) ? report(of: $0.id) : nil
        }
        let able = heard.filter { $0.report.dataState == .valid }
        guard able.allSatisfy(\.report.streaming) else { return nil }
        return able.first { $0.report.asksToLoadSlots == true }?.member
    }

    fileprivate var mayLoadSlots: Bool {
        freshBeacon?.slotLoader == me && document?.switchover == nil && jobs.background == nil
            && document?.isUpgradeUndecided != true && !isReplayPaused
    }

    /// The work of the next round, by the primary's last slot list and the last local round.
    var slotCare: SlotCare {
        var care = SlotCare(slotGoals)
        care.standbys = awaitableStandbys
        care.archiveHold = archiveHold
        care.findsOldestWAL = headsStandbyCluster
        if followsAfterDemotion {
            // By feedback, slots that nobody advances would hold back the vacuum of the site that writes.
            (care.drop, care.isDemoted) = (slots.own?.droppableCopies ?? [], true)
            return care
        }
        guard let theirs = heardSlots, let era = theirs.report.era, let own = slots.own else { return care }
        if !carriesSlots {
            // This member may no longer lead. Slot copies that never advance would hold WAL and catalog rows
            // for ever.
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
            // Postgres invalidates a synced slot when it loses catalog rows: one proof is enough.
            if isSynced, isHeld, known.provenIn != nil { isProven = true }
            // Advancing to the same LSN again moves the slot copy's `catalog_xmin` forward.
            if !isSynced, slot.confirmed > copy.confirmed || !isProven {
                care.advance.append(
                    .init(slot: copy.name, database: copy.database, to: max(slot.confirmed, copy.confirmed)))
            }
            // A proof from an earlier era is trusted until `proofTimeout` has passed in this one.
            let isDoubted = !isSynced && (known.provenIn == era || now - slots.eraSince >= Node.proofTimeout)
            let marked = isProven ? era : isDoubted ? nil : known.provenIn
            if known.provenIn != marked { care.marks.append(.init(slot: copy.name, provenIn: marked)) }
        }
        if mustRenewFeedback {
            // The primary holds no catalog rows for a moment, so every proof must be made again.
            care.renewsFeedback = true
            care.marks = own.logical.filter { $0.copy?.provenIn != nil }.map {
                .init(slot: $0.name, provenIn: "before-renewal")
            }
        }
        return care
    }

    /// The `catalog_xmin` that the primary holds for this standby.
    private func held(by theirs: SlotList) -> TransactionID? {
        guard let name = myRecord?.slotName, let held = theirs.report.held.first(where: { $0.slot == name })
        else { return nil }
        guard let renewal = slots.renewal, now - renewal.at < Node.renewalTimeout else { return held.xmin }
        // Only an older xmin is sure to date from after the renewal.
        return held.xmin.isAtLeast(renewal.held) ? nil : held.xmin
    }

    /// Feedback moves the `catalog_xmin` of a physical slot forward only. A copy that was loaded with an
    /// older one would stay unproven until its consumer catches up.
    private var mustRenewFeedback: Bool {
        guard let since = slots.unheldSince, now - since >= Node.holdTimeout,
            postgres.report?.streaming == true,
            document?.switchover == nil
        else { return false }
        return slots.renewal.map { now - $0.at >= Slots.loadInterval } ?? true
    }

    /// Takes the primary's list of slots from its beacon, and compares the copies here with it.
    mutating func noteSlots(_ beacon: Beacon) {
        slots.heard(beacon)
        if let theirs = primarySlots, let era = theirs.report.era {
            slots.reconcile(with: theirs, era: era, held: held(by: theirs), at: now)
        } else if !carriesSlots {
            // A member that carries slots and is only away for a moment keeps what it knows to be missing.
            slots.notCarrying()
        }
    }

    mutating func beginSlotRound(_ care: SlotCare) {
        let held = slots.heard.flatMap(held(by:))
        slots.roundBegan(care, digest: postgres.report?.slotDigest, held: held, at: now)
    }
}

extension ClusterDocument {
    /// Members that may be promoted without force carry slots.
    func carriesSlots(_ member: Member) -> Bool {
        member.kind == .data && member.region == primaryRegion && !member.neverLeads && !member.isLeaving
    }
}

extension SlotReport {
    fileprivate var droppableCopies: [String] {
        logical.filter { $0.copy != nil && $0.isSynced != true }.map(\.name)
    }
}
