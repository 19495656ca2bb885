import Consensus

// This file implements `matriarch release`, which takes a cluster out of Matriarch's control (protocol:
// Leaving). Each agent stops its Postgres and exits. No failover takes place, so the primary is still the
// primary when an operator starts Postgres again.

extension Rule {
    static let announceRelease = Rule(
        name: "announce-release",
        why: "The cluster is being released. The leader's agent exits only after Postgres has stopped "
            + "on all reachable members.",
        applies: {
            $0.view.isReleased && $0.isLeader && !$0.fence.isPostgresAlive && !$0.membersStillRunning.isEmpty
        },
        action: { node in
            let names = node.membersStillRunning.map(\.name).joined(separator: ", ")
            return .wait("the cluster is released: waiting for \(names) to stop")
        })
}

extension Node {
    fileprivate var membersStillRunning: [MemberID] {
        document?.members.map(\.id).filter { member in
            member != me && isReachable(member) && peers.report(of: member)?.report.state != .stopped
        } ?? []
    }

    mutating func handleReleaseCommand(dryRun: Bool, _ document: ClusterDocument) -> CommandAnswer {
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        if let reason = document.unfinishedUpgrade { return .refused(reason) }
        guard isOpen, isClusterSettled else {
            return .tryAgain(CommandAnswer.notNow("the voters or the synchronous standbys are being changed"))
        }
        let others = document.servers.filter { $0.id != me }
        if let refusal = refusalToEndPause(of: others.map(\.id)) { return refusal }
        if let refusal = others.lazy.compactMap(refusalToRelease).first { return refusal }
        let standbys = others.filter { $0.kind == .data }.map(\.id.name)
        let lines =
            ["\(me) becomes a plain primary"]
            + standbys.map { "\($0) becomes a plain standby of \(me)" }
            + ["Postgres and matriarchd stop on all members, and there is no more automatic failover"]
        if !dryRun {
            var next = document
            (next.isReleased, next.scheduled) = (true, [])
            record(
                .clusterReleased, .warning,
                "the cluster is released from Matriarch's control. Postgres stops on all members. "
                    + "When you start it again yourself, \(me) will be the primary")
            stepRaft(.propose(next))
        }
        return CommandAnswer(verdict: .accepted, lines: lines, target: me)
    }

    private func refusalToRelease(_ member: Member) -> CommandAnswer? {
        guard isReachable(member.id), let report = peers.report(of: member.id)?.report else {
            return .refused(
                "\(member.id) can't be reached: bring it back, or remove it if it is gone for good "
                    + "(`matriarch member remove \(member.id)`)")
        }
        if member.kind == .witness || report.dataState == .valid && report.streaming { return nil }
        let why = report.dataState == .valid ? "is not streaming" : report.dataState.condition
        return .tryAgain(CommandAnswer.notNow("\(member.id) \(why)"))
    }
}
