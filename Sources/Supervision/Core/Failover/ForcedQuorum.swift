import Consensus

/// The rules that apply after `matriarch quorum force`, the command that lets the reachable members continue
/// without a majority of the voters.
extension Rule {
    static let leftInVain = Rule(
        name: "left-in-vain",
        why:
            "This member rejoins the old cluster, which is still running: `matriarch quorum force` "
            + "produced no leader.",
        applies: { $0.raft.survivingOlderLeader != nil }, action: { _ in .startOver })

    static let awaitLeftBehind = Rule(
        name: "await-left-behind",
        why: "Promotion waits, because a primary excluded by `matriarch quorum force` may accept writes "
            + "until its lease expires.",
        applies: { $0.needsFreeze && $0.leftBehindLeaseRemaining > .zero },
        action: { node in
            let left = max(1, (node.leftBehindLeaseRemaining.milliseconds + 999) / 1000)
            return .wait(
                "waiting \(left) s before a promotion, to avoid two primaries: a member excluded by "
                    + "`matriarch quorum force` might still be running as primary")
        })
}

/// Implements `matriarch quorum force`, which continues the cluster after a majority of the voters is
/// permanently lost (protocol: A new generation).
///
/// The command starts a new *generation*: a cluster document with a new set of voters, whose votes are never
/// counted together with those of the old voters. The unreachable members are removed, and are said to be
/// *left behind*.
extension Node {
    /// The roles that the reachable members would have after a forced quorum.
    private struct SurvivorRoles {
        /// The primary region after the forced quorum.
        var region: String
        /// The voters after the forced quorum; empty if no member of the region could become the primary.
        var voters: [MemberID] = []
        /// The members of the synchronous set after the forced quorum, including the future primary.
        var syncMembers: [MemberID] = []
        /// The member to promote despite its tags. It is nil unless tags exclude every member that could
        /// otherwise be promoted.
        var target: MemberID?
    }

    /// Handles `matriarch quorum force`. The member that receives the command decides by itself, because
    /// there is no Raft leader to ask.
    ///
    /// - Parameter wanted: the region in which to continue; nil for the current primary region.
    /// - Parameter told: the unreachable members that the operator was shown, or nil. The operator must try
    ///   again if that list has changed.
    /// - Parameter consent: nil for a dry run, which only reports what would happen.
    mutating func handleForceQuorumCommand(
        in wanted: String?, without told: [MemberID]?, _ consent: DataLossConsent?
    ) -> CommandAnswer {
        // A proxy member is refused because it may have missed a change to a longer lease. The new leader
        // would then wait too briefly, and promote while the old primary still accepts writes.
        guard isMember(identity), !settings.member.isProxy,
            let known = raft.hard.accepted?.document,
            known.systemIdentifier != nil
        else {
            return .refused(
                "\(me) can't force a quorum, because it is a proxy member or does not belong to a "
                    + "bootstrapped cluster. Run the command on a surviving data member")
        }
        if let reason = refusalWhileOriginalRuns ?? refusalBesideLeader { return .refused(reason) }
        if let answer = prematureForce(known) { return answer }
        let document = selfReportedMembers(known).reduce(known) { $0.redescribing($1) }
        let heard = document.members.map(\.id).filter(isReachable)
        let gone = document.members.map(\.id).filter { !heard.contains($0) }
        if let told, told.sorted() != gone {
            let reason = "the set of reachable members has changed since you confirmed: run the command again"
            return .tryAgain(reason)
        }
        let rest = remainder(of: document, heard, in: wanted ?? document.primaryRegion)
        guard let first = rest.voters.first else { return .refused(nobodyLeft(document, heard, rest.region)) }
        if let refusal = refusalToEndPause(of: [rest.target ?? first]) { return refusal }
        let loss = lossOfGeneration(document, heard, gone, rest)
        let lines = loss + outlook(document, rest, gone)
        var answer = CommandAnswer(verdict: .accepted, lines: lines, target: first)
        answer.without = gone
        guard let consent else { return answer }
        let override = OperatorOverride(.quorum, target: rest.target, consent, term: raft.term, loss: loss)
        record(
            .forcedQuorum, .alarm,
            "\(consent.by) forced a quorum without \(names(gone)): \(loss.joined(separator: "; "))")
        if isExcluded { endExclusion() }
        stepRaft(
            .force(
                document.beginningGeneration(
                    without: gone, rest.voters, rest.syncMembers, rest.region, override, me)))
        answer.document = raft.hard.acceptedVersion
        return answer
    }

