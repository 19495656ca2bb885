import Consensus

/// Chooses the member to promote in a failover (protocol: Choosing the freshest).
///
/// The Raft leader first *freezes* the members: each member stops receiving WAL and reports where its WAL
/// ends. The *freshest* member is the one with the most WAL. Only the Raft leader can be promoted, so a
/// leader that chooses another member hands the leadership to that member.
extension Node {
    /// What the Raft leader should do next in a failover: wait for the given reason, have a member promoted,
    /// or fetch WAL.
    enum PromotionDecision: Hashable {
        case wait(String)
        case promote(MemberID)
        /// This member can be promoted, but must first fetch the WAL that it lacks from another member, up to
        /// the given position.
        case pull(from: MemberID, WALPosition)
    }

    /// Returns the members that have stopped replication and reported the end of their WAL, each with that
    /// position. A member is left out if its data is not valid, or if its WAL is not part of the cluster's
    /// current timeline history.
    ///
    /// - Parameter areReset: whether to return the members whose WAL was reset, instead of the others.
    func frozenPositions(_ document: ClusterDocument, _ promotion: PromotionProgress, areReset: Bool = false)
        -> [(MemberID, WALPosition)]
    {
        promotion.answers.compactMap { line -> (MemberID, WALPosition)? in
            guard case .frozen(let position) = line.answer.verdict, line.answer.dataState == .valid,
                (line.answer.isReset == true) == areReset
            else {
                return nil
            }
            return document.counts(position, of: line.member) ? (line.member, position) : nil
        }
    }

    /// Returns the next step of the failover. The normal safety rules decide first. If they block the
    /// promotion, and an operator has consented to a loss of data with a forced failover or a forced quorum,
    /// the choice is made again with that override (protocol: Overrides).
    func chooseFreshest() -> PromotionDecision {
        let choice = choose(with: nil)
        guard blocksFailover(choice), let override = document?.pendingOverride else { return choice }
        // A fetch of WAL continues despite the override, unless the operator has consented to losing this WAL
        // too. Consent to a different loss does not cover WAL that is still being fetched.
        if case .pull = choice, leadership?.promotion.isPullGivenUp != true { return choice }
        return choose(with: override)
    }

    /// Whether `choice` could block the failover indefinitely. That is the case if the choice is to wait, or
    /// to fetch WAL after a fetch has already had to be repeated.
    func blocksFailover(_ choice: PromotionDecision) -> Bool {
        switch choice {
        case .wait: true
        case .pull: leadership?.promotion.hasRepeatedPull == true
        case .promote: false
        }
    }

