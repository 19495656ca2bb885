import Consensus

/// Checks and plans a move of the leadership to another region.
extension Node {
    /// A region move that another primary, or this one in an earlier term, left unfinished; nil once this
    /// leader has tried it.
    var inheritedMove: SwitchoverIntent? {
        guard !switchover.hasTriedIntent, !isPaused, !isStopping,
            let move = document?.unfinishedMove(under: me)
        else { return nil }
        return SwitchoverIntent(target: move.target, from: me, term: raft.term, reason: move.reason)
    }

    /// Why the leadership cannot move to `region`; nil when it can. A named `target` counts as a synchronous
    /// member even if it is tagged `nosync`.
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
        let coming = there.count { counts($0) && isAboutToBeAble($0.id, in: region) }
        return (syncMembers + coming) / 2 < least ? .refused(reason) : .tryAgain(reason)
    }

    /// While the voters are joint, renewing the lease needs the other region, so it must outlast the round
    /// trip.
    private func tooFar(_ members: [MemberID], _ region: String) -> String? {
        let budget = raft.timings.roundTripBudget
        guard let way = members.compactMap(raft.roundTrip).min(), way > budget else { return nil }
        return "the network round trip to region \(region) takes \(way.milliseconds) ms, but a "
            + "lease_duration of \(raft.timings.lease.milliseconds) ms allows at most "
            + "\(budget.milliseconds) ms: set a longer lease_duration first"
    }

    /// The lines of a dry run about the votes.
    func moveSteps(_ target: MemberID, _ document: ClusterDocument) -> [AnswerLine] {
        guard let voters = electorate(around: target, in: document),
            let region = document.member(target)?.region
        else { return [] }
        let names = voters.map(\.name).joined(separator: ", ")
        let line =
            "the voters will be \(names), all in region \(region). You can cancel the move until "
            + "the current primary \(me) stops accepting writes. The command for that is "
            + "`matriarch failover --abort`, which also cancels region moves"
        var lines = [AnswerLine.plain(line)]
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

    /// Whether `target` would have a synchronous standby once it leads.
    private func hasSyncStandby(beside target: MemberID, in region: String, _ document: ClusterDocument)
        -> Bool
    {
        document.members.contains { member in
            member.id != target && member.region == region && !member.tags.contains("nosync")
                && refusal(of: member.id, unlessVoter: false, in: region) == nil
        }
    }

    /// The largest odd set of possible voters in the region of `target` that includes `target`.
    func electorate(around target: MemberID, in document: ClusterDocument) -> [MemberID]? {
        guard let region = document.member(target)?.region else { return nil }
        var there = document
        there.primaryRegion = region
        let others = ableToVote(there).filter { $0 != target }
        return ([target] + others.prefix(others.count - others.count % 2)).sorted()
    }
}

/// A region move is a switchover whose target is in another region. All votes move, not just one, and the
/// synchronous set moves there first (protocol: Region move).
extension ClusterDocument {
    /// Where leaders are wanted: in the region of a switchover's target, else in the primary region.
    var wantedRegion: String { switchover.flatMap { member($0.target)?.region } ?? primaryRegion }

    /// The leadership is moving to another region. Still true once the votes have arrived there.
    var isMoving: Bool { wantedRegion != primaryRegion || loan?.region != nil }

    /// Whether the region of `target` could take over alone. With `synchronous_regions` the target is
    /// synchronous before the standbys of the old region have left the set.
    func hasSyncSetMoved(to target: MemberID, from primary: MemberID) -> Bool {
        canCount(target)
            && durability.current.members.allSatisfy { $0 == primary || member($0)?.region == wantedRegion }
    }

    /// The switchover, if its target is outside the region of `primary`. A move outlives the primary that
    /// began it, and `primary` continues it.
    func unfinishedMove(under primary: MemberID) -> SwitchoverIntent? {
        guard let switchover, let there = member(switchover.target)?.region else { return nil }
        return there == member(primary)?.region ? nil : switchover
    }

    /// The target keeps a lent vote once it is primary. In a region move the votes are kept once the primary
    /// is outside the former region.
    var isLoanKept: Bool {
        guard let loan, let primary = primary?.member else { return false }
        guard let region = loan.region else { return primary == loan.target }
        return member(primary).map { $0.region != region } ?? false
    }

    /// Ends a joint voter set with `voters` alone in force. The primary region follows the voters.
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
