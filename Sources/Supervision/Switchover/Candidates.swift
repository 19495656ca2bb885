import Consensus

/// The members that could take over from this primary, the best first.
extension Node {
    /// The best successor of a primary that does not start. It need not stream, since the primary is down.
    var restartCandidate: MemberID? { isPaused ? nil : candidates(streaming: false).first }

    /// Members that could take over now, the best first.
    var candidates: [MemberID] { candidates(streaming: true) }

    /// The candidates in another region, where no member votes yet.
    func candidates(in region: String) -> [MemberID] { candidates(streaming: true, in: region) }

    /// The targets for a switchover that names none: the voters that can take over, or else the members that
    /// can once they are lent a vote.
    var successors: [MemberID] { preferringEqualMembers(voters: candidates) { spares } }

    /// Members that lack only a vote. A member whose vote an operator took, or that is outside the
    /// synchronous set in a quorum mode, must be named as the target.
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
            able.append((member.id, report(of: member.id)?.report.position?.lsn ?? .zero))
        }
        // A switchover loses nothing with any of these. Those with the higher merit come first, then those
        // with the higher priority.
        func order(_ line: (id: MemberID, lsn: LSN)) -> (Merit, Int, LSN) {
            (merit(of: line.id), document.member(line.id)?.priority ?? 1, line.lsn)
        }
        able.sort { left, right in
            order(left) == order(right) ? left.id < right.id : order(left) > order(right)
        }
        return able.map(\.id)
    }

    /// Why this member is not chosen unless it is named. A missing vote is given as the reason only when
    /// there is no other.
    func refusalUnnamed(of member: MemberID, in region: String?) -> String? {
        let votes = document?.voters.contains(member) ?? false
        return refusal(of: member, unlessVoter: votes, in: region) ?? refusal(of: member, in: region)
    }

    /// Why none of the members, or none of those in `region`, can take over.
    func noCandidateReason(in region: String? = nil) -> String {
        let why = (document?.members ?? []).filter { $0.id != me && (region == nil || $0.region == region) }
            .compactMap { refusalUnnamed(of: $0.id, in: region) }
        let text = why.isEmpty ? "there is no other member" : why.joined(separator: "; ")
        return "no member can take over: \(text)"
    }

    /// The member that takes over when this node is stopped.
    var stopCandidate: MemberID? {
        guard !isPaused, let since = requests.stoppingSince, now - since < Timings.switchoverTimeout
        else {
            return nil
        }
        let able = preferringEqualMembers(voters: candidates.filter(canLeadOn)) { spares.filter(canLeadOn) }
        return able.first { slotsLeft(behindBy: $0) == nil } ?? able.first
    }

    /// Whether a planned stop keeps the primary open for a member that can soon take over. Two leases outlast
    /// a boot wait, and a report from before a WAL switch.
    var awaitsStopCandidate: Bool {
        guard isOpen, !isPaused, !isReleased, let document, let since = requests.stoppingSince,
            now - since < min(raft.timings.lease * 2, Timings.switchoverTimeout)
        else { return false }
        return document.members.contains {
            isAboutToBeAble($0.id, in: document.primaryRegion, isNamed: false) && canLeadOn($0.id)
        }
    }

    /// Whether the other reachable voters are a majority. Otherwise a successor could not keep the
    /// leadership.
    var othersAreMajority: Bool {
        document?.voters.isMajority { $0 != me && isReachable($0) } ?? false
    }

    /// Like `othersAreMajority`, with the voters once `successor` has been lent a vote, if it needs
    /// one.
    private func canLeadOn(_ successor: MemberID) -> Bool {
        guard let document, !document.voters.contains(successor),
            let lent = voters(lendingTo: successor, in: document)
        else { return othersAreMajority }
        return Voters(lent).isMajority { $0 != me && isReachable($0) }
    }

    /// Why a planned stop of the open primary happens without a switchover.
    var stopWithoutSwitchover: String? {
        guard isStopping, !isReleased, holdsPrimacy, stopCandidate == nil else { return nil }
        if isPaused { return "the cluster is paused" }
        let able: [MemberID] = candidates + spares
        if able.isEmpty { return noCandidateReason() }
        if able.contains(where: canLeadOn) { return "the switchover timed out" }
        let left = document?.voters.all.filter { $0 != me && isReachable($0) }.map(\.name) ?? []
        let names = left.isEmpty ? "none" : left.joined(separator: ", ")
        return "too few other voters are reachable to elect a new primary (reachable: \(names))"
    }
}