    /// Returns the next step of the failover, from the WAL positions that the members have reported.
    ///
    /// With synchronous replication, enough synchronous standbys must have answered to prove that no
    /// acknowledged commit is missing. With asynchronous replication, the chosen member must be within
    /// `maximum_lag_on_failover` of the last known WAL position.
    ///
    /// - Parameter override: an operator's consent to lose data, which skips both checks; nil for none.
    func choose(with override: OperatorOverride?) -> PromotionDecision {
        guard let document, let promotion = leadership?.promotion else {
            return .wait("the cluster has not been bootstrapped yet")
        }
        // The majority is checked again, because the voters may have changed since it first answered.
        guard let since = promotion.majorityFrozenAt, document.voters.isMajority(promotion.isFinal) else {
            return .wait(
                "before a promotion, a majority of the voters must stop replication and report their "
                    + "WAL position; waiting for \(missing(document, promotion))")
        }
        let isBound = !document.durability.allowsLoss && override == nil
        let positions = usablePositions(document, promotion, override)
        let best = freshest(positions, document)
        let able = positions.filter { isEligible($0.0, document, promotion, override) }
        let eligible = successor(among: able, document, promotion)
        if able.isEmpty, let why = adviceToResetVoter(positions.map(\.0), promotion) { return .wait(why) }
        if isBound, let why = missingSyncMembers(positions, document, promotion) { return .wait(why) }
        guard let best, let eligible else {
            return successorOutsideHistory(document, promotion, override).map(PromotionDecision.promote)
                ?? .wait(nobodyMayLead(positions.map(\.0), promotion))
        }
        let reasonToWait =
            isBound
            ? document.durability.waitsForStandby ? nil : snapshotDoubt(document, promotion)
            : mustWait(for: best.position, document, promotion, since, override)
        if let reasonToWait { return .wait(reasonToWait) }
        let lag = isBound || override != nil ? nil : lagsTooMuch(eligible, best.position, document, promotion)
        // If the chosen member lags too much but the freshest member does not, the chosen member fetches the
        // freshest member's WAL, however many attempts that takes.
        let canCatchUp =
            lag != nil && lagsTooMuch(best, best.position, document, promotion) == nil
            && !document.isOnUnconfirmedTimeline(best.position, of: best.member)
        let fuller =
            canCatchUp
            ? best
            : bestWALSource(positions, beyond: eligible.position, document, promotion, isBound: isBound)
        if let fuller, document.isOnUnconfirmedTimeline(fuller.position, of: fuller.member) {
            // Only the member whose unfinished promotion created a timeline may continue from that timeline.
            return .wait(
                "only \(fuller.member) may become the primary, because an unfinished promotion of "
                    + "\(fuller.member) has already started timeline \(fuller.position.timeline)")
        } else if let fuller, eligible.member == me {
            return .pull(from: fuller.member, fuller.position)
        }
        if let lag, !canCatchUp { return .wait(lag) }
        if isPaused, eligible.member != me {
            return .wait(
                "\(eligible.member) would be promoted, but the cluster is paused: until it is resumed "
                    + "(`matriarch resume`), only the last primary may run as primary"
            )
        }
        if failover.wasTransferred(to: eligible.member, within: raft.timings.lease, at: now) {
            return .wait(
                "\(eligible.member) is the best member to promote, and was asked to take over a moment "
                    + "ago. Waiting a few seconds for it to do so")
        }
        return .promote(eligible.member)
    }

    /// Returns the frozen members whose WAL the failover may continue.
    ///
    /// WAL that was reset is continued only if the cluster has no other data member, or if an operator has
    /// forced the failover and has named that member or has no other.
    ///
    /// In mode `off`, an unfinished promotion may have chosen its member while a member with
    /// more WAL was unreachable. No client has written on its timeline, so its member ranks by the position
    /// at which the promotion began. It can't fetch WAL either, so it is left out if another member can take
    /// over with more.
    func usablePositions(
        _ document: ClusterDocument, _ promotion: PromotionProgress, _ override: OperatorOverride?
    ) -> [(MemberID, WALPosition)] {
        let frozen = frozenPositions(document, promotion)
        let chosenDespiteReset = frozenPositions(document, promotion, areReset: true).filter { member, _ in
            !document.hasData(besides: member)
                || override.map { $0.target == member || frozen.isEmpty } == true
        }
        if !chosenDespiteReset.isEmpty { return chosenDespiteReset }
        let others = frozen.filter { !document.isOnUnconfirmedTimeline($1, of: $0) }
        guard document.durability.allowsLoss, others.count < frozen.count,
            let begun = document.currentLineage?.start
        else { return frozen }
        let able = others.filter { isEligible($0.0, document, promotion, override) }
        guard let next = successor(among: able, document, promotion)?.member else { return frozen }
        // An agent of release 0.6 hands the leadership back, because it ranks the unfinished promotion first.
        if override == nil, wasRecentlyOfferedLeadership(next), membersOfLastRelease.contains(next) {
            return frozen
        }
        let lagsTooMuch =
            begun.lsn.behind(furthestKnown(begun, document, promotion).lsn) > document.maximumLagOnFailover
        return (lagsTooMuch ? others : able).contains { document.isFresher($1, than: begun) }
            ? others : frozen
    }