    /// The reason to refuse a forced quorum because the cluster still has a Raft leader; nil if no leader is
    /// known.
    private var refusalBesideLeader: String? {
        if rollback.verdict?.isLed == true {
            return "there is no need to force a quorum: the cluster has a leader, which will make \(me) "
                + "a working member again automatically"
        }
        // A leader that has been silent for half a lease has missed several heartbeats and may be gone, so it
        // is no reason to refuse.
        guard let leader = heardLeader, isLeader || now - raft.lastHeard < raft.timings.lease / 2 else {
            return nil
        }
        return
            "\(leader) is the leader, so a majority is reachable. If no member is promoted, "
            + "`matriarch status` shows why, and `matriarch failover --force` "
            + "promotes one anyway"
    }

    /// Returns an answer that asks the operator to try again, as long as a normal election may still succeed
    /// without losing data. Returns nil once forcing a quorum is justified.
    private func prematureForce(_ document: ClusterDocument) -> CommandAnswer? {
        if !isForsaken {
            let left = raft.timeoutForLeader - (now - raft.lastHeard)
            let reason =
                "a quorum can't be forced yet: a leader was reachable a moment ago, so a normal "
                + "election may still succeed. If none does, try again in "
                + "\(left.milliseconds / 1000 + 1) s"
            return .tryAgain(reason)
        }
        guard duplicates.original == nil,
            document.voters.isMajority({
                isReachable($0) && !hasMoved($0, document) && !isWaitingAsRolledBack($0)
            }),
            document.voters.all.contains(where: {
                isReachable($0) && holdsValidData($0) && isPartOfHistory($0, document)
                    && mayLead($0, document) && !hasMoved($0, document) && isFit($0)
            })
        else { return nil }
        let there = names(document.voters.all.filter(isReachable))
        let reason =
            "a majority of the voters is reachable (\(there)): they will elect a leader automatically"
        return .tryAgain(reason)
    }

    /// Returns the member records with which this member and the other leaderless members describe
    /// themselves. They can be newer than the records in `document`, because there was no leader to update
    /// the document.
    private func selfReportedMembers(_ document: ClusterDocument) -> [Member] {
        ([ownRecord] + claimants).filter { document.instance(of: $0.id) == $0.instance }
    }

    /// Whether `member` runs at a different address than `document` records for it. Such a member does not
    /// stand for election.
    private func hasMoved(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        selfReportedMembers(document).contains { $0.id == member && isElsewhere($0) }
    }

    private func mayLead(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        guard let record = document.member(member) else { return false }
        return record.region == document.primaryRegion && !record.neverLeads
    }

    private func holdsValidData(_ member: MemberID) -> Bool {
        member == me ? store.data.state == .valid : peers.report(of: member)?.report.dataState == .valid
    }

    /// Whether the WAL of `member` allows its promotion. The WAL must not be on a timeline that was
    /// abandoned, or that another member's unfinished promotion created. The result is true if the member's
    /// WAL position is unknown.
    private func isPartOfHistory(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        position(of: member).map { document.counts($0, of: member) } ?? true
    }

    /// Returns those of `members` with whose data the cluster should continue. These are the members whose
    /// WAL is on a later timeline than the document knows, or else those whose WAL is part of the history.
    private func holders(among members: [MemberID], _ document: ClusterDocument) -> [MemberID] {
        let later = document.beyondRecord(among: positions(of: members)).map(\.0).filter(isFit)
        return later.isEmpty ? members.filter { holdsValidData($0) && isPartOfHistory($0, document) } : later
    }

