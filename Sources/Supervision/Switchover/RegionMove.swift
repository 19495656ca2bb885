import Consensus

/// Validates and plans a region move: a switchover that moves the primary and all Raft votes to another
/// region.
extension Node {
    /// The request to continue a region move that was left unfinished by another primary, or by this primary
    /// in an earlier term. It is nil if there is no such move, if this leader has already tried it, or while
    /// the cluster is paused or this node is stopping.
    var inheritedMove: SwitchoverIntent? {
        guard !switchover.hasTriedIntent, !isPaused, !isStopping,
            let move = document?.unfinishedMove(under: me)
        else { return nil }
        return SwitchoverIntent(target: move.target, from: me, term: raft.term, reason: move.reason)
    }

    /// Returns the answer that rejects a move of the primary to `region`, or nil if the move is possible. An
    /// explicitly named `target` counts as a possible synchronous standby even if it is tagged `nosync`.
    func refusalToMove(to region: String, target: MemberID?, _ document: ClusterDocument) -> CommandAnswer? {
        let there = document.members.filter { $0.region == region }
        if there.isEmpty {
            let known = Set(document.members.map(\.region)).sorted().joined(separator: ", ")
            return .refused("no member is in region \(region); there are members in \(known)")
        }
        if let slots = slots.own?.logical.map(\.name), !slots.isEmpty {
            return .refused(
                "the logical slots \(slots.joined(separator: ", ")) would be lost in a move to another "
                    + "region. First stop their consumers and drop the slots. Then repeat the command")
        }
        if let why = tooFar(there.map(\.id), region) { return .refused(why) }
        func counts(_ member: Member) -> Bool { member.id == target || !member.tags.contains("nosync") }
        let able = there.filter { refusal(of: $0.id, unlessVoter: false, in: region) == nil }
        let syncMembers = able.count(where: counts)
        let least = document.leastAcknowledgements
        guard syncMembers / 2 < least else { return nil }
        let untagged = syncMembers < able.count ? " and no nosync tag" : ""
        let reason =
            "synchronous_mode is quorum_strict, so \(region) needs \(2 * least) members with valid "
            + "data\(untagged) to keep the current number of synchronous standbys. It has only "
            + "\(syncMembers)"
        let coming = there.count { counts($0) && hasOnlyTemporaryObstacles($0.id, in: region) }
        return (syncMembers + coming) / 2 < least ? .refused(reason) : .tryAgain(reason)
    }

    /// Returns an error message if the network round trip to `region` is too slow for the lease duration, and
    /// nil otherwise. During the move, each lease renewal needs a majority of the voters in both regions.
    /// With too slow a round trip, the lease could expire and stop the primary.
    private func tooFar(_ members: [MemberID], _ region: String) -> String? {
        let budget = raft.timings.roundTripBudget
        guard let way = members.compactMap(raft.roundTrip).min(), way > budget else { return nil }
        return "the network round trip to region \(region) takes \(way.milliseconds) ms, but a "
            + "lease_duration of \(raft.timings.lease.milliseconds) ms allows at most "
            + "\(budget.milliseconds) ms: set a longer lease_duration first"
    }

    /// Returns the lines that a dry run of a region move prints: who the new voters will be, and warnings if
    /// the new region has too few members.
    func moveSteps(_ target: MemberID, _ document: ClusterDocument) -> [CommandOutputLine] {
        guard let voters = votersAfterMove(around: target, in: document),
            let region = document.member(target)?.region
        else { return [] }
        let names = voters.map(\.name).joined(separator: ", ")
        let line =
            "the voters will be \(names), all in region \(region). You can cancel the move until "
            + "the current primary \(me) stops accepting writes. The command for that is "
            + "`matriarch failover --abort`, which also cancels region moves"
        var lines = [CommandOutputLine.plain(line)]
        if voters.count < 3 {
            let risk =
                "\(region) will have fewer than three voters, so there will be no automatic failover."
            lines.append(.warning("\(risk) Failover needs three members in \(region) that can vote"))
        }
        if document.durability.isQuorum, !hasSyncStandby(beside: target, in: region, document) {
            let risk = "no other member in \(region) can be a synchronous standby: commits will not wait for"
            lines.append(.warning("\(risk) any standby until more members in \(region) hold valid data"))
        }
        return lines
    }

