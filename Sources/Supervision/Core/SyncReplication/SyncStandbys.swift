import Consensus

/// The rules by which the primary changes the *synchronous set*, which consists of the primary and the
/// standbys that its commits can wait for. A change first adds the new set beside the old one, and drops the
/// old set once the new standbys have every acknowledged write.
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
        applies: {
            $0.mayChangeDurability && $0.document?.durability.isJoint == true && $0.isSyncQuorumConfirmed
        },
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

/// Decides, on the running primary, which members belong in the synchronous set (protocol: Durability).
extension Node {
    /// Whether this member is the running primary and has to maintain a synchronous set. That is the case in
    /// every mode but `off`, including `auto`, which is about to become synchronous.
    private var keepsSyncStandbys: Bool {
        guard writesAsPrimary, let durability = document?.durability else { return false }
        return durability.mode != .off
    }

    /// Whether the newest synchronous set protects all data on this primary. Every session and walsender must
    /// use that set, and enough of its standbys must have all WAL that was written before the set took
    /// effect. Only then may clients read that data, and only then may an older set be dropped.
    var isSyncQuorumConfirmed: Bool {
        guard let securedAt = postgres.securedAt, let document, let wanted = view.asPrimary,
            postgres.applied?.isPrimary == true,
            postgres.applied?.synchronousStandbys == wanted.synchronousStandbys
        else { return false }
        return holders(of: document.durability.target, from: securedAt)
            >= document.durability.target.acknowledgements
    }

    /// Returns how many standbys of `syncSet` have flushed the WAL up to `lsn`.
    private func holders(of syncSet: SyncQuorum.SyncSet, from lsn: LSN) -> Int {
        syncSet.members.count { member in
            member != me && (progress(of: member)?.flushed).map { $0 >= lsn } ?? false
        }
    }

    /// Returns the WAL positions that `member` has confirmed to the local Postgres, or nil if the member is
    /// not connected under its synchronous application name. Only a standby with valid data connects under
    /// that name.
    func progress(of member: MemberID) -> StandbyProgress? {
        guard let name = document?.synchronousName(of: member) else { return nil }
        return postgres.report?.standbys.first { $0.name == name }
    }

    func isConnected(_ member: MemberID) -> Bool { progress(of: member)?.state == "streaming" }

    /// Whether `member` is allowed in the synchronous set. The member need not be reachable, because an
    /// unreachable member still has the WAL that it acknowledged.
    func mayCount(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        guard let record = document.member(member), record.kind == .data, !record.isLeaving else {
            return false
        }
        if member == me { return true }
        // The tag `nosync` is ignored for the target of a switchover, as it is for a primary.
        if record.tags.contains("nosync"), document.switchover?.target != member { return false }
        if mustStreamIndirectly(record, document) { return false }
        // A member that is joining again as a new instance has lost its state directory. One at a new address
        // may be an old snapshot. Neither is certain to have what the member has acknowledged.
        let isReplaced = pendingJoins.contains { request in
            request.member.id == member
                && (request.member.instance != record.instance
                    || request.member.peerAddress != record.peerAddress)
        }
        if isReplaced { return false }
        let isNear = record.region == countingRegion(document) && !record.neverLeads
        guard isNear || isWantedFar(record.region, document) else { return false }
        return peers.report(of: member).map { $0.report.dataState == .valid } ?? true
    }

    /// Whether an operator has asked for synchronous standbys in `region`. The request is ignored while a
    /// switchover moves the primary to another region or lends a vote to its target, because the target's
    /// region must be able to take over alone.
    private func isWantedFar(_ region: String, _ document: ClusterDocument) -> Bool {
        settings.synchronousRegions.contains(region) && document.wantedRegion == document.primaryRegion
            && document.loan == nil
    }

    /// Returns the region from which synchronous standbys are taken, which is normally the primary region.
    /// During a switchover to another region it is the target's region, as long as the target is in the
    /// synchronous set or can join the set.
    private func countingRegion(_ document: ClusterDocument) -> String {
        guard document.durability.isQuorum, let target = document.switchover?.target,
            isCaughtUp(target) || document.durability.target.members.contains(target) && !isDropDue
        else { return document.primaryRegion }
        return document.wantedRegion
    }

    /// Whether `member` can be added to the synchronous set now. A member that is unfit to be primary is not
    /// added, unless the only reason is its wait after a reboot. That wait delays the member's votes, and
    /// does not affect the WAL that it acknowledges.
    private func isReady(_ member: MemberID, _ document: ClusterDocument) -> Bool {
        let isFit = peers.report(of: member)?.report.unfitCode.map { $0 == .bootWait } ?? true
        return isFit && mayCount(member, document) && keepsUp(member)
    }