    /// Returns the WAL positions of those of `members` that have valid data, the highest timeline first.
    private func positions(of members: [MemberID]) -> [(MemberID, WALPosition)] {
        members.filter(holdsValidData).compactMap { member in position(of: member).map { (member, $0) } }
            .sorted { $0.1.isBeyond($1.1) }
    }

    private func position(of member: MemberID) -> WALPosition? {
        member == me
            ? postgres.report?.position ?? postgres.report?.finalWALPosition
            : peers.report(of: member)?.report.position
    }

    private func isFit(_ member: MemberID) -> Bool {
        member == me ? unfitToTakeOver == nil : peers.report(of: member)?.report.unfit == nil
    }

    /// Assigns the roles after a forced quorum to the reachable members (`heard`) of `region`. The voters are
    /// the largest possible set of odd size. Members that may lead are taken first, starting with those that
    /// are fit to take over now, then members that are excluded by their tags, and then witnesses.
    private func remainder(
        of document: ClusterDocument, _ heard: [MemberID], in region: String
    ) -> SurvivorRoles {
        var rest = SurvivorRoles(region: region)
        let there = heard.compactMap(document.member).filter { $0.region == region && !$0.isLeaving }
        // Diverged WAL is the last resort.
        let usable =
            holders(among: heard, document).isEmpty
            ? positions(of: there.map(\.id)).map(\.0).filter(isFit)
            : holders(among: there.map(\.id), document)
        let whole = usable.compactMap(document.member)
        let willing = whole.filter { !$0.neverLeads }
        let able = willing.filter { isFit($0.id) } + willing.filter { !isFit($0.id) }
        let barred = whole.filter { $0.kind == .data && $0.neverLeads }
        guard !able.isEmpty || !barred.isEmpty else { return rest }
        let pool = able + barred + there.filter { $0.kind == .witness && !$0.isProxy }
        rest.voters = pool.prefix(pool.count.isMultiple(of: 2) ? pool.count - 1 : pool.count).map(\.id)
        rest.syncMembers = able.map(\.id)
        if able.isEmpty {
            rest.target = freshest(of: barred.map(\.id), document)?.member
            rest.syncMembers = rest.target.map { [$0] } ?? []
            // Only a voter can be elected, so the member that is to be promoted must be a voter.
            if let target = rest.target, !rest.voters.contains(target) { rest.voters = [target] }
        }
        return rest
    }

    private func freshest(
        of members: [MemberID], _ document: ClusterDocument
    ) -> (member: MemberID, position: WALPosition)? {
        let held = positions(of: members)
        return document.freshest(of: held.filter { document.counts($1, of: $0) }) ?? held.first
    }

    /// Returns the error message for the case that no reachable member of `region` has valid data.
    private func nobodyLeft(_ document: ClusterDocument, _ heard: [MemberID], _ region: String) -> String {
        let others = holders(among: heard, document).compactMap(document.member).map(\.region)
            .filter { $0 != region }
        let text = "no reachable member of region \(region) holds valid data"
        guard let other = others.min() else { return text }
        return text + ": to continue in region \(other), add `--region \(other)`"
    }

