import Consensus

/// Finds and ranks the members that could replace this primary in a switchover or a planned stop.
extension Node {
    /// The best member to replace a primary whose Postgres fails to start, or nil if there is none or the
    /// cluster is paused. The member does not have to be streaming, because the primary is down.
    var restartCandidate: MemberID? { isPaused ? nil : candidates(streaming: false).first }

    /// The voters that could become the primary now, the best first.
    var candidates: [MemberID] { candidates(streaming: true) }

    /// Returns the members that could become the primary if the primary moved to `region`, the best first.
    /// They do not have to be voters, because that region has no voters yet.
    func candidates(in region: String) -> [MemberID] { candidates(streaming: true, in: region) }

    /// The possible targets of a switchover for which the operator named no target, the best first. These are
    /// the voters that can become the primary, or else the members that can once they are made voters.
    var successors: [MemberID] { preferringEqualMembers(voters: candidates) { spares } }

    /// The members that could become the primary if they were made voters. Two kinds of member are left out,
    /// and become a target only if an operator names them: a member whose vote an operator removed, and, with
    /// synchronous replication, a member that is not a synchronous standby.
    private var spares: [MemberID] {
        guard let document, document.loan == nil else { return [] }
        return candidates(streaming: true, lending: true).filter { member in
            !document.voters.contains(member) && document.reasonNotToVote(member) == nil
                && (!document.durability.isQuorum || document.durability.counts(member))
        }
    }

    private func candidates(streaming: Bool, lending: Bool = false, in region: String? = nil) -> [MemberID] {
        guard let document else { return [] }
        var able: [(id: MemberID, lsn: LSN)] = []
        for member in document.members where member.id != me {
            let why = refusal(
                of: member.id, unlessStreaming: streaming, unlessVoter: !lending && region == nil, in: region)
            guard why == nil else { continue }
            able.append((member.id, peers.report(of: member.id)?.report.position?.lsn ?? .zero))
        }
        // A switchover to any of these members loses no data. They are sorted by `CandidateRank` (readiness
        // and replay time), then by priority, then by WAL position.
        func order(_ line: (id: MemberID, lsn: LSN)) -> (CandidateRank, Int, LSN) {
            (merit(of: line.id), document.member(line.id)?.priority ?? 1, line.lsn)
        }
        able.sort { left, right in
            order(left) == order(right) ? left.id < right.id : order(left) > order(right)
        }
        return able.map(\.id)
    }

    /// Returns the reason why `member` is not chosen automatically as a switchover target, or nil if it can
    /// be chosen. Not being a voter is given as the reason only if there is no other reason.
    private func refusalUnnamed(of member: MemberID, in region: String?) -> String? {
        let votes = document?.voters.contains(member) ?? false
        return refusal(of: member, unlessVoter: votes, in: region) ?? refusal(of: member, in: region)
    }

    /// Returns a message that explains why no member can become the primary. If `region` is given, the
    /// message covers only the members in that region.
    func noCandidateReason(in region: String? = nil) -> String {
        let why = (document?.members ?? []).filter { $0.id != me && (region == nil || $0.region == region) }
            .compactMap { refusalUnnamed(of: $0.id, in: region) }
        let text = why.isEmpty ? "there is no other member" : why.joined(separator: "; ")
        return "no member can take over: \(text)"
    }

    /// The member to switch over to because this node is being stopped. Nil if the node is not being stopped,
    /// no member qualifies, the cluster is paused or the switchover timeout has passed.
    var stopCandidate: MemberID? {
        guard !isPaused, let since = requests.stoppingSince, now - since < Timings.switchoverTimeout
        else {
            return nil
        }
        let able = preferringEqualMembers(voters: candidates.filter(wouldKeepQuorum)) {
            spares.filter(wouldKeepQuorum)
        }
        return able.first { slotsLeft(behindBy: $0) == nil } ?? able.first
    }

    /// Whether a primary that is being stopped keeps accepting writes, because a member will soon be able to
    /// take over. The wait is limited to two lease durations. That is long enough for a restarted agent to be
    /// allowed to vote again, and for a lag reported around a WAL switch to clear.
    var awaitsStopCandidate: Bool {
        guard isOpen, !isPaused, !view.isReleased, let document, let since = requests.stoppingSince,
            now - since < min(raft.timings.lease * 2, Timings.switchoverTimeout)
        else { return false }
        return document.members.contains {
            hasOnlyTemporaryObstacles($0.id, in: document.primaryRegion, isNamed: false)
                && wouldKeepQuorum($0.id)
        }
    }

    /// Whether `successor` could remain the leader after this node stops. This is the same test as
    /// `othersAreMajority`, but if `successor` is not a voter, it uses the voters as they would be after
    /// `successor` has become one.
    private func wouldKeepQuorum(_ successor: MemberID) -> Bool {
        guard let document, !document.voters.contains(successor),
            let lent = voters(lendingTo: successor, in: document)
        else { return othersAreMajority }
        return Voters(lent).isMajority { $0 != me && isReachable($0) }
    }

    /// The reason why this primary is being stopped without a switchover. Nil if a switchover is possible, or
    /// this member is not a primary that is being stopped.
    var stopWithoutSwitchover: String? {
        guard isStopping, !view.isReleased, isCurrentPrimary, stopCandidate == nil else { return nil }
        if isPaused { return "the cluster is paused" }
        let able: [MemberID] = candidates + spares
        if able.isEmpty { return noCandidateReason() }
        if able.contains(where: wouldKeepQuorum) { return "the switchover timed out" }
        let left = document?.voters.all.filter { $0 != me && isReachable($0) }.map(\.name) ?? []
        let names = left.isEmpty ? "none" : left.joined(separator: ", ")
        return "too few other voters are reachable to elect a new primary (reachable: \(names))"
    }

    /// Chooses the possible targets of a switchover from the `voters` and the `spares`, which are non-voters
    /// that would first have to be given a vote. Members that read the indexes correctly are preferred over
    /// members that do not. Among members that are equal in this respect, voters are preferred.
    private func preferringEqualMembers(voters: [MemberID], spares: () -> [MemberID]) -> [MemberID] {
        let equalVoters = voters.filter { misreading(of: $0) == nil }
        guard equalVoters.isEmpty else { return equalVoters }
        let spares = spares()
        return [spares.filter { misreading(of: $0) == nil }, voters].first { !$0.isEmpty } ?? spares
    }
}
