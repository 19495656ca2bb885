import Consensus

// This file has the queries that the rules use about the other members, the Raft leader, and the leader's
// beacon. A beacon is the announcement about the primary that the leader sends with its heartbeats.

extension Node {
    /// This member's entry in the committed cluster document. It is nil if the member is not listed, or is
    /// listed with the identifier of another state directory.
    var myRecord: Member? { view.mine }

    /// The latest beacon from the leader of the current term, or nil if none has arrived within one lease
    /// duration. On the leader of a standby cluster, the beacon instead describes the external primary that
    /// the cluster replicates from.
    var freshBeacon: PrimaryAnnouncement? {
        if hasExternalUpstream, isLeader { return externalBeacon }
        guard let beacon = peers.beacon, beacon.beacon.term == raft.term, now - beacon.at < raft.timings.lease
        else {
            return nil
        }
        return beacon.beacon
    }

    /// The Raft leader, or nil if no leader has been heard for one lease duration. `raft.leader` alone can be
    /// outdated: Raft forgets a leader only when an election begins, and a non-voter never begins an
    /// election.
    var heardLeader: MemberID? { isLeader || now - raft.lastHeard < raft.timings.lease ? raft.leader : nil }

    /// Whether no leader has been heard for so long that no majority seems to be left to elect one. Unlike
    /// `Raft.isForsaken`, this value is also correct on a member that is excluded from elections, whose Raft
    /// state receives no events and so has an outdated clock.
    var isForsaken: Bool { !isLeader && now - raft.lastHeard >= raft.timeoutForLeader }

    /// Returns whether the member's latest status report is more recent than one lease duration or two
    /// seconds, whichever is longer. This node itself always counts as reachable.
    func isReachable(_ member: MemberID) -> Bool {
        if member == me { return true }
        guard let heard = peers.report(of: member) else { return false }
        return now - heard.at < max(raft.timings.lease, .seconds(2))
    }

    var identity: Sender { Sender(member: me, instance: instance, nonce: nonce) }

    func isMember(_ sender: Sender) -> Bool { document?.instance(of: sender.member) == sender.instance }

    /// Whether `freshBeacon` names the same primary and timeline as the committed cluster document.
    var hasPrimaryBeacon: Bool {
        guard let heard = freshBeacon?.primary, let primary = view.primary else { return false }
        return heard.member == primary.member && heard.timeline == primary.timeline
    }

    var isAlone: Bool { document?.voters.all == [me] }

    /// Whether the reachable voters form a majority without this member. If they do not, a successor could
    /// not remain the leader after this node stops.
    var othersAreMajority: Bool {
        document?.voters.isMajority { $0 != me && isReachable($0) } ?? false
    }
}
