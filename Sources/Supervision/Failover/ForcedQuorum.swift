import Consensus

extension Rule {
    static let leftInVain = Rule(
        name: "left-in-vain",
        why:
            "This member rejoins the old cluster, which is still running: `matriarch quorum force` "
            + "produced no leader.",
        applies: { $0.raft.leaderLeftInVain != nil }, action: { _ in .startOver })

    static let awaitLeftBehind = Rule(
        name: "await-left-behind",
        why: "Promotion waits, because a primary excluded by `matriarch quorum force` may accept writes "
            + "until its lease expires.",
        applies: { $0.needsFreeze && $0.timeForLeftBehind > .zero },
        action: { node in
            let left = max(1, (node.timeForLeftBehind.milliseconds + 999) / 1000)
            return .wait(
                "waiting \(left) s before a promotion, to avoid two primaries: a member excluded by "
                    + "`matriarch quorum force` might still be running as primary")
        })
}

/// `matriarch quorum force`: going on without a majority that is gone for good (protocol: A new generation).
extension Node {
    /// The roles that the reachable survivors would get.
    private struct Remainder {
        var region: String
        /// The voters of the new generation.
        var voters: [MemberID] = []
        /// The synchronous set of the new generation.
        var syncMembers: [MemberID] = []
        /// Set when the only members that can lead are barred by their tags.
        var target: MemberID?
    }

    /// The member that gets the command decides on it, as there is no leader to ask.
    mutating func judgeNewGeneration(
        in wanted: String?, without told: [MemberID]?, _ consent: Consent?
    ) -> CommandAnswer {
        // A proxy may have missed a longer lease, under which the others still write.
        guard isMember(identity), !settings.member.isProxy,
            let known = raft.hard.accepted?.document,
            known.systemIdentifier != nil
        else {
            return .refused(
                "\(me) can't force a quorum, because it is a proxy member or does not belong to a "
                    + "bootstrapped cluster. Run the command on a surviving data member")
        }
        if let reason = livingOriginal ?? refusalBesideLeader { return .refused(reason) }
        if let answer = prematureForce(known) { return answer }
        let document = newcomers(known).reduce(known) { $0.redescribing($1) }
        let heard = document.members.map(\.id).filter(isReachable)
        let gone = document.members.map(\.id).filter { !heard.contains($0) }
        if let told, told.sorted() != gone {
            let reason = "the set of reachable members has changed since you confirmed: run the command again"
            return .tryAgain(reason)
        }
        let rest = remainder(of: document, heard, in: wanted ?? document.primaryRegion)
        guard let first = rest.voters.first else { return .refused(nobodyLeft(document, heard, rest.region)) }
        if let refusal = refusalToEndPause(of: [rest.target ?? first]) { return refusal }
        let loss = lossOfGeneration(document, heard, gone)
        let lines = loss + outlook(document, rest, gone)
        var answer = CommandAnswer(verdict: .accepted, lines: lines, target: first)
        answer.without = gone
        guard let consent else { return answer }
        let override = Override(.quorum, target: rest.target, consent, term: raft.term, loss: loss)
        record(
            .forcedQuorum, .alarm,
            "\(consent.by) forced a quorum without \(names(gone)): \(loss.joined(separator: "; "))")
        if isExcluded { endExclusion() }
        drive(
            .force(
                document.beginningGeneration(
                    without: gone, rest.voters, rest.syncMembers, rest.region, override, me)))
        answer.document = raft.hard.acceptedVersion
        return answer
    }

    private var refusalBesideLeader: String? {
        // A leader that has missed several heartbeats may be gone.
        if rollback.verdict?.isLed == true {
            return "there is no need to force a quorum: the cluster has a leader, which will make \(me) "
                + "a working member again automatically"
        }
        guard let leader = heardLeader, isLeader || now - raft.lastHeard < raft.timings.lease / 2 else {
            return nil
        }
        return
            "\(leader) is the leader, so a majority is reachable. If no member is promoted, "
            + "`matriarch status` shows why, and `matriarch failover --force` "
            + "promotes one anyway"
    }

    /// Tells the operator to try again while an ordinary election may still succeed and lose nothing.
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

