import Consensus

/// What becomes of writes when machines are lost.
enum Outlook: Hashable {
    /// The primary stays. Its commits may wait this long for lost synchronous standbys.
    case goesOn(after: Duration)
    /// The members that would take over: the first as things stand, another if it has more WAL by then.
    case takeover([MemberID])
    case stops(String)

    var isBorne: Bool {
        if case .stops = self { false } else { true }
    }
}

/// Predicts a failover by running the real choice, `chooseFreshest`, on a copy of this `Node` value.
extension Node {
    /// - Parameter lost: the members assumed lost, besides those that are unreachable already.
    func outlook(without lost: [MemberID]) -> Outlook {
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

    /// The remaining members that would be promoted, each as if the ones before it were barred.
    private func successors(_ isLeft: (MemberID) -> Bool) -> (members: [MemberID], obstacle: String?) {
        if isPaused {
            return ([], "the cluster is paused: no member is promoted until you run `matriarch resume`")
        }
        var next = imagined(isLeft)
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

    /// This node as a leader that has frozen the remaining members, and has waited long enough for the
    /// others.
    private func imagined(_ isLeft: (MemberID) -> Bool) -> Node {
        var next = self
        next.switchover.forgetFinal()
        next.failover.forgetTransfers()
        let longAgo = now - max(settings.coldStartWait, raft.timings.freezeTimeout)
        var leadership = Leadership(
            term: raft.term, startedAt: longAgo, detectedAt: longAgo, lastHeard: longAgo)
        leadership.promotion.majorityFroze(at: longAgo)
        for member in document?.members.map(\.id) ?? [] where isLeft(member) {
            guard let report = member == me ? ownReport() : report(of: member)?.report else { continue }
            leadership.promotion.heard(imaginedAnswer(report), from: member)
        }
        next.leadership = leadership
        return next
    }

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
