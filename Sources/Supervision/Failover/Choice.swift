import Consensus

/// Chooses the member to promote from the answers to the freeze (protocol: Choosing the freshest).
extension Node {
    enum Choice: Hashable {
        case wait(String)
        case promote(MemberID)
        /// This member may lead, but another has more WAL: fetch the missing WAL first.
        case pull(from: MemberID, Position)
    }

    /// The members whose frozen position counts: their data is valid and part of the current history.
    func frozenPositions(_ document: ClusterDocument, _ promotion: Promotion) -> [(MemberID, Position)] {
        promotion.answers.compactMap { line -> (MemberID, Position)? in
            guard case .frozen(let position) = line.answer.verdict, line.answer.dataState == .valid else {
                return nil
            }
            return document.counts(position, of: line.member) ? (line.member, position) : nil
        }
    }

    /// Chooses by the rules. Where they hold the promotion back, an operator's pending override applies
    /// (protocol: Overrides).
    func chooseFreshest() -> Choice {
        let choice = choose(with: nil)
        guard holdsBack(choice), let override = document?.pendingOverride else { return choice }
        // Consent to another loss does not cover WAL that is still being fetched.
        if case .pull = choice, leadership?.promotion.isPullGivenUp != true { return choice }
        return choose(with: override)
    }

    /// Whether the choice may stay as it is for good: it waits, or repeats a pull that has not succeeded.
    func holdsBack(_ choice: Choice) -> Bool {
        switch choice {
        case .wait: true
        case .pull: leadership?.promotion.hasRepeatedPull == true
        case .promote: false
        }
    }

