import Consensus
import Supervision

/// I9, I27: whoever is promoted holds the most of all voters who were frozen; a majority of them was; and in
/// asynchronous mode it is not further behind than the settings allow.
///
/// Asynchronous mode may lose what no frozen member had. What was lost is counted, not forbidden.
struct PromotionChecker: Checker {
    let name = "I9 I27 promotion"
    let sights: [Sight] = [.message, .write, .history]

    private struct Answer {
        let from: MemberID
        let answer: FreezeAnswer
        /// A member names the system only once it has heard of an upgrade. Until then its data tells.
        let system: UInt64?
        /// Where its last complete record truly ended.
        let held: LSN
        /// Whether it holds WAL beyond that, which it can't replay.
        let isDamaged: Bool
    }

    private var heard: [MemberID: [Term: [Answer]]] = [:]
    private var judged: [UInt64?: [Timeline]] = [:]

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        switch seen {
        case .delivered(let machine, let envelope, let from):
            guard case .frozen(let answer) = envelope.body else { return nil }
            let system = answer.system ?? from.postgres.directory?.systemIdentifier
            let held = from.postgres.directory.map { world.wal.whole($0.log).end }
            heard[machine.id, default: [:]][answer.term, default: []].append(
                Answer(
                    from: from.id, answer: answer, system: system, held: held ?? .zero,
                    isDamaged: from.postgres.directory?.unreplayable != nil))
            return nil
        case .persisting(let machine, let state):
            guard let document = state.hard.accepted?.document, let lineage = document.currentLineage,
                lineage.status == .reserved, lineage.epoch == state.hard.term, lineage.member == machine.id,
                lineage.parent != nil, judged[document.systemIdentifier]?.contains(lineage.timeline) != true
            else { return nil }
            judged[document.systemIdentifier, default: []].append(lineage.timeline)
            return judge(machine, document, lineage, world)
        case .promoted(let machine, let from, let log):
            let lineage = machine.agent.node?.document?.lineage(world.wal.timeline(of: log))
            if let lineage,
                from.end < lineage.startLSN ?? .zero || machine.postgres.claimedParent != lineage.parent
            {
                return
                    "\(machine.id) leaves \(machine.postgres.claimedParent) at \(from.end), not as reserved"
            }
            world.tally.promotions += 1
            world.tally.lostWrites += lost(by: log, of: machine, world)
            return nil
        default: return nil
        }
    }

    private func judge(
        _ machine: Machine, _ document: ClusterDocument, _ lineage: TimelineRecord, _ world: World
    ) -> String? {
        // Positions of another system identifier say nothing of this history.
        let answers = (heard[machine.id]?[lineage.epoch] ?? []).filter {
            document.upgrade == nil || $0.system == document.systemIdentifier
        }
        let isMajority = document.voters.isMajority { voter in
            // A witness has nothing to freeze: whatever it said would be that.
            voter == machine.id || document.member(voter)?.kind == .witness
                || answers.contains { $0.from == voter && $0.answer.isFinal }
        }
        guard isMajority else { return "\(machine.id) chose itself before a majority was frozen" }
        let mine = machine.postgres.position
        let before = machine.agent.node?.document ?? document
        // An operator's override skips all but the majority and its freeze.
        if before.pendingOverride != nil { return nil }
        for answer in answers where document.voters.contains(answer.from) {
            guard case .frozen(var theirs) = answer.answer.verdict, answer.answer.dataState == .valid,
                answer.answer.isReset != true, isInHistory(theirs, of: answer.from, before)
            else { continue }
            // What a member can't replay is not its WAL, whatever it believed when it answered.
            if answer.isDamaged, answer.held <= mine.lsn { continue }
            theirs = rank(theirs, of: answer.from, before)
            guard document.isFresher(theirs, than: rank(mine, of: machine.id, before)) else { continue }
            // A member that can't be promoted gives up its data within the allowed lag; pulling comes later.
            let isWithinLag = mine.lsn.behind(theirs.lsn) <= document.maximumLagOnFailover
            if answer.answer.unpromotable != nil, isWithinLag { continue }
            return "\(machine.id) is promoted at \(mine), and \(answer.from) was frozen at \(theirs)"
        }
        // Files that hold more than the promoted member are no answer.
        let counted = answers.filter { $0.answer.endInFiles == nil || $0.held <= mine.lsn }
        // A standby cluster has acknowledged nothing itself, and owes all that it had of its source.
        if let end = before.source?.end {
            return mine.lsn < end.lsn
                ? "\(machine.id) is promoted at \(mine), before the source's \(end)" : nil
        }
        if !before.durability.allowsLoss { return countCopies(machine, counted, before, world) }
        let known =
            answers.compactMap(\.answer.lastPrimary).filter { isInHistory($0, of: nil, before) }.map(\.lsn)
            .max()
            ?? .zero
        guard mine.lsn.behind(known) <= document.maximumLagOnFailover else {
            return "\(machine.id) is promoted at \(mine), more than the allowed lag behind \(known)"
        }
        return nil
    }

    /// In mode `off`, the member of an unfinished promotion ranks by the position at which that promotion
    /// began.
    private func rank(_ position: WALPosition, of member: MemberID, _ before: ClusterDocument) -> WALPosition
    {
        guard before.durability.allowsLoss, before.isOnUnconfirmedTimeline(position, of: member),
            let parent = before.currentLineage?.parent, let start = before.currentLineage?.startLSN
        else { return position }
        return WALPosition(timeline: parent, lsn: start)
    }

    /// In every mode but `off`, enough standbys must be frozen for every acknowledged write to be among them,
    /// or one member has all of the last primary's WAL.
    private func countCopies(
        _ machine: Machine, _ answers: [Answer], _ before: ClusterDocument, _ world: World
    ) -> String? {
        if machine.postgres.directory?.origin != nil {
            return "\(machine.id) is promoted with WAL that was reset"
        }
        var copies: [MemberID] = machine.postgres.directory == nil ? [] : [machine.id]
        for answer in answers where answer.answer.dataState == .valid && answer.answer.isReset != true {
            guard let position = answer.answer.end else { continue }
            // Diverged WAL counts up to its fork, if the promoted member's WAL goes that far.
            let fork = before.divergence(of: position)?.fork.lsn
            let isWithin = fork.map { $0 <= machine.postgres.position.lsn } ?? false
            if isWithin || isInHistory(position, of: answer.from, before) { copies.append(answer.from) }
        }
        guard let last = before.primary?.member, !copies.contains(last) else { return nil }
        if let log = world.machine(last)?.postgres.directory?.log, let mine = machine.postgres.directory?.log,
            world.wal.contains(world.wal.whole(log), in: mine)
        {
            return nil
        }
        for rule in before.commitHolders {
            let there = rule.members.count { copies.contains($0) }
            if there >= rule.members.count - rule.acknowledgements { continue }
            return "\(machine.id) is promoted with \(there) copies frozen of \(rule)"
        }
        return nil
    }

    /// Whether the position lies in the history that the cluster had when it chose: what earlier failovers
    /// gave up is not lost again.
    private func isInHistory(_ position: WALPosition, of member: MemberID?, _ before: ClusterDocument) -> Bool
    {
        switch before.historyRelation(of: position) {
        case .current, .ancestor: true
        case .diverged, .unknown: member.map { before.isOnUnconfirmedTimeline(position, of: $0) } ?? false
        }
    }

    /// Acknowledged writes of any other directory's history that the new one does not hold and that were
    /// not given up before.
    private func lost(by log: Log, of machine: Machine, _ world: World) -> Int {
        var lost: Set<WriteID> = []
        for other in world.machines where other !== machine {
            guard let theirs = other.postgres.directory?.log else { continue }
            lost.formUnion(world.wal.writes(of: theirs, notIn: log).filter(world.clients.isAcknowledged))
        }
        return world.clients.giveUp(lost)
    }
}

extension FreezeAnswer {
    /// The member has given its final answer for the term.
    var isFinal: Bool {
        switch verdict {
        case .frozen, .noData, .refused: true
        case .pending: endInFiles != nil
        }
    }

    /// Where a frozen member says that its WAL ends, by replay or by its files.
    var end: WALPosition? {
        if case .frozen(let position) = verdict { position } else { endInFiles }
    }
}
