import Consensus

/// Gives the primary a head start in the election after an outage that cut all voters off from each other.
/// The other voters delay their campaigns, so that the primary, which was suspended when its lease expired,
/// can be elected again without a failover.
///
/// Safety does not depend on this delay. See docs/internals/suspension.md, "The head start".
extension Node {
    /// How long this voter has not heard from a primary that may now be suspended. It is nil if the silence
    /// is no longer than a quarter of a lease, or if no head start applies, for example because the primary
    /// has given up its leadership or would have been killed by now.
    private var primarySilence: Duration? {
        guard view.maySuspendPrimary, let promise = raft.promise else { return nil }
        // After a long stall, systemd's watchdog restarts the agent, and the new agent has not heard any
        // leader yet. It derives the time of the last heartbeat from the stored promise (the voter's
        // commitment not to elect another leader), which every heartbeat extends.
        let isNewAgent = raft.lastHeard == startedAt
        let silence = isNewAgent ? now + raft.timings.promise - promise.until : now - raft.lastHeard
        guard silence > raft.timings.lease / 4, !isPrimaryOnRecord, promise.leader == view.primary?.member,
            promise.term > raft.releasedTerm, now < promise.until + Timings.suspension,
            document?.voters.contains(me) == true
        else { return nil }
        return silence
    }

    /// Sends this member's status to the other voters while the primary is silent. Raft followers normally
    /// hear only from the leader, so without these messages they could not tell the loss of the leader from
    /// an outage of the whole network.
    mutating func broadcastReportToVoters() {
        guard primarySilence != nil, let voters = document?.voters.all else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        for voter in voters where voter != me && voter != view.primary?.member {
            emit(.send(envelope, to: .member(voter)))
        }
    }

    /// Postpones this voter's campaign if it has recently heard neither the primary nor a majority of the
    /// voters. The node calls this method before every event, because any event may be the first after the
    /// machine was paused.
    mutating func giveHeadStart() {
        guard let silence = primarySilence, let voters = document?.voters else { return }
        // The window must be long enough for the other voters' first `broadcastReportToVoters` message to
        // arrive. With the longest allowed heartbeat interval, that message comes after 0.55 lease durations.
        let window = raft.timings.lease.scaled(by: 0.7)
        func isHeard(_ voter: MemberID) -> Bool {
            peers.report(of: voter).map { now - $0.at < window } ?? false
        }
        guard silence >= window, !voters.isMajority({ $0 == me || isHeard($0) }) else { return }
        stepRaft(.standBack(until: now + Timings.headStart))
    }
}