    /// Returns the member of `frozen` that has the most WAL, or nil if the list is empty. `isPreferred`
    /// decides between members at the same position.
    private func freshest(
        _ frozen: [(MemberID, WALPosition)], _ document: ClusterDocument
    ) -> (member: MemberID, position: WALPosition)? {
        var best: (member: MemberID, position: WALPosition)?
        for (member, position) in frozen {
            let isBetter = best.map { known in
                known.position == position
                    ? isPreferred(member, to: known.member)
                    : document.isFresher(position, than: known.position)
            }
            if isBetter ?? true { best = (member, position) }
        }
        return best
    }

    /// Returns the member to promote among the eligible members in `able`, or nil if the list is empty.
    ///
    /// That is normally the member with the most WAL. If that member is not ready or has much WAL to replay,
    /// a member with a higher `CandidateRank` is chosen instead, provided that it has to fetch no more than
    /// `maximum_lag_on_failover`. If the member with the most WAL might misread the data and so corrupt
    /// indexes, that limit does not apply.
    private func successor(
        among able: [(MemberID, WALPosition)], _ document: ClusterDocument, _ promotion: PromotionProgress
    ) -> (member: MemberID, position: WALPosition)? {
        guard let first = freshest(able, document), !isPaused,
            !document.isOnUnconfirmedTimeline(first.position, of: first.member)
        else { return freshest(able, document) }
        let canFetch = isPulling || !promotion.pulled.contains(first.member)
        let mostLack = mayMisreadData(first.member) ? .max : document.maximumLagOnFailover
        let near = able.filter { _, position in
            let lack = position.lsn.behind(first.position.lsn)
            return position == first.position || (canFetch && lack <= mostLack)
        }
        // The target of a switchover is preferred even if it is not ready, because its readiness was known
        // when it was chosen.
        if let target = near.first(where: { $0.0 == document.switchover?.target }),
            !hasMuchToReplay(target.0) || replayTime(of: target.0) <= raft.timings.lease
        {
            return target
        }
        guard merit(of: first.member) < .best else { return first }
        let better = near.filter {
            merit(of: $0.0) > merit(of: first.member) && !wasRecentlyOfferedLeadership($0.0)
        }
        let highest = better.map { merit(of: $0.0) }.max()
        return freshest(better.filter { merit(of: $0.0) == highest }, document) ?? first
    }

    /// Whether this node handed the Raft leadership to `member` within the last ten lease durations. Callers
    /// take that to mean that `member` failed to take over, and do not try it again merely because it is
    /// preferred.
    func wasRecentlyOfferedLeadership(_ member: MemberID) -> Bool {
        failover.wasTransferred(to: member, within: raft.timings.lease * 10, at: now)
    }

    /// Returns the message for operators when none of the members that have answered can be promoted.
    private func nobodyMayLead(_ frozen: [MemberID], _ promotion: PromotionProgress) -> String {
        let barred = promotion.answers.compactMap { member, answer in
            (frozen.contains(member) ? answer.unpromotable : answer.flaw).map { "\(member): \($0)" }
        }
        let why = barred.isEmpty ? "" : " (\(barred.joined(separator: "; ")))"
        return
            "no member can be promoted now. Each one that responded has no usable data or is ruled "
            + "out\(why). Bring back a suitable member. If a member is ruled out only by its tags, "
            + "`matriarch failover --force` shows how to promote it"
    }

    /// Returns how to continue with another member's data, if this member is the only voter and its WAL was
    /// reset.
    private func adviceToResetVoter(_ frozen: [MemberID], _ promotion: PromotionProgress) -> String? {
        guard let heir = frozen.first, promotion.answer(of: me)?.isReset == true, heir != me, isAlone else {
            return nil
        }
        return "\(me) is the only voter, but \(ClusterDocument.resetText). To continue with the data "
            + "of \(heir), stop matriarchd on \(me), run `matriarch quorum force` on \(heir), "
            + "and start matriarchd again"
    }