    /// Returns the lines that tell the operator what is lost if the `heard` members continue without the
    /// `gone` members.
    private func lossOfGeneration(
        _ document: ClusterDocument, _ heard: [MemberID], _ gone: [MemberID], _ rest: SurvivorRoles
    ) -> [String] {
        // The promoted member fetches WAL from the others only if its own WAL is part of the history.
        let canFetch = rest.syncMembers.allSatisfy { isPartOfHistory($0, document) }
        let sources = canFetch ? heard.filter { isPartOfHistory($0, document) } : rest.syncMembers
        guard let held = freshest(of: sources, document) else {
            return ["the WAL positions of the surviving members are not known"]
        }
        var known = held.position
        for place in gone.compactMap({ peers.report(of: $0)?.report.position })
            + [peers.lastPrimary].compactMap({ $0 })
        where document.historyRelation(of: place) == .current && document.isFresher(place, than: known) {
            known = place
        }
        var lines = lossText(held: held, known: known, away: gone, document)
        for (member, end) in document.beyondRecord(among: positions(of: heard))
        where end.isBeyond(held.position) {
            lines.append(
                "\(member) has newer WAL, up to \(end), which the cluster can't continue with. The writes in "
                    + "that WAL are discarded: first copy any data that you need from \(member)")
        }
        let candidates = gone.filter { mayLead($0, document) }
        if let last = document.primary?.member, heard.contains(last), !candidates.isEmpty,
            !document.voters.isMajority(heard.contains)
        {
            lines.append(
                "a member that is not reachable (\(names(candidates))) may have replaced \(last) as the "
                    + "primary, unknown to \(me). Any writes that such a primary has accepted are lost")
        }
        return lines
    }

    /// Returns the lines that tell the operator the result and the risks of the forced quorum.
    private func outlook(_ document: ClusterDocument, _ rest: SurvivorRoles, _ gone: [MemberID]) -> [String] {
        let voters: String = "\(names(rest.voters)), in region \(rest.region)"
        var lines: [String] = [
            rest.voters.count == 1
                ? "the only voter will be \(voters), and it will be promoted"
                : "the new voters will be \(voters), and the one with the most WAL will be promoted"
        ]
        if rest.syncMembers.count == 1, let last = rest.syncMembers.first,
            last == me
                ? isKeptBehind
                : peers.report(of: last)?.report.unfitCode == .keptBehind
                    || document.member(last)?.isDelayed == true
        {
            lines.append(
                "\(last) will stop being a delayed standby and replay all its WAL: first copy any data that "
                    + "you need from it"
            )
        }
        if !gone.isEmpty {
            lines += [
                "you risk two primaries, because \(names(gone)) may still be running, cut off from "
                    + "this node. A primary among them keeps accepting writes while a majority of the "
                    + "old voters (\(names(document.voters.all))) renews its lease, and then until that "
                    + "lease expires. First make sure that the cut-off members are switched off",
                "a member that comes back rejoins as a new member. Writes that only it has are discarded. "
                    + "At most \(WALDivergence.keptBytes.byteSize) of their WAL is saved in "
                    + "<data_directory>.diverged/",
            ]
        }
        return lines
    }

    private func names(_ members: [MemberID]) -> String { members.map(\.name).joined(separator: ", ") }

    /// A message that tells the operator why this member hears neither a Raft leader nor a majority of the
    /// voters, and what to do. Nil when the member is not in that situation.
    var noMajorityAdvice: String? {
        if let known = identityBlockage {
            return "\(known.reason): \(known.remedy ?? "")"
        }
        guard raft.hasLeaderTimedOut, isInCluster, let document = raft.hard.accepted?.document,
            document.systemIdentifier != nil, !document.voters.isMajority(isReachable)
        else { return nil }
        let silent = document.voters.all.filter { !isReachable($0) }
        return
            "no majority of the voters is reachable (no answer from \(names(silent))). Bring them back. If "
            + "they are gone for good, `matriarch quorum force` continues without them, and first shows what "
            + "would be lost"
    }

    /// On the Raft leader, sends the committed cluster document to the members that a forced quorum excluded.
    /// Those members may have forced a quorum of their own, in which case they would never ask for the
    /// document.
    mutating func tellLeftBehind() {
        guard isLeader, raft.isGenerationCommitted, let entry = raft.hard.committed,
            failover.takeTurnToTellLeftBehind(at: now)
        else { return }
        let offer = Message.offer(term: raft.term, entry, committed: entry.version)
        for member in entry.document.leftBehind {
            sendWhenDurable(
                .send(PeerMessage(cluster: clusterID, body: .consensus(offer)), to: .member(member.id)))
        }
    }

