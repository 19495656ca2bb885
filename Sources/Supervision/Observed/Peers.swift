import Consensus

// What the rules ask about the other members and the leader's beacon.

extension Node {
    /// What the committed document says of this very instance.
    var myRecord: Member? { view.mine }

    /// The current leader's beacon, unless it is older than a lease. The leader of a standby cluster has the
    /// source's.
    var freshBeacon: Beacon? {
        if followsSourceAsLeader { return sourceBeacon }
        guard let beacon = peers.beacon, beacon.beacon.term == raft.term, now - beacon.at < raft.timings.lease
        else {
            return nil
        }
        return beacon.beacon
    }

    /// The leader, unless it has been silent for a lease. Raft forgets a leader only for an election, which a
    /// member without a vote never begins.
    var heardLeader: MemberID? { isLeader || now - raft.lastHeard < raft.timings.lease ? raft.leader : nil }

    /// Like `Raft.isForsaken`, but also right for an excluded member, whose Raft is not told the time.
    var isForsaken: Bool { !isLeader && now - raft.lastHeard >= raft.timeoutForLeader }

    func report(of member: MemberID) -> HeardReport? {
        peers.report(of: member)
    }

    /// Whether the member's newest report is younger than a lease, or than two seconds if that is longer.
    func isReachable(_ member: MemberID) -> Bool {
        if member == me { return true }
        guard let heard = report(of: member) else { return false }
        return now - heard.at < max(raft.timings.lease, .seconds(2))
    }

    var identity: Sender { Sender(member: me, instance: instance, nonce: nonce) }

    func isMember(_ sender: Sender) -> Bool { document?.instance(of: sender.member) == sender.instance }

    /// Whether a beacon younger than a lease names the primary on record and its timeline.
    var hasPrimaryBeacon: Bool {
        guard let heard = freshBeacon?.primary, let primary = view.primary else { return false }
        return heard.member == primary.member && heard.timeline == primary.timeline
    }
}