    /// Returns whether `region` has another member that could be a synchronous standby once `target` is the
    /// primary.
    private func hasSyncStandby(beside target: MemberID, in region: String, _ document: ClusterDocument)
        -> Bool
    {
        document.members.contains { member in
            member.id != target && member.region == region && !member.tags.contains("nosync")
                && refusal(of: member.id, unlessVoter: false, in: region) == nil
        }
    }

    /// Returns the voters that the cluster will have after a move to the region of `target`. They are the
    /// largest odd-sized set of that region's eligible members that includes `target`. Returns nil if
    /// `target` is not a member.
    func votersAfterMove(around target: MemberID, in document: ClusterDocument) -> [MemberID]? {
        guard let region = document.member(target)?.region else { return nil }
        var there = document
        there.primaryRegion = region
        let others = ableToVote(there).filter { $0 != target }
        return ([target] + others.prefix(others.count - others.count % 2)).sorted()
    }

    /// Whether a move of the primary to another region began so recently that the standbys there may still be
    /// switching from their relay to the primary. A standby switches once it has learned of the move and has
    /// heard that the primary has at least as much WAL as the standby.
    var isRegionReconnecting: Bool {
        guard let run = switchover.run, let document, document.isMoving else { return false }
        // A promotion removes all relays, so after a promotion every standby is still connecting to the
        // new primary.
        let isPromoted = leadership?.promotion.promoted != nil
        guard isPromoted || document.relay(in: document.wantedRegion) != nil else { return false }
        return now - run.startedAt <= .seconds(5) + raft.timings.heartbeat * 6
    }

    /// A standby in the target region of a region move that has not reconnected to the primary yet, and so
    /// cannot become a voter yet; nil if there is none.
    var reconnectingMember: MemberID? {
        guard isRegionReconnecting, let document else { return nil }
        return document.members.first { member in
            guard member.region == document.wantedRegion, member.kind == .data, isReachable(member.id),
                let heard = peers.report(of: member.id)?.report, heard.dataState == .valid
            else { return false }
            return !heard.streaming || !isConnected(member.id)
        }?.id
    }
}

/// Derives the state of a region move from the cluster's shared state.
///
/// A region move is a switchover whose target is in another region. First the standbys of that region become
/// the synchronous standbys, and then all Raft votes move to that region (protocol: Region move).
extension ClusterDocument {
    /// The region in which the primary should run: the region of the target during a switchover, and
    /// otherwise the primary region.
    var wantedRegion: String { switchover.flatMap { member($0.target)?.region } ?? primaryRegion }

    /// Whether a region move is in progress. The value stays true after the votes have moved to the new
    /// region, until the move is finished.
    var isMoving: Bool { wantedRegion != primaryRegion || loan?.region != nil }

    /// Returns whether `target` is a synchronous standby and all synchronous standbys are in its region, so
    /// that this region could take over without the old one.
    ///
    /// Checking `target` alone is not enough. With the setting `synchronous_regions`, it can be synchronous
    /// while standbys of the old region still are too.
    func hasSyncSetMoved(to target: MemberID, from primary: MemberID) -> Bool {
        canCount(target)
            && durability.current.members.allSatisfy { $0 == primary || member($0)?.region == wantedRegion }
    }

    /// Returns the pending switchover if its target is in a different region than `primary`, and nil
    /// otherwise. A region move survives the loss of the primary that started it, and the new primary
    /// continues the move.
    func unfinishedMove(under primary: MemberID) -> SwitchoverIntent? {
        guard let switchover, let there = member(switchover.target)?.region else { return nil }
        return there == member(primary)?.region ? nil : switchover
    }

    /// Whether the votes that were moved for a switchover (`loan`) stay where they are instead of being moved
    /// back. In an ordinary switchover they stay once the target is the primary. In a region move they stay
    /// once the primary is outside the former region.
    var isLoanKept: Bool {
        guard let loan, let primary = primary?.member else { return false }
        guard let region = loan.region else { return primary == loan.target }
        return member(primary).map { $0.region != region } ?? false
    }

    /// Returns a copy of this document in which a change of the voters (Raft joint consensus) is complete,
    /// and `voters` are the only voters. In a region move, the primary region becomes the region of those
    /// voters.
    func concluding(_ voters: [MemberID]) -> ClusterDocument {
        var next = self
        next.voters = Voters(voters)
        guard let loan else { return next }
        let isReturned = voters == loan.before
        if let region = loan.region {
            next.primaryRegion = isReturned ? region : member(loan.target)?.region ?? region
        }
        if isReturned { next.loan = nil }
        return next
    }
}