    /// The records that members report of themselves, which no leader was there to put into the document.
    private func newcomers(_ document: ClusterDocument) -> [Member] {
        ([ownRecord] + claimants).filter { document.instance(of: $0.id) == $0.instance }
    }

    /// Whether the member is at another address than the document says, and so does not stand for election.
    private func hasMoved(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        newcomers(document).contains { $0.id == member && isElsewhere($0) }
    }

    private func mayLead(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        guard let record = document.member(member) else { return false }
        return record.region == document.primaryRegion && !record.neverLeads
    }

    private func holdsValidData(_ member: MemberID) -> Bool {
        member == me ? store.data.state == .valid : report(of: member)?.report.dataState == .valid
    }

    /// Whether the member's WAL allows a promotion: it must not be on a timeline that was abandoned, or that
    /// another member began to open.
    private func isPartOfHistory(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        position(of: member).map { document.counts($0, of: member) } ?? true
    }

    private func position(of member: MemberID) -> Position? {
        member == me
            ? postgres.report?.position ?? postgres.report?.settled : report(of: member)?.report.position
    }

    private func isFit(_ member: MemberID) -> Bool {
        member == me ? unfitToTakeOver == nil : report(of: member)?.report.unfit == nil
    }

    /// Picks the largest odd set of voters in the region. Members that may lead come first, and among them
    /// those that are fit now.
    private func remainder(
        of document: ClusterDocument, _ heard: [MemberID], in region: String
    ) -> Remainder {
        var rest = Remainder(region: region)
        let there = heard.compactMap(document.member).filter { $0.region == region && !$0.isLeaving }
        let whole = there.filter { holdsValidData($0.id) && isPartOfHistory($0.id, document) }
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
            // The member that is to lead must be a voter.
            if let target = rest.target, !rest.voters.contains(target) { rest.voters = [target] }
        }
        return rest
    }

    private func freshest(
        of members: [MemberID], _ document: ClusterDocument
    ) -> (member: MemberID, position: Position)? {
        let held = members.filter(holdsValidData).compactMap { member in
            position(of: member).map { (member, $0) }
        }
        return document.freshest(of: held)
    }

    private func nobodyLeft(_ document: ClusterDocument, _ heard: [MemberID], _ region: String) -> String {
        let others = heard.filter(holdsValidData).compactMap(document.member).map(\.region)
            .filter { $0 != region }
        let text = "no reachable member of region \(region) holds valid data"
        guard let other = others.min() else { return text }
        return text + ": to continue in region \(other), add `--region \(other)`"
    }

    private func lossOfGeneration(
        _ document: ClusterDocument, _ heard: [MemberID], _ gone: [MemberID]
    ) -> [String] {
        guard let held = freshest(of: heard, document) else {
            return ["the WAL positions of the surviving members are not known"]
        }
        var known = held.position
        for place in gone.compactMap({ report(of: $0)?.report.position })
            + [peers.lastPrimary].compactMap({ $0 })
        where document.standing(of: place) == .current && document.isFresher(place, than: known) {
            known = place
        }
        return lossText(held: held, known: known, away: gone, document)
    }

    private func outlook(_ document: ClusterDocument, _ rest: Remainder, _ gone: [MemberID]) -> [String] {
        let voters: String = "\(names(rest.voters)), in region \(rest.region)"
        var lines: [String] = [
            rest.voters.count == 1
                ? "the only voter will be \(voters), and it will be promoted"
                : "the new voters will be \(voters), and the one with the most WAL will be promoted"
        ]
        if rest.syncMembers.count == 1, let last = rest.syncMembers.first,
            last == me
                ? isKeptBehind
                : report(of: last)?.report.unfitCode == .keptBehind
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
                    + "At most \(Divergence.keptBytes.byteSize) of their WAL is saved in "
                    + "<data_directory>.diverged/",
            ]
        }
        return lines
    }

    private func names(_ members: [MemberID]) -> String { members.map(\.name).joined(separator: ", ") }

    /// What an operator can do when this member hears neither a leader nor a majority; nil otherwise.
    var forsakenReason: String? {
        if let known = duplicateBlockage ?? rollbackBlockage ?? relocationBlockage {
            return "\(known.reason): \(known.remedy ?? "")"
        }
        guard raft.isForsaken, isInCluster, let document = raft.hard.accepted?.document,
            document.systemIdentifier != nil, !document.voters.isMajority(isReachable)
        else { return nil }
        let silent = document.voters.all.filter { !isReachable($0) }
        return
            "no majority of the voters is reachable (no answer from \(names(silent))). Bring them back. If "
            + "they are gone for good, `matriarch quorum force` continues without them, and first shows what "
            + "would be lost"
    }

    /// The leader sends the document to the members that were left behind. They may have forced a quorum of
    /// their own, and then never ask.
    mutating func tellLeftBehind() {
        guard isLeader, raft.isGenerationCommitted, let entry = raft.hard.committed,
            failover.takeTurnToTellLeftBehind(at: now)
        else { return }
        let offer = Message.offer(term: raft.term, entry, committed: entry.version)
        for member in entry.document.leftBehind {
            sendWhenDurable(
                .send(Envelope(cluster: clusterID, body: .consensus(offer)), to: .member(member.id)))
        }
    }

    /// Records the lineages that a change of generation dropped. The members that were left behind may have
    /// promoted a standby meanwhile, on a timeline that the history lacks or uses for another promotion.
    mutating func noteLostBranches(of former: Entry<ClusterDocument>) {
        guard let document, Generation(of: former.version.term) != raft.generation else { return }
        // A member that was left behind may have followed other primaries under the same timeline numbers.
        let hasTwin = former.document.lineages.contains { own in
            guard let begin = own.switchLSN, let other = document.lineage(own.timeline) else { return false }
            return other.epoch == own.epoch && other.switchLSN.map { $0 != begin } == true
        }
        if hasTwin || !isMember(identity) { doubtOwnHistory() }
        let lost = former.document.lineages.filter { document.lineage($0.timeline)?.epoch != $0.epoch }
        guard !lost.isEmpty else { return }
        var record = store.data
        record.lostBranches = lost
        write(record)
    }

    func isOnLostBranch(_ position: Position) -> Bool {
        store.data.lostBranches?.contains { $0.timeline == position.timeline } ?? false
    }

    var holdsLostBranch: Bool {
        (postgres.report?.position ?? postgres.report?.settled).map(isOnLostBranch) ?? false
    }

    /// Called once the local WAL follows the open history. Other uses of these timeline IDs no longer matter.
    mutating func forgetLostBranches() {
        guard store.data.lostBranches != nil else { return }
        var record = store.data
        record.lostBranches = nil
        write(record)
    }

    /// How much longer a primary that a forced quorum left behind may take writes.
    ///
    /// That primary may be alive, and may only just have lost the last voter that heard of the new
    /// generation. The promises of its voters do not bind the new generation, so the leader waits out its
    /// lease. A pending change of the lease may have taken effect there unseen, so the longer lease counts.
    var timeForLeftBehind: Duration {
        guard let document, document.pendingOverride?.kind == .quorum, let promotion = leadership?.promotion
        else { return .zero }
        let lease = max(document.leaseMilliseconds, document.wantedLeaseMilliseconds ?? 0)
        return max(.zero, Timings.promise(of: .milliseconds(lease)) - (now - promotion.startedAt))
    }
}

extension ClusterDocument {
    /// Timeline IDs to skip, because the members that were left behind may go on promoting unheard.
    private static let timelinesLeftOut: Timeline = 8

    /// The document of a new generation without the members in `gone`.
    func beginningGeneration(
        without gone: [MemberID], _ voters: [MemberID], _ syncMembers: [MemberID], _ region: String,
        _ override: Override,
        _ me: MemberID
    ) -> ClusterDocument {
        var next = self
        let place = members.firstIndex { $0.id == me } ?? 0
        next.maximumTimeline += ClusterDocument.timelinesLeftOut * Timeline(place + 1)
        next.generation += 1
        next.voters = Voters(voters)
        next.primaryRegion = region
        next.durability.current = Durability.SyncSet(syncMembers)
        next.durability.next = nil
        (next.switchover, next.loan, next.pause) = (nil, nil, nil)
        for member in gone { next.remove(member, isLeftBehind: self.member(member)?.isLeaving != true) }
        next.overrides.append(override)
        return next
    }
}