    func choose(with override: Override?) -> Choice {
        guard let document, let promotion = leadership?.promotion else {
            return .wait("the cluster has not been bootstrapped yet")
        }
        // The voters may have changed since the majority froze.
        guard let since = promotion.majorityFrozenAt, document.voters.isMajority(promotion.isFinal) else {
            return .wait(
                "before a promotion, a majority of the voters must stop replication and report their "
                    + "WAL position; waiting for "
                    + "\(missing(document, promotion))"
            )
        }
        let positions = frozenPositions(document, promotion)
        let best = freshest(positions, document)
        let able = positions.filter { isEligible($0.0, document, promotion, override) }
        let eligible = successor(among: able, document, promotion)
        let isBound = document.durability.isQuorum && override == nil
        if isBound, let reason = missingSyncMembers(positions, document, promotion) {
            return .wait(reason)
        }
        guard let best, let eligible else {
            return .wait(nobodyMayLead(positions.map(\.0), promotion))
        }
        if !isBound, let reason = mustWait(for: best.position, document, promotion, since, override) {
            return .wait(reason)
        }
        let lag = isBound || override != nil ? nil : lagsTooMuch(eligible, best.position, document, promotion)
        // The successor fetches WAL that brings it within the allowed lag, however many pulls that takes.
        let canCatchUp =
            lag != nil && lagsTooMuch(best, best.position, document, promotion) == nil
            && !document.isUnopenedTip(best.position, of: best.member)
        let fuller =
            canCatchUp
            ? best : fullest(positions, beyond: eligible.position, document, promotion, isBound: isBound)
        if let fuller, document.isUnopenedTip(fuller.position, of: fuller.member) {
            // Only the member that began to open a timeline may continue from it.
            if isBound {
                return .wait(
                    "only \(fuller.member) may become the primary, because an unfinished promotion of "
                        + "\(fuller.member) has already started timeline \(fuller.position.timeline)"
                )
            }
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

    /// The member with the most WAL; the preferred one among equals.
    private func freshest(
        _ frozen: [(MemberID, Position)], _ document: ClusterDocument
    ) -> (member: MemberID, position: Position)? {
        var best: (member: MemberID, position: Position)?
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

    /// The freshest member that may lead. If that member is not ready or has much WAL to replay, it yields to
    /// one of higher merit that lacks no more WAL than can be fetched quickly. A member that would corrupt
    /// indexes yields however much WAL the other must fetch.
    private func successor(
        among able: [(MemberID, Position)], _ document: ClusterDocument, _ promotion: Promotion
    ) -> (member: MemberID, position: Position)? {
        guard let first = freshest(able, document), !isPaused,
            !document.isUnopenedTip(first.position, of: first.member)
        else { return freshest(able, document) }
        let canFetch = isPulling || !promotion.pulled.contains(first.member)
        let mostLack = mayMisreadData(first.member) ? .max : document.maximumLagOnFailover
        let near = able.filter { _, position in
            let lack = position.lsn.behind(first.position.lsn)
            return position == first.position || (canFetch && lack <= mostLack)
        }
        // The target of a switchover was chosen with its readiness known. Only the target itself insists on
        // fetching what it lacks, since one of release 0.4 would pass the term back.
        if let target = near.first(where: { $0.0 == document.switchover?.target }),
            target.0 == first.member || target.0 == me,
            !hasMuchToReplay(target.0) || replayTime(of: target.0) <= raft.timings.lease
        {
            return target
        }
        guard merit(of: first.member) < .best else { return first }
        let better = near.filter { merit(of: $0.0) > merit(of: first.member) && !wasAskedInVain($0.0) }
        let highest = better.map { merit(of: $0.0) }.max()
        return freshest(better.filter { merit(of: $0.0) == highest }, document) ?? first
    }

    /// Whether the member was recently given the term and did not take over. A mere preference for that
    /// member is not worth a second try.
    func wasAskedInVain(_ member: MemberID) -> Bool {
        failover.wasTransferred(to: member, within: raft.timings.lease * 10, at: now)
    }

    private func nobodyMayLead(_ frozen: [MemberID], _ promotion: Promotion) -> String {
        let barred = frozen.compactMap { member in
            promotion.answer(of: member)?.unpromotable.map { "\(member): \($0)" }
        }
        let why = barred.isEmpty ? "" : " (\(barred.joined(separator: "; ")))"
        return
            "no member can be promoted now. Each one that responded has no usable data or is ruled "
            + "out\(why). Bring back a suitable member. If a member is ruled out only by its tags, "
            + "`matriarch failover --force` shows how to promote it"
    }

    /// Decides between two members at the same position: the higher priority wins, else this member, which
    /// leads already.
    private func isPreferred(_ member: MemberID, to other: MemberID) -> Bool {
        guard let document, !isPaused else { return member == me }
        func priority(_ member: MemberID) -> Int {
            guard !wasAskedInVain(member), let record = document.member(member) else { return 0 }
            return record.isLeaving ? 0 : record.priority
        }
        let (mine, theirs) = (priority(member), priority(other))
        return mine == theirs ? member == me : mine > theirs
    }

    /// The freshest other member, to take over from a leader that still can't say where its own WAL ends
    /// after the freeze timeout, though a majority has frozen.
    var standIn: MemberID? {
        guard needsFreeze, !isPaused, raft.canPropose, isFenced, let document,
            let promotion = leadership?.promotion,
            !promotion.isKnown(me), now - promotion.startedAt > raft.timings.freezeTimeout,
            document.voters.isMajority(promotion.isFinal)
        else { return nil }
        let able = frozenPositions(document, promotion).filter { isEligible($0.0, document, promotion) }
        return document.freshest(of: able)?.member
    }

    private func isEligible(
        _ member: MemberID, _ document: ClusterDocument, _ promotion: Promotion, _ override: Override? = nil
    ) -> Bool {
        guard let record = document.member(member), document.voters.contains(member),
            record.region == document.primaryRegion
        else { return false }
        if let target = override?.target, target != member { return false }
        if record.neverLeads, document.voters.all != [member] {
            guard override?.target == member else { return false }
            // The member does not know yet that the override lifts its tags, so its objection is ignored.
            if !document.isNamed(member) { return true }
        }
        return promotion.answer(of: member)?.unpromotable == nil
    }

    private func missing(_ document: ClusterDocument, _ promotion: Promotion) -> String {
        document.voters.all.filter { !promotion.isFinal($0) }.map { member in
            switch promotion.answer(of: member)?.verdict {
            case .pending(let why), .refused(let why): "\(member) (\(why))"
            case .frozen, .noData: "\(member)"
            case nil: "\(member) (no answer)"
            }
        }.joined(separator: ", ")
    }

    /// Why to wait for a member that has not answered and may have more WAL; nil when waiting is over.
    private func mustWait(
        for best: Position, _ document: ClusterDocument, _ promotion: Promotion, _ since: Instant,
        _ override: Override?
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
        // This machine may be an old snapshot, and the others hear it only after its original's silence.
        if formerAddress != nil, peers.openBeacon == nil, !postgres.wasPrimary, override == nil,
            now - promotion.startedAt < silenceBeforeMove * 2 + settings.coldStartWait
        {
            return "\(me) has a new address, so it may have been restored from an old snapshot. Waiting "
                + "for the other members, which may have more WAL"
        }
        let grace = raft.timings.freezeGrace
        if now - since < grace {
            return "waiting \(grace.milliseconds) ms for the other members to report their WAL position"
        }
        return nil
    }

    /// The rule of mode `off`: a standby too far behind the last primary's known position is not promoted.
    private func lagsTooMuch(
        _ choice: (member: MemberID, position: Position), _ best: Position, _ document: ClusterDocument,
        _ promotion: Promotion
    ) -> String? {
        if let lack = lackOfSourceWAL(at: choice.position.lsn, document) { return lack }
        let lag = choice.position.lsn.behind(furthestKnown(best, document, promotion).lsn)
        guard lag > document.maximumLagOnFailover else { return nil }
        return "\(choice.member) is \(lag.byteSize) behind the last known WAL position. That exceeds "
            + "maximum_lag_on_failover (\(document.maximumLagOnFailover.byteSize)), so it is not "
            + "promoted. Bring back a member "
            + "that has the missing WAL; "
            + Node.wayOut
    }

    /// What an operator can do when a promotion could lose acknowledged writes.
    static let wayOut = "`matriarch failover --force` promotes anyway, and first shows what would be lost"

    /// The furthest position that the history is known to have reached, on any member.
    func furthestKnown(_ best: Position, _ document: ClusterDocument, _ promotion: Promotion) -> Position {
        var known = best
        // This also applies when the last primary itself has answered. Without valid data it reports no
        // position, and with a directory restored to an older state it has less WAL than it once reported.
        for line in promotion.answers {
            guard let position = line.answer.lastPrimary, document.standing(of: position) == .current
            else { continue }
            if document.isFresher(position, than: known) { known = position }
        }
        // The member that opened the current lineage had at least the WAL up to the switch LSN, whether or
        // not it reported that.
        if let lineage = document.currentLineage, let start = lineage.switchLSN {
            let opened = Position(timeline: lineage.timeline, lsn: start)
            if document.isFresher(opened, than: known) { known = opened }
        }
        if let begun = document.furthestReservation, document.isFresher(begun, than: known) { known = begun }
        if let upgrade = document.upgrade, upgrade.phase == .rolledBack, let end = upgrade.stoppedAt,
            document.isFresher(end, than: known)
        {
            known = end
        }
        return known
    }
}
