import Consensus

/// The rules that postpone work until a new primary *opens*, which means that it starts to accept clients.
/// The work would take CPU time or disk bandwidth from the failover or switchover (protocol: Giving way).
/// Every such wait has a time limit, and no safety rule depends on these waits.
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
    /// The longest time for which work is postponed while a new primary is about to accept clients. A normal
    /// switchover finishes within this time.
    private static let openingTime = Duration.seconds(2)
    /// The longest time for which a former primary delays its start as a standby. It is shorter than
    /// `openingTime`, because the new primary needs the former one after all if another standby is lost in
    /// the meantime.
    private static let startDelay = Duration.seconds(1)

    /// How long work stays postponed after the primary has started to accept clients. All clients that the
    /// proxies held back log in during this time.
    private static let loginTime = Duration.milliseconds(300)

    /// Whether the proxies are holding clients for a primary that is about to accept them, or those clients
    /// are logging in right now.
    var isOpeningUnderWay: Bool {
        guard let leadership else { return awaitsOpening || isRecent(peers.reopenedAt) }
        // The former primary is not counted as a standby, because it may need a checkpoint and a rewind
        // before it can acknowledge any commit.
        guard let opened = leadership.primary.openedAt else {
            return isAboutToOpen(without: document?.formerPrimary)
        }
        return leadership.promotion.promoted != nil && isRecent(opened)
    }

    private func isRecent(_ opening: Instant?) -> Bool { opening.map { now - $0 < Node.loginTime } ?? false }

    /// On a standby, whether the leader's heartbeats say that the primary accepts no clients, but said less
    /// than `openingTime` ago that it did.
    private var awaitsOpening: Bool {
        guard peers.beacon?.beacon.opened == false, let openBeacon = peers.openBeacon else { return false }
        return now - openBeacon.at < Node.openingTime
    }

    /// On the Raft leader, whether the primary is expected to accept clients in a moment. That is the case if
    /// the leader was elected less than `openingTime` ago, commits must wait for synchronous standbys, and
    /// enough of those standbys are reachable.
    ///
    /// - Parameter absent: a member that should not be counted as an available standby.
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

    /// Whether `successor` can take over from this primary without its help. The running standbys must
    /// suffice both to promote `successor` and to acknowledge its commits.
    func isDispensable(for successor: MemberID) -> Bool {
        guard isPrimaryOnRecord, !isPaused, let document, document.durability.isQuorum else { return false }
        func runs(_ member: MemberID) -> Bool {
            guard member != me, isReachable(member), let heard = peers.report(of: member)?.report else {
                return false
            }
            return heard.role == .replica && heard.dataState == .valid
        }
        return runs(successor) && document.voters.isMajority(runs)
            && document.durability.syncSets.allSatisfy { syncSet in
                syncSet.members.count(where: runs) >= max(syncSet.frozenNeeded, syncSet.acknowledgements + 1)
            }
    }

    /// Whether this former primary should delay its start as a standby, because it has just handed over to a
    /// successor that does not need it in order to accept clients.
    fileprivate var defersStart: Bool {
        guard postgres.state == .stopped, let released = failover.dispensable, !isLeader else { return false }
        return now - released.at < Node.startDelay && raft.term <= released.term + 1
            && (peers.openBeacon?.beacon.term ?? 0 <= released.term || isRecent(peers.reopenedAt))
    }

    /// Whether this standby should delay its connection to the new primary. The standby is outside the
    /// primary region and is not synchronous, so no client is waiting for it.
    fileprivate var givesWay: Bool {
        guard postgres.report?.gate == .closed, awaitsOpening, let document else { return false }
        return myRecord?.region != document.primaryRegion && !document.countsOn(me)
    }
}
