import Consensus

/// After an outage of all, the primary campaigns first, so that it need not be replaced
/// (docs/internals/suspension.md: The head start). No safety rule depends on that.
extension Node {
    /// For how long this voter has not heard a primary that may be suspended; nil while that is usual.
    private var primarySilence: Duration? {
        guard view.maySuspendPrimary, let promise = raft.promise else { return nil }
        // After a long stall systemd's watchdog replaces the agent. Only the promise then tells of it.
        let isNewAgent = raft.lastHeard == startedAt
        let silence = isNewAgent ? now + raft.timings.promise - promise.until : now - raft.lastHeard
        guard silence > raft.timings.lease / 4, !isPrimaryOnRecord, promise.leader == view.primary?.member,
            promise.term > raft.releasedTerm, now < promise.until + Timings.suspension,
            document?.voters.contains(me) == true
        else { return nil }
        return silence
    }

    /// Followers otherwise hear only the leader, and could not tell its loss from an outage of all.
    mutating func callOtherVoters() {
        guard primarySilence != nil, let voters = document?.voters.all else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        for voter in voters where voter != me && voter != view.primary?.member {
            emit(.send(envelope, to: .member(voter)))
        }
    }

    /// Called before each event, which may be the first after this machine stood still.
    mutating func giveHeadStart() {
        guard let silence = primarySilence, let voters = document?.voters else { return }
        // With the longest heartbeat the others' first call comes after 0.55 leases.
        let window = raft.timings.lease.scaled(by: 0.7)
        func isHeard(_ voter: MemberID) -> Bool { report(of: voter).map { now - $0.at < window } ?? false }
        guard silence >= window, !voters.isMajority({ $0 == me || isHeard($0) }) else { return }
        drive(.standBack(until: now + Timings.headStart))
    }
}