    /// Stores the promotions (`TimelineRecord` records) that the `former` document had and that the document
    /// of a new generation lacks. Members that a forced quorum excluded may have promoted a standby in the
    /// meantime. The cluster's history then lacks that timeline, or uses its ID for another promotion.
    mutating func noteLostBranches(of former: Entry<ClusterDocument>) {
        guard let document, Generation(of: former.version.term) != raft.generation else { return }
        // A member that was excluded may have followed a different primary under the same timeline ID, so its
        // timeline IDs don't prove that its WAL is part of the cluster's history.
        let hasTwin = former.document.lineages.contains { own in
            guard let begin = own.switchLSN, let other = document.lineage(own.timeline) else { return false }
            return other.epoch == own.epoch && other.switchLSN.map { $0 != begin } == true
        }
        if hasTwin || !isMember(identity) { markDataUnproven() }
        let lost = former.document.lineages.filter { document.lineage($0.timeline)?.epoch != $0.epoch }
        guard !lost.isEmpty else { return }
        var record = store.data
        record.lostBranches = lost
        write(record)
    }

    /// Whether the local WAL ends on a timeline that a forced quorum dropped from the cluster's history.
    var holdsLostBranch: Bool {
        (postgres.report?.position ?? postgres.report?.finalWALPosition).map(store.data.isOnLostBranch)
            ?? false
    }

    /// Forgets the timelines that a forced quorum dropped. This is called once the local Postgres follows the
    /// cluster's current history, after which other uses of the same timeline IDs no longer matter.
    mutating func forgetLostBranches() {
        guard store.data.lostBranches != nil else { return }
        var record = store.data
        record.lostBranches = nil
        write(record)
    }

    /// How much longer the Raft leader must wait before a promotion, because a primary that a forced quorum
    /// excluded may still accept writes. The value is zero when no wait is needed.
    ///
    /// The old primary may be alive, and a voter may have renewed its lease just before that voter learned of
    /// the forced quorum. The old voters' promises to elect no other leader do not bind the new voters, so
    /// the new leader must wait for that lease to expire. A pending change of the lease duration may have
    /// taken effect among the excluded members, so the longer of the two durations is used.
    fileprivate var leftBehindLeaseRemaining: Duration {
        guard let document, document.pendingOverride?.kind == .quorum, let promotion = leadership?.promotion
        else { return .zero }
        let lease = max(document.leaseMilliseconds, document.wantedLeaseMilliseconds ?? 0)
        let elapsed: Duration = now - promotion.startedAt
        return max(.zero, Timings.promise(of: .milliseconds(lease)) - elapsed)
    }
}

extension ClusterDocument {
    /// The number of timeline IDs that a forced quorum skips, multiplied by the forcing member's place in the
    /// member list. The excluded members may continue to promote standbys unnoticed, and would otherwise use
    /// the same IDs.
    static let timelinesLeftOut: Timeline = 8

    /// Returns the cluster document that a forced quorum starts with. It has the given voters, synchronous
    /// set and primary region, and lacks the members in `gone`. Any switchover or pause is cancelled.
    func beginningGeneration(
        without gone: [MemberID], _ voters: [MemberID], _ syncMembers: [MemberID], _ region: String,
        _ override: OperatorOverride,
        _ me: MemberID
    ) -> ClusterDocument {
        var next = self
        let place = members.firstIndex { $0.id == me } ?? 0
        next.maximumTimeline += ClusterDocument.timelinesLeftOut * Timeline(place + 1)
        next.generation += 1
        next.voters = Voters(voters)
        next.primaryRegion = region
        next.durability.current = SyncQuorum.SyncSet(syncMembers)
        next.durability.next = nil
        next.switchover = nil
        next.loan = nil
        next.pause = nil
        for member in gone { next.remove(member, isLeftBehind: self.member(member)?.isLeaving != true) }
        next.overrides.append(override)
        return next
    }
}

extension LocalDataRecord {
    /// Whether `position` is on a timeline that a forced quorum dropped from the cluster's history.
    func isOnLostBranch(_ position: WALPosition) -> Bool {
        lostBranches?.contains { $0.timeline == position.timeline } ?? false
    }
}