    private func isCaughtUp(_ member: MemberID) -> Bool {
        peers.report(of: member)?.report.unfit == nil && keepsUp(member)
    }

    /// Whether `member` streams from this primary with a lag of at most `readyLag`, and runs a Postgres
    /// release that may be promoted under synchronous replication.
    func keepsUp(_ member: MemberID) -> Bool {
        guard isReachable(member), isConnected(member), let flushed = progress(of: member)?.flushed,
            let mine = postgres.report?.position, peers.report(of: member)?.report.unfitForQuorum == nil
        else { return false }
        return flushed.behind(mine.lsn) <= SyncQuorum.readyLag
    }

    /// Whether one of `members` could be elected and promoted after the loss of this primary, which is the
    /// condition on which mode `auto` changes to `quorum`. A vote that is lent for a switchover does not
    /// count.
    private func hasSuccessor(among members: [MemberID], _ document: ClusterDocument) -> Bool {
        guard document.loan == nil, document.voters.isMajority({ $0 != me }) else { return false }
        return members.contains { member in
            member != me && document.voters.contains(member) && document.member(member)?.neverLeads == false
        }
    }

    /// The synchronous set that suits the current state of the members; nil when the set should not be
    /// changed now.
    var desiredDurability: SyncQuorum.SyncSet? {
        guard keepsSyncStandbys, let document, !document.durability.isJoint else { return nil }
        let durability = document.durability
        let dropsSilent = durability.mode != .quorumStrict && isDropDue
        var members: [MemberID] = []
        for member in document.members.map(\.id) {
            let counts = durability.isQuorum && durability.current.members.contains(member)
            let stays = counts && mayCount(member, document) && (!dropsSilent || isConnected(member))
            if member == me || stays || isReady(member, document) { members.append(member) }
        }
        let syncSet = document.syncSet(of: narrowSyncCandidates(members, document))
        if durability.mode == .automatic {
            if settings.unfitForQuorum != nil { return nil }
            return members.count >= 3 || hasSuccessor(among: members, document) ? syncSet : nil
        }
        return syncSet == durability.current ? nil : syncSet
    }

    /// Records whether enough synchronous standbys are connected for a commit to be acknowledged. This is
    /// called on every step of the node.
    mutating func watchSyncStandbys() {
        syncReplication.observe(isShortOfStandbys: isShortOfStandbys, at: now)
    }

    private var isShortOfStandbys: Bool {
        // A shortage does not count while the renewal of the lease is overdue. No standby can be dropped from
        // the set without a majority of the voters, and the standbys should get the full `sync_drop` time to
        // reconnect once the majority is back.
        guard keepsSyncStandbys, !renewals.isOverdue(at: now), let syncSet = document?.durability.target
        else { return false }
        // A primary that has refused the agent's query has not said which standbys are connected. A primary
        // that is about to hand over needs the standbys to remain synchronous, so that one can take over.
        if postgres.report?.error != nil || health.isHandoverDue { return false }
        return syncSet.members.count { $0 != me && isConnected($0) } < syncSet.acknowledgements
    }

    /// Whether it is time to drop disconnected standbys from the synchronous set. Too few standbys must be
    /// connected, and either commits have waited for `sync_drop`, or too few standbys were heard recently for
    /// the wait to end.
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
        let last = peers.report(of: member)?.at ?? leadership?.roll.listensSince(member) ?? now
        return now - max(last, renewals.steadySince) < settings.syncDrop
    }

    /// Whether the synchronous set must shrink to the primary alone.
    ///
    /// That never happens while this member is not a voter. After a failure this member could not be elected,
    /// and no other member could be promoted, so the cluster would have no primary.
    fileprivate var mustCollapse: Bool {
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

    /// Whether this member may propose a change of the synchronous set now. Only the running primary of the
    /// current term may do so, because only that primary knows which commits it has acknowledged. The set no
    /// longer changes once a switchover has closed the primary to clients.
    fileprivate var mayChangeDurability: Bool {
        writesAsPrimary && raft.canPropose && !switchover.isClosed
    }

    /// Whether Postgres should be polled more often than usual, because the agent's next decision waits for
    /// the synchronous standbys to acknowledge WAL, or for replay to end before a promotion.
    public var wantsFrequentPolling: Bool {
        keepsSyncStandbys && postgres.securedAt != nil && !isSyncQuorumConfirmed
            || decision.rule == Rule.awaitOwnReplay.name
    }
}

extension SyncQuorum {
    /// The maximum lag, in bytes of WAL, with which a standby may join the synchronous set. Commits would
    /// have to wait until a standby with more lag had caught up.
    static let readyLag: UInt64 = 16 << 20
}
