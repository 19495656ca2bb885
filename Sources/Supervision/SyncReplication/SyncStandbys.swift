import Consensus

extension Rule {
    static let collapseDurability = Rule(
        name: "collapse-durability",
        why: "No synchronous standby answers, so the primary continues without one. The primary "
            + "itself has every acknowledged write.",
        applies: { $0.mayChangeDurability && $0.mustCollapse },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            return .propose(document.collapsingDurability(to: node.me), "")
        })

    static let settleDurability = Rule(
        name: "settle-durability",
        why: "The new synchronous standbys have every acknowledged write, so they replace the old set.",
        applies: { $0.mayChangeDurability && $0.document?.durability.isJoint == true && $0.isSecured },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            return .propose(document.settlingDurability(), "")
        })

    static let changeDurability = Rule(
        name: "change-durability",
        why:
            "Standbys that stream and have valid data are made synchronous. Lost standbys are "
            + "removed from the synchronous set.",
        applies: { node in
            node.mayChangeDurability && node.jobs.background == nil && !node.isAboutToOpen()
                && node.document?.voters.isJoint == false
                && (node.desiredDurability.map { $0.members.count > 1 } ?? false)
        },
        action: { node in
            guard let document = node.document, let syncSet = node.desiredDurability else {
                return .wait(nil)
            }
            return .propose(document.beginning(syncSet, by: node.me), "")
        })
}

/// How the open primary maintains the synchronous set (protocol: Durability).
extension Node {
    /// The most lag with which a standby may join the synchronous set. Commits would wait for what it lacks.
    static let readyLag: UInt64 = 16 << 20

    /// Whether the document's durability binds a promotion, or is about to.
    var keepsSyncStandbys: Bool {
        guard writesAsPrimary, let durability = document?.durability else { return false }
        return durability.mode != .off
    }

    /// Every session and walsender uses the document's synchronous set, and enough standbys of the set hold
    /// all that was acknowledged before. Clients may then read that data, and the set may stand alone.
    var isSecured: Bool {
        guard let securedAt = postgres.securedAt, let document, let wanted = view.asPrimary,
            postgres.applied?.isPrimary == true,
            postgres.applied?.synchronousStandbys == wanted.synchronousStandbys
        else { return false }
        return holders(of: document.durability.target, from: securedAt)
            >= document.durability.target.acknowledgements
    }

    /// How many standbys of the set have flushed the WAL up to `lsn`.
    private func holders(of syncSet: Durability.SyncSet, from lsn: LSN) -> Int {
        syncSet.members.count { member in
            member != me && (progress(of: member)?.flushed).map { $0 >= lsn } ?? false
        }
    }

    /// What a valid standby has acknowledged to this Postgres. Nothing else reports under its name.
    func progress(of member: MemberID) -> StandbyProgress? {
        guard let name = document?.member(member)?.synchronousName else { return nil }
        return postgres.report?.standbys.first { $0.name == name }
    }

    func isConnected(_ member: MemberID) -> Bool { progress(of: member)?.state == "streaming" }

    /// Whether the member may be in the synchronous set, reachable or not: a silent member still has what it
    /// acknowledged.
    func mayCount(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        guard let record = document.member(member), record.kind == .data, !record.isLeaving else {
            return false
        }
        if member == me { return true }
        // The target of a switchover counts despite `nosync`, as a primary does.
        if record.tags.contains("nosync"), document.switchover?.target != member { return false }
        if view.hasCascades, wantedCascade(of: record, document) != nil { return false }
        // The member lost its state, and is rejoining as a new instance.
        if pendingJoins.contains(where: { $0.member.id == member && $0.member.instance != record.instance }) {
            return false
        }
        let isNear = record.region == countingRegion(document) && !record.neverLeads
        guard isNear || isWantedFar(record.region, document) else { return false }
        return report(of: member).map { $0.report.dataState == .valid } ?? true
    }

    /// An operator wants synchronous standbys in this region. That is ignored while the leadership moves,
    /// because the target region must be able to take over alone.
    private func isWantedFar(_ region: String, _ document: ClusterDocument) -> Bool {
        settings.synchronousRegions.contains(region) && document.wantedRegion == document.primaryRegion
            && document.loan == nil
    }

    /// The region of the synchronous standbys. In a region move it is the target's region, as long as the
    /// target is in the synchronous set or can join it.
    private func countingRegion(_ document: ClusterDocument) -> String {
        guard document.durability.isQuorum, let target = document.switchover?.target,
            isCaughtUp(target) || document.durability.target.members.contains(target) && !isDropDue
        else { return document.primaryRegion }
        return document.wantedRegion
    }

    /// The boot wait holds back a member's votes, and has no bearing on what it acknowledges.
    private func isReady(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        let isFit = report(of: member)?.report.unfitCode.map { $0 == .bootWait } ?? true
        return isFit && mayCount(member, document) && keepsUp(member)
    }

    private func isCaughtUp(_ member: MemberID) -> Bool {
        report(of: member)?.report.unfit == nil && keepsUp(member)
    }

    func keepsUp(_ member: MemberID) -> Bool {
        guard isReachable(member), isConnected(member), let flushed = progress(of: member)?.flushed,
            let mine = postgres.report?.position, report(of: member)?.report.unfitForQuorum == nil
        else { return false }
        return flushed.behind(mine.lsn) <= Node.readyLag
    }

    /// The condition of mode `auto`: three members with valid data in the primary region, whether or not
    /// their tags let them lead or be synchronous.
    private func hasThreeValidMembers(_ document: ClusterDocument) -> Bool {
        document.members.count { member in
            member.kind == .data && !member.isLeaving && member.region == document.primaryRegion
                && (member.id == me || keepsUp(member.id) || streamsByCascade(member.id))
        } >= 3
    }