    /// Whether `member` should be promoted rather than `other`, when both have the same WAL position. The
    /// higher priority wins. If the priorities are equal or the cluster is paused, the local member wins,
    /// because it is already the Raft leader.
    private func isPreferred(_ member: MemberID, to other: MemberID) -> Bool {
        guard let document, !isPaused else { return member == me }
        func priority(_ member: MemberID) -> Int {
            guard !wasRecentlyOfferedLeadership(member), let record = document.member(member) else {
                return 0
            }
            return record.isLeaving ? 0 : record.priority
        }
        let (mine, theirs) = (priority(member), priority(other))
        return mine == theirs ? member == me : mine > theirs
    }

    /// The member that should take over the failover because this Raft leader can't determine where its own
    /// WAL ends. It is the eligible member with the most WAL. The value is nil unless a majority of the
    /// voters has stopped replication and the freeze timeout has passed.
    var replacementLeader: MemberID? {
        guard needsFreeze, !isPaused, raft.canPropose, isFenced, let document,
            let promotion = leadership?.promotion,
            !promotion.isKnown(me), now - promotion.startedAt > raft.timings.freezeTimeout,
            document.voters.isMajority(promotion.isFinal)
        else { return nil }
        let able = frozenPositions(document, promotion).filter { isEligible($0.0, document, promotion) }
        return document.freshest(of: able)?.member
    }

    /// Whether `member` may be promoted, however much WAL it has. It must be a voter in the primary region,
    /// must not be excluded by its tags or by the override, and must have reported no obstacle to its
    /// promotion.
    func isEligible(
        _ member: MemberID, _ document: ClusterDocument, _ promotion: PromotionProgress,
        _ override: OperatorOverride? = nil
    ) -> Bool {
        guard let record = document.member(member), document.voters.contains(member),
            record.region == document.primaryRegion
        else { return false }
        if let target = override?.target, target != member { return false }
        if record.neverLeads, document.voters.all != [member] {
            guard override?.target == member else { return false }
            // The override is not committed yet, so the member still reports its tags as an obstacle to its
            // promotion. That report is ignored.
            if !document.isNamed(member) { return true }
        }
        return promotion.answer(of: member)?.unpromotable == nil
    }

    /// Returns text for the operator that lists the voters for which the freeze is still waiting.
    private func missing(_ document: ClusterDocument, _ promotion: PromotionProgress) -> String {
        document.voters.all.filter { !promotion.isFinal($0) }.map { member in
            switch promotion.answer(of: member)?.verdict {
            case .pending(let why), .refused(let why): "\(member) (\(why))"
            case .frozen, .noData: "\(member)"
            case nil: "\(member) (no answer)"
            }
        }.joined(separator: ", ")
    }

    /// Returns why the promotion must wait for a data member that has not reported its WAL position and may
    /// have more WAL than `best`. Returns nil when there is no reason to wait any longer.
    ///
    /// - Parameter since: the time at which a majority of the voters had stopped replication.
    private func mustWait(
        for best: WALPosition, _ document: ClusterDocument, _ promotion: PromotionProgress, _ since: Instant,
        _ override: OperatorOverride?
    ) -> String? {
        let dataMembers = document.members.filter { $0.kind == .data }.map(\.id)
        if dataMembers.allSatisfy(promotion.isKnown) { return nil }
        let last = document.primary?.member
        if let final = switchover.final, final.term + 1 >= raft.term, final.term < raft.term {
            if best.timeline == final.position.timeline, best.lsn >= final.position.lsn { return nil }
            if let last, !promotion.isKnown(last), now - since < raft.timings.freezeTimeout {
                return
                    "\(last) stopped at WAL position \(final.position), and no other member has that WAL yet"
            }
        }
        let heard = promotion.answers.contains { $0.answer.lastPrimary != nil }
        let lastAnswered = last.map(promotion.isKnown) ?? true
        if !heard, !lastAnswered, override == nil, now - promotion.startedAt < settings.coldStartWait {
            return
                "the last primary \(last?.name ?? "") has not answered since the cluster started. "
                + "It may have the most WAL, so no standby is promoted until it answers or "
                + "cold_start_wait (\(settings.coldStartWait.wholeSeconds) s) has passed"
        }
        if override == nil, let reason = snapshotDoubt(document, promotion) { return reason }
        let grace = raft.timings.freezeGrace
        if now - since < grace {
            return "waiting \(grace.milliseconds) ms for the other members to report their WAL position"
        }
        return nil
    }

