import Consensus

/// A prediction of whether the cluster would still accept writes after the loss of some members.
enum FailureForecast: Hashable {
    /// The primary keeps its role. Its commits may block for the given time, until the lost synchronous
    /// standbys are no longer waited for.
    case goesOn(after: Duration)
    /// A failover promotes one of these members. The first would be chosen now, but another is chosen if it
    /// has more WAL at the time of the failover.
    case takeover([MemberID])
    /// Writes stop, for the given reason.
    case stops(String)

    /// Whether the cluster survives the loss, with or without a failover.
    var isSurvivable: Bool {
        if case .stops = self { false } else { true }
    }
}

/// Predicts the result of a failover by running the real selection code, `chooseFreshest`, on a copy of this
/// `Node` value.
extension Node {
    /// Predicts what would happen to writes if the members in `lost` failed now. Members that are already
    /// unreachable count as lost too.
    func outlook(without lost: [MemberID]) -> FailureForecast {
        guard let document else { return .stops("there is no cluster yet") }
        func isLeft(_ member: MemberID) -> Bool { !lost.contains(member) && isReachable(member) }
        guard document.voters.isMajority(isLeft) else {
            let voters = document.voters.all
            let left = voters.count(where: isLeft)
            return .stops("\(left) of \(voters.count) voters would be left, which is not a majority")
        }
        if let primary = openPrimary, isLeft(primary) {
            let syncMembers = syncMembers(beside: primary, isLeft)
            let spare = document.members.count { document.isSpareInZone($0) && isLeft($0.id) }
            if syncMembers + spare < document.leastAcknowledgements { return .stops(Node.strictness) }
            let isShort =
                document.durability.isQuorum && syncMembers < document.durability.target.acknowledgements
            return .goesOn(after: isShort ? settings.syncDrop : .zero)
        }
        let (successors, obstacle) = successors(isLeft)
        guard let first = successors.first else { return .stops(obstacle ?? "no member can become primary") }
        if let bar = readinessFault(of: first), bar.barsClients == true {
            return .stops("\(first) would be promoted, but refuses all client connections: \(bar.reason)")
        }
        let followers = syncMembers(beside: first) { isLeft($0) && canStream($0, from: first) }
        if followers < document.leastAcknowledgements { return .stops(Node.strictness) }
        return .takeover(successors.filter { grade(of: $0) >= grade(of: first) })
    }

    private static let strictness =
        "too few synchronous standbys would be left for synchronous_mode = quorum_strict"

    private func syncMembers(beside primary: MemberID, _ isLeft: (MemberID) -> Bool) -> Int {
        document?.durability.target.members.count { $0 != primary && isLeft($0) } ?? 0
    }

    /// Returns the surviving members that a failover could promote, in order of preference, and the reason
    /// why no further member qualifies. The list is built by repeating the selection, each time without the
    /// members already chosen.
    private func successors(_ isLeft: (MemberID) -> Bool) -> (members: [MemberID], obstacle: String?) {
        if isPaused {
            return ([], "the cluster is paused: no member is promoted until you run `matriarch resume`")
        }
        var next = simulatedLeader(isLeft)
        var successors: [MemberID] = []
        while true {
            let successor: MemberID
            switch next.chooseFreshest() {
            case .wait(let reason): return (successors, reason)
            case .promote(let member): successor = member
            case .pull: successor = me
            }
            guard !successors.contains(successor),
                var answer = next.leadership?.promotion.answer(of: successor)
            else {
                return (successors, nil)
            }
            successors.append(successor)
            answer.unpromotable = "named already"
            next.leadership?.promotion.heard(answer, from: successor)
        }
    }

    /// Returns a copy of this node in the state of a new Raft leader that is about to choose the next
    /// primary. In that state, the surviving members have stopped receiving WAL and reported their positions,
    /// and the timeouts for the lost members have expired.
    private func simulatedLeader(_ isLeft: (MemberID) -> Bool) -> Node {
        var next = self
        next.switchover.forgetFinal()
        next.failover.forgetTransfers()
        let longAgo = now - max(settings.coldStartWait, raft.timings.freezeTimeout)
        var leadership = LeaderTermState(
            term: raft.term, startedAt: longAgo, detectedAt: longAgo, lastHeard: longAgo)
        leadership.promotion.majorityFroze(at: longAgo)
        for member in document?.members.map(\.id) ?? [] where isLeft(member) {
            guard let report = member == me ? ownReport() : peers.report(of: member)?.report else { continue }
            leadership.promotion.heard(imaginedAnswer(report), from: member)
        }
        next.leadership = leadership
        return next
    }

    /// Derives from a member's latest report how the member would answer a freeze, which is the request
    /// during a failover to stop receiving WAL and report its position.
    private func imaginedAnswer(_ report: MemberReport) -> FreezeAnswer {
        var verdict = FreezeAnswer.Verdict.noData
        if report.dataState == .valid, let position = report.position { verdict = .frozen(position) }
        var answer = FreezeAnswer(
            term: raft.term, verdict: verdict, dataState: report.dataState, unpromotable: report.unfit,
            isLastPrimary: false, lastPrimary: peers.lastPrimary)
        if report.dataState == .valid, let end = report.endInFiles {
            answer.verdict = .pending(report.reason ?? "still replaying WAL")
            answer.stillReplays(upTo: end)
        }
        return answer
    }
}