    /// The synchronous set that fits the members as they are now; nil when no change is due.
    var desiredDurability: Durability.SyncSet? {
        guard keepsSyncStandbys, let document, !document.durability.isJoint else { return nil }
        let durability = document.durability
        let dropsSilent = durability.mode != .quorumStrict && isDropDue
        var members: [MemberID] = []
        for member in document.members.map(\.id) {
            let counts = durability.isQuorum && durability.current.members.contains(member)
            let stays = counts && mayCount(member, document) && (!dropsSilent || isConnected(member))
            if member == me || stays || isReady(member, document) { members.append(member) }
        }
        let syncSet = document.syncSet(of: spreadSyncMembers(members, document))
        if durability.mode == .automatic {
            if settings.unfitForQuorum != nil { return nil }
            return members.count >= 3 || hasThreeValidMembers(document) ? syncSet : nil
        }
        return syncSet == durability.current ? nil : syncSet
    }

    /// Notes at each step whether enough synchronous standbys are connected for a commit to be acknowledged.
    mutating func watchSyncStandbys() {
        syncReplication.observe(isShortOfStandbys: isShortOfStandbys, at: now)
    }

    private var isShortOfStandbys: Bool {
        // Without a majority no standby can be dropped, and they get their time when it is back.
        guard keepsSyncStandbys, !renewals.isOverdue(at: now), let syncSet = document?.durability.target
        else { return false }
        return syncSet.members.count { $0 != me && isConnected($0) } < syncSet.acknowledgements
    }

    /// Commits have waited long enough for silent standbys, or too few standbys are left to end the wait.
    var isDropDue: Bool {
        guard let since = syncReplication.shortOfStandbysSince, let syncSet = document?.durability.target
        else {
            return false
        }
        if now - since >= settings.syncDrop { return true }
        let heard = syncSet.members.count { $0 != me && (isConnected($0) || wasHeard($0)) }
        return heard < syncSet.acknowledgements
    }

    private func wasHeard(_ member: MemberID) -> Bool {
        let last = report(of: member)?.at ?? leadership?.roll.listensSince(member) ?? now
        return now - max(last, renewals.steadySince) < settings.syncDrop
    }

    /// Whether the synchronous set must shrink to the primary alone.
    ///
    /// Never while this member is not a voter: it could not be elected, and no other member could be
    /// promoted.
    var mustCollapse: Bool {
        guard keepsSyncStandbys, let document, document.voters.current.contains(me),
            document.voters.next?.contains(me) ?? true
        else { return false }
        let durability = document.durability
        if durability.isQuorum, !durability.counts(me) { return true }
        if durability.isJoint { return isDropDue }
        guard durability.isQuorum, durability.current.members.count > 1 else { return false }
        let isAnyoneLost = isDropDue || !durability.current.members.allSatisfy { mayCount($0, document) }
        return isAnyoneLost && desiredDurability?.members == [me]
    }

    /// Only the open primary of the current term knows what it acknowledged. Once a switchover has closed it
    /// to clients, the synchronous set no longer changes.
    var mayChangeDurability: Bool {
        writesAsPrimary && raft.canPropose && !switchover.isClosed
    }

    /// Records an event whenever the guarantee for acknowledged writes changes.
    mutating func tellDurability() {
        guard isLeader, let durability = document?.durability,
            let last = syncReplication.changed(to: durability),
            durability.isQuorum, !durability.isJoint, document?.source == nil,
            last.current != durability.current || last.mode != durability.mode
        else { return }
        let names = durability.current.members.filter { $0 != me }.map(\.name).joined(separator: ", ")
        if durability.current.acknowledgements == 0 {
            // The leader that commits a rollback leaves all to the reserve.
            let alone = holdsOtherSystem ? durability.current.members.first ?? me : me
            record(.durability, .warning, withoutStandby(alone))
        } else {
            let change =
                "the synchronous mode changed from \(last.mode.rawValue) to "
                + "\(durability.mode.rawValue): "
            let first = last.mode == durability.mode ? "" : change
            let need = durability.current.acknowledgements
            record(.durability, .notice, "\(first)commits on \(me) wait for \(need) of the standbys \(names)")
        }
    }

    private func withoutStandby(_ primary: MemberID) -> String {
        "no synchronous standby answers \(primary): "
            + (document?.leastAcknowledgements == 0
                ? "commits are not replicated synchronously, so no automatic failover is possible "
                    + "while \(primary) is down"
                : "commits are blocked until enough synchronous standbys answer")
    }

    /// The primary of a quorum mode has no synchronous standby.
    var durabilityProblem: Problem? {
        guard holdsPrimacy, let document, document.durability.isQuorum, document.source == nil,
            document.durability.current.acknowledgements == 0
        else { return nil }
        let others = document.members.filter {
            $0.id != me && document.carriesSlots($0) && !$0.tags.contains("nosync")
        }.map(\.id)
        var problem = Problem.alarm(
            .durability, withoutStandby(me), remedy: "bring a standby back, and keep \(me) running until then"
        )
        problem.absentees = others.map(\.name)
        let isPlanned = others.allSatisfy { member in
            plannedWork(of: member) == .stop
                || isReachable(member) && report(of: member)?.report.isProgressing == true
        }
        if isPlanned { return problem.routine(for: nil) }
        // A standby that is restarted, or that follows a new primary, is back soon.
        return others.contains(where: isReachable) ? problem.routine(for: .seconds(15)) : problem
    }
}
