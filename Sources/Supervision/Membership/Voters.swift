import Consensus

/// The rules by which the leader adds and removes Raft voters, and completes the removal of a member.
extension Rule {
    static let retireInstance = primaryChange(
        "retire-instance",
        why: "The leader takes the vote from a member that lost its state directory. That member can "
            + "rejoin and vote again later.",
        { $0.retiringVoters }
    ) { document, voters in
        let names = document.voters.current.filter { !voters.contains($0) }.map(\.name)
        document.voters = Voters(document.voters.current, next: voters)
        return "a voter (\(names.joined(separator: ", "))) came back without its state directory and "
            + "is being removed from the voters. It rejoins as a non-voter, and can become a voter "
            + "again later"
    }

    static let shrinkVoters = primaryChange(
        "shrink-voters",
        why: "The leader replaces or drops a voter that is leaving, was demoted, is delayed, or is "
            + "outside the primary region.",
        { $0.shrunkVoters },
        changeVoters)

    static let removeMember = primaryChange(
        "remove-member", why: "A member that is being removed leaves the cluster once it has no vote.",
        { $0.nextRemoval }
    ) { document, member in
        document = document.removing(member)
        return "\(member) was removed from the cluster"
    }

    static let growVoters = primaryChange(
        "grow-voters",
        why:
            "The leader adds or exchanges voters, to get the largest possible odd number of them, "
            + "spread evenly over the zones.",
        { $0.grownVoters }, changeVoters)

    private static func changeVoters(_ document: inout ClusterDocument, to next: [MemberID]) -> String {
        document.voters = Voters(document.voters.current, next: next)
        return "voters become \(next.map(\.name).joined(separator: ", "))"
    }

    static let finishVoters = Rule(
        name: "finish-voters",
        why: "Changing the voters takes two steps. The first is committed, so the agent now completes the "
            + "change.",
        applies: { $0.maintainsCluster && $0.document?.voters.isJoint == true },
        action: { node in
            guard let document = node.document, let voters = node.concludedVoters else { return .wait(nil) }
            return .propose(
                document.concluding(voters), "voters are now \(voters.map(\.name).joined(separator: ", "))")
        })
}

/// Computes which members should be Raft voters (protocol: Joining and voters).
extension Node {
    /// Whether the membership may be changed now. That requires a configured primary, and that no switchover,
    /// change of the voters or of the synchronous standbys, or undecided major upgrade is in progress.
    var isClusterSettled: Bool {
        guard let document, !document.voters.isJoint, !switchover.isRunning, document.switchover == nil,
            document.loan == nil, !document.durability.isJoint, view.upgrade?.phase.isUndecided != true
        else { return false }
        return isConfigured
    }

    /// The voters that remain after dropping each voter that lost its state directory and is asking to join
    /// with a new one. Nil if there is no such voter, if no voter would remain, or while another change is in
    /// progress.
    fileprivate var retiringVoters: [MemberID]? {
        guard isClusterSettled, let document else { return nil }
        let back = pendingJoins.map(\.member).filter { joining in
            guard let known = document.instance(of: joining.id) else { return false }
            return known != joining.instance
        }.map(\.id)
        let left = document.voters.current.filter { !back.contains($0) }
        return left.count < document.voters.current.count && !left.isEmpty ? left : nil
    }

    /// The next member whose removal can be completed: it is marked as leaving, is no longer a voter, and is
    /// no longer a synchronous standby that a failover may depend on. Nil if there is no such member, or
    /// while another change is in progress.
    fileprivate var nextRemoval: MemberID? {
        guard isClusterSettled, let document else { return nil }
        return document.members.first { member in
            member.isLeaving && !document.voters.contains(member.id) && !document.countsOn(member.id)
        }?.id
    }

    /// A better set of voters than the current one: either a larger odd set, or a set that keeps its majority
    /// when any one zone fails. Nil if the members allow no better set, or while the cluster is paused or
    /// being changed. The failure of a member never causes a change of the voters.
    fileprivate var grownVoters: [MemberID]? {
        guard isClusterSettled, !isPaused, let document else { return nil }
        return voters(grownIn: document)
    }

