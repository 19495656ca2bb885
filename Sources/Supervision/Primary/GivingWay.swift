import Consensus

// Work that waits until a new primary is open, because it would take the processor or the disk from the
// failover (protocol: Giving way). Each wait is bounded, and no safety rule depends on one.

extension Rule {
    static let giveWay = Rule(
        name: "give-way",
        why:
            "This member lets the synchronous standbys connect to the new primary first, because commits "
            + "wait for them.",
        applies: { $0.givesWay },
        action: { _ in .wait("waiting for the new primary, which is about to accept writes") })

    static let deferStart = Rule(
        name: "defer-start",
        why:
            "This member, the former primary, briefly delays its start as a standby, so that the new "
            + "primary accepts writes sooner.",
        applies: { $0.defersStart },
        action: { _ in .wait("waiting for the new primary, which is about to accept writes") })
}

extension Node {
    /// A normal switchover is over within this time. Work that is put off for an opening waits no longer.
    private static let openingTime = Duration.seconds(2)
    /// Less, because the successor needs the former primary after all if a standby is lost meanwhile.
    private static let startDelay = Duration.seconds(1)

    /// The clients that were held all log in right after the opening.
    private static let loginTime = Duration.milliseconds(300)

    /// Whether clients are held for an opening that is about to happen, or are logging in after it.
    var isOpeningUnderWay: Bool {
        guard let leadership else { return awaitsOpening || isRecent(peers.reopenedAt) }
        // The former primary may need a checkpoint and a rewind before it can acknowledge anything.
        guard let opened = leadership.primary.openedAt else { return isAboutToOpen(without: formerPrimary) }
        return leadership.promotion.promoted != nil && isRecent(opened)
    }

    private func isRecent(_ opening: Instant?) -> Bool { opening.map { now - $0 < Node.loginTime } ?? false }

    /// On a standby: clients have been held for a moment only.
    private var awaitsOpening: Bool {
        guard peers.beacon?.beacon.opened == false, let openBeacon = peers.openBeacon else { return false }
        return now - openBeacon.at < Node.openingTime
    }

    /// On the leader: clients wait for a synchronous set that the standbys of this region are about to
    /// satisfy.
    ///
    /// - Parameter absent: a member that is not counted on.
    func isAboutToOpen(without absent: MemberID? = nil) -> Bool {
        guard let leadership, leadership.primary.openedAt == nil,
            now - leadership.startedAt < Node.openingTime, let document
        else { return false }
        let syncSet = document.durability.target
        let able = syncSet.members.count { member in
            member != me && member != absent && isReachable(member) && mayCount(member, document)
        }
        return syncSet.acknowledgements > 0 && able >= syncSet.acknowledgements
    }

    var formerPrimary: MemberID? { view.lineage?.parent.flatMap { document?.lineage($0) }?.member }

    /// Whether the running standbys suffice to promote `successor` and to acknowledge its commits.
    func isDispensable(for successor: MemberID) -> Bool {
        guard isPrimaryOnRecord, !isPaused, let document, document.durability.isQuorum else { return false }
        func runs(_ member: MemberID) -> Bool {
            guard member != me, isReachable(member), let heard = report(of: member)?.report else {
                return false
            }
            return heard.role == .replica && heard.dataState == .valid
        }
        return runs(successor) && document.voters.isMajority(runs)
            && document.durability.syncSets.allSatisfy { syncSet in
                syncSet.members.count(where: runs) >= max(syncSet.frozenNeeded, syncSet.acknowledgements + 1)
            }
    }

    fileprivate var defersStart: Bool {
        guard postgres.state == .stopped, let released = failover.dispensable, !isLeader else { return false }
        return now - released.at < Node.startDelay && raft.term <= released.term + 1
            && (peers.openBeacon?.beacon.term ?? 0 <= released.term || isRecent(peers.reopenedAt))
    }

    /// Clients are not held for this standby, which is in another region.
    fileprivate var givesWay: Bool {
        guard postgres.report?.gate == .closed, awaitsOpening, let document else { return false }
        return myRecord?.region != document.primaryRegion && !document.countsOn(me)
    }
}
