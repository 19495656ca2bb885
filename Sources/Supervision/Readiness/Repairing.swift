import Consensus

// What a restart of a standby or a switchover would repair is repaired (protocol: Readiness).

extension Rule {
    static let restartUnready = Rule(
        name: "restart-unready",
        why: "The agent restarts Postgres on this standby, because it fails a readiness check that a "
            + "restart can fix.",
        applies: { $0.mayRestartUnready }, action: { _ in .restartToRepair })

    static let leaveUnready = Rule(
        name: "leave-unready",
        why: "A primary that refuses clients, or needs a restart, switches over to a member that is ready.",
        applies: { $0.readySuccessor != nil },
        action: { node in node.readySuccessor.map(Action.switchOverToRepair) ?? .wait(nil) })
}

extension Node {
    /// Nothing is repaired while an operator has paused the cluster, or while it changes otherwise.
    private var mayRepair: Bool {
        readiness.isRepairDue(asPrimary: isLeader, at: now) && !isPaused && !isStopping
            && document?.switchover == nil
            && document?.isUpgradeUndecided != true && requests.restart == nil
    }

    private var needsRestart: Bool {
        mayRepair && readiness.isRepairable && !isLeader && postgres.state == .standby && hasUsableData
            && !isReplayPaused
    }

    /// A standby asks until its Postgres has ended, so that no other gets the turn while it still streams.
    var asksToRestart: Bool {
        readiness.isRepairable && (needsRestart || !isLeader && jobs.foreground?.order.kind == .stop)
    }

    /// A standby that receives nothing needs no turn, since no commit waits for it. During a failover it
    /// stays up if it can still answer the freeze.
    fileprivate var mayRestartUnready: Bool {
        guard needsRestart, jobs.background == nil, mayTry(.stop) else { return false }
        return isStreaming ? freshBeacon?.restarter == me : hasPrimaryBeacon || clientBar != nil
    }

    /// On the primary: the standby that may restart. One at a time, and none while another is on its way
    /// back.
    var restarter: MemberID? {
        guard peers.reports.contains(where: { $0.report.asksToRestart == true }), isOpen, slotLoader == nil,
            let document, document.switchover == nil, !document.isUpgradeUndecided
        else { return nil }
        let standbys = peers.reports.filter { heard in
            heard.member != me && isReachable(heard.member) && heard.report.dataState == .valid
                && document.member(heard.member)?.kind == .data && heard.report.state != .failed
        }
        // Commits wait only for the primary's own region.
        let near = standbys.filter { heard in
            document.member(heard.member).map { $0.region == document.primaryRegion && !$0.isDelayed } == true
        }
        guard near.allSatisfy(\.report.streaming) else { return nil }
        return standbys.first { $0.report.asksToRestart == true && $0.report.streaming }?.member
    }

    /// The member that an unready primary switches over to. The standbys restart first.
    fileprivate var readySuccessor: MemberID? {
        guard mayRepair, mayOfferSwitchover, let document, !isDocumentChanging(document),
            readiness.refusal != nil || restarter == nil
        else { return nil }
        return successors.first { successor in
            // A successor that lets clients in is better than a primary that does not.
            let isBetter = grade(of: successor) == .ready || grade(of: successor) > readiness.grade
            // A restart that is due is no reason to write to the indexes in another order.
            if mayMisreadData(successor), clientBar == nil { return false }
            return isBetter && report(of: successor)?.report.isProven != false && !hasMuchToReplay(successor)
                && slotsLeft(behindBy: successor) == nil
        }
    }

    mutating func restartToRepair() {
        let reason = readiness.verdict.first { $0.restartRepairs == true }?.reason ?? ""
        readiness.repairBegan(at: now)
        record(.restart, .notice, "Postgres on \(me) is being restarted: \(reason)")
        start(.stop(bound: settings.stopTimeout))
    }

    mutating func switchOverToRepair(to successor: MemberID) -> Bool {
        guard var document else { return false }
        let fault = readiness.refusal ?? readiness.verdict.first { $0.restartRepairs == true }
        readiness.repairBegan(at: now)
        document.switchover = SwitchoverIntent(
            target: successor, from: me, term: raft.term, reason: "not ready")
        let why = "\(me) fails a readiness check: \(fault?.reason ?? "")"
        record(.switchover, .notice, "switching over from \(me) to \(successor), because \(why)")
        return propose(document, "")
    }

    /// Why an operator's switchover must not go to this member: it is less ready than another that could take
    /// over, lets no client in, or has damaged pages while the primary has none. A member with other
    /// collations than the primary's must be named.
    func readinessRefusal(of target: MemberID, isNamed: Bool) -> CommandAnswer? {
        if misreading(of: target) == nil, areCollationsUnchecked(on: target), !isNamed {
            return .tryAgain(
                "the switchover can't start yet, because the collations of \(target) have not been "
                    + "checked again after a library change or a failed check. Try again later")
        }
        guard let fault = readinessFault(of: target) else { return nil }
        guard
            fault.barsClients == true || damage(of: target) != nil && damage(of: me) == nil
                || successors.contains(where: { grade(of: $0) > grade(of: target) })
        else {
            guard fault.misreadsData, !isNamed else { return nil }
            return .refused(
                "the switchover's target \(target) is not ready: \(fault.reason). If \(target) "
                    + "becomes the primary, queries may miss rows, so the affected indexes must be "
                    + "rebuilt. To switch over anyway, name the target explicitly: "
                    + "`matriarch switchover --to \(target)`")
        }
        let reason = "\(target) is not ready: \(fault.reason); \(fault.remedy)"
        // The faults of a Postgres that has just been restarted are those of the one before.
        let theirs = report(of: target)?.report
        let passes =
            theirs?.isProven == false || theirs?.notReady?.contains { $0.restartRepairs == true } == true
        return passes || fault.reasonCode == .temporary ? .tryAgain(reason) : .refused(reason)
    }
}