    func voters(grownIn document: ClusterDocument) -> [MemberID]? {
        let current = document.voters.current
        // The number of voters must end up odd, so an odd set needs two more voters and an even set needs
        // one. Most clusters have too few non-voters for that, and return early here.
        let mayGrow = document.members.count - current.count > current.count % 2
        let isSpread = view.hasZones && document.isSpread(current)
        guard mayGrow || view.hasZones && !isSpread,
            current.allSatisfy({ document.reasonNotToVote($0) == nil })
        else { return nil }
        if let spread = spreadVoters(in: document, leader: me) {
            return spread.count > current.count || !isSpread ? spread : nil
        }
        var able = ableToVote(document)
        // Adding one voter to an even set does not increase the size of a majority. The new voter is
        // therefore useful even if its data is not valid or it is not streaming.
        if able.isEmpty, current.count % 2 == 0 {
            able = Array(ableToVote(document, needingData: false).prefix(1))
        }
        let wanted = (current.count + able.count) % 2 == 1 ? able.count : able.count - 1
        guard wanted > 0 else { return nil }
        return (current + able.prefix(wanted)).sorted()
    }

    /// The largest odd set of voters that leaves out the members that must not vote. Non-voters replace those
    /// members where possible. Nil if all voters may stay, or while another change is in progress.
    fileprivate var shrunkVoters: [MemberID]? {
        guard isClusterSettled, let document else { return nil }
        return voters(of: document)
    }

    /// Returns the voters that the cluster will have after `document` is committed and the members that must
    /// not vote are dropped or replaced. Returns nil if all voters in `document` may stay.
    ///
    /// - Parameter leader: the leader that would make the change. Nil means this node.
    func voters(of document: ClusterDocument, leader: MemberID? = nil) -> [MemberID]? {
        let leader = leader ?? me
        let current = document.voters.current
        let staying = current.filter { document.reasonNotToVote($0) == nil }
        guard staying.count < current.count else { return nil }
        if let spread = spreadVoters(in: document, leader: leader) { return spread }
        let others = staying.filter { $0 != leader }
        // Reachable members are preferred, so that a majority of the new voters is reachable.
        let pool =
            staying.filter { $0 == leader } + others.filter(isReachable)
            + ableToVote(document, leader: leader)
            + others.filter { !isReachable($0) }
        guard let size = [pool.count, pool.count - 1].first(where: { $0 % 2 == 1 }) else { return nil }
        return pool.prefix(size).sorted()
    }

    /// Returns the reachable non-voters that could become voters now, best candidate first. The order is:
    /// members that an operator asked to be voters, members that could become the primary, other members with
    /// data, and witnesses.
    func ableToVote(_ document: ClusterDocument, needingData: Bool = true, leader: MemberID? = nil)
        -> [MemberID]
    {
        let able = document.members.filter { member in
            guard !document.voters.contains(member.id), document.reasonNotToVote(member.id) == nil,
                isReachable(member.id)
            else { return false }
            if member.kind == .witness || member.id == leader ?? me || !needingData { return true }
            guard let heard = member.id == me ? ownReport() : peers.report(of: member.id)?.report else {
                return false
            }
            return heard.dataState == .valid && heard.streaming
        }
        return able.sorted { ($0.voterRank, $0.id) < ($1.voterRank, $1.id) }.map(\.id)
    }

    /// The voters with which to finish a Raft joint configuration, or nil if no change of voters is in
    /// progress. Normally these are the new voters. They are the previous voters if a vote was lent to a
    /// switchover target that is not going to become the primary.
    fileprivate var concludedVoters: [MemberID]? {
        guard let document, let next = document.voters.next else { return nil }
        guard let loan = document.loan else { return next }
        let lent = next == loan.before ? document.voters.current : next
        return switchover.run?.target == loan.target || document.isLoanKept ? lent : loan.before
    }
}

extension Member {
    /// Returns the member's rank as a candidate for a vote, from 0 to 3. A member with a lower rank is
    /// preferred.
    var voterRank: Int {
        if ballot == .preferred { return 0 }
        if !neverLeads { return 1 }
        return kind == .data ? 2 : 3
    }
}