    /// Returns why the promotion must wait for all data members although this member seems to have enough
    /// WAL, or nil if it need not.
    ///
    /// A machine with a new address may have been booted from an old snapshot. The other members may have
    /// more WAL, but they accept this member at the new address only after it has been silent at its old
    /// address for `silenceBeforeMove`.
    private func snapshotDoubt(_ document: ClusterDocument, _ promotion: PromotionProgress) -> String? {
        guard formerAddress != nil, peers.openBeacon == nil, !postgres.wasPrimary,
            now - promotion.startedAt < silenceBeforeMove * 2 + settings.coldStartWait,
            document.members.contains(where: { $0.kind == .data && !promotion.isKnown($0.id) })
        else { return nil }
        return "\(me) has a new address, so it may have been restored from an old snapshot. Waiting "
            + "for the other members, which may have more WAL"
    }

    /// Returns why the member in `choice` is too far behind to be promoted with asynchronous replication, or
    /// nil if its lag is acceptable. The lag is measured against the furthest known WAL position, and may not
    /// exceed `maximum_lag_on_failover`.
    private func lagsTooMuch(
        _ choice: (member: MemberID, position: WALPosition), _ best: WALPosition, _ document: ClusterDocument,
        _ promotion: PromotionProgress
    ) -> String? {
        let reach = promotion.reach(of: choice.member, at: choice.position)
        if let lack = missingExternalWAL(beyond: reach, document) { return lack }
        // `cluster promote` has given up all WAL of the source that this cluster did not receive.
        let known = externalWALEnd(document) == nil ? furthestKnown(best, document, promotion) : best
        let lag = choice.position.lsn.behind(known.lsn)
        guard lag > document.maximumLagOnFailover else { return nil }
        return "\(choice.member) is \(lag.byteSize) behind the last known WAL position. That exceeds "
            + "maximum_lag_on_failover (\(document.maximumLagOnFailover.byteSize)), so it is not "
            + "promoted. Bring back a member "
            + "that has the missing WAL; "
            + OperatorOverride.forceFailoverHint
    }

    /// Returns the furthest WAL position that the cluster's history is known to have reached, on any member.
    /// The result is never before `best`, the furthest position that is available now.
    func furthestKnown(_ best: WALPosition, _ document: ClusterDocument, _ promotion: PromotionProgress)
        -> WALPosition
    {
        var known = best
        // The positions that members remember of the last primary count even if that primary has answered
        // itself. It reports no position if its data is not valid, and it reports too little WAL if its data
        // directory was restored to an older state.
        for position in promotion.answers.flatMap({ [$0.answer.lastPrimary, $0.answer.unreplayableUpTo] }) {
            guard let position, document.historyRelation(of: position) == .current else { continue }
            // The LSNs are compared too, because a position on the timeline of an unfinished promotion is
            // "fresher" than all of the primary's WAL, however much of that WAL it lacks.
            if document.isFresher(position, than: known) || position.lsn > known.lsn { known = position }
        }
        for (_, position) in frozenPositions(document, promotion) where position.lsn > known.lsn {
            known = position
        }
        // The member that was promoted to the current timeline had at least the WAL up to the timeline's
        // switch LSN, whether or not it ever reported that position.
        if let lineage = document.currentLineage, let start = lineage.switchLSN {
            let opened = WALPosition(timeline: lineage.timeline, lsn: start)
            if document.isFresher(opened, than: known) { known = opened }
        }
        if let begun = document.furthestReservation, document.isFresher(begun, than: known) { known = begun }
        if let end = restoredWALEnd(document), document.isFresher(end, than: known) { known = end }
        return known
    }
}

extension OperatorOverride {
    /// The hint that ends a message when a promotion is blocked because it could lose acknowledged writes.
    static let forceFailoverHint =
        "`matriarch failover --force` promotes anyway, and first shows what would be lost"
}
