import Consensus

// This file repairs failed readiness checks automatically where it can. A standby restarts its Postgres, and
// a primary switches over to another member, or restarts in place to keep its unlogged tables
// (protocol: Readiness).

extension Rule {
    static let restartUnready = Rule(
        name: "restart-unready",
        why: "The agent restarts Postgres on this standby, because it fails a readiness check that a "
            + "restart can fix.",
        applies: { $0.mayRestartUnready }, action: { _ in .update { $0.restartToRepair() } })

    static let leaveUnready = Rule(
        name: "leave-unready",
        why: "A primary that refuses clients, or needs a restart, switches over to a member that is ready.",
        applies: { $0.readySuccessor != nil },
        action: { node in
            guard let successor = node.readySuccessor else { return .wait(nil) }
            return .featureStep { $0.switchOverToRepair(to: successor) }
        })
}

extension Node {
    /// Whether a repair is due and allowed now. Nothing is repaired while the cluster is paused, while this
    /// agent is stopping, or during a switchover, a major upgrade or a requested restart.
    private var mayRepair: Bool {
        readiness.isRepairDue(asPrimary: isLeader, at: now) && !isPaused && !isStopping
            && document?.switchover == nil
            && document?.isUpgradeUndecided != true && requests.restart == nil
    }

    private var needsRestart: Bool {
        mayRepair && readiness.isRepairable && !isLeader && postgres.state == .standby && hasUsableData
            && !postgres.isReplayPaused
    }

    /// Whether this standby asks the primary for permission to restart Postgres. The standby keeps asking
    /// until its Postgres has exited, so that the primary does not let a second standby restart while this
    /// standby still appears to be streaming.
    var asksToRestart: Bool {
        readiness.isRepairable && (needsRestart || !isLeader && jobs.foreground?.order.kind == .stop)
    }

    /// Whether this standby may restart Postgres now to repair a fault. A streaming standby needs the
    /// primary's permission. A standby that is not streaming does not, because no commit waits for it. During
    /// a failover the standby keeps running as long as it accepts connections, because the failover needs its
    /// WAL position.
    fileprivate var mayRestartUnready: Bool {
        guard needsRestart, jobs.background == nil, mayTry(.stop) else { return false }
        return postgres.isStreaming
            ? freshBeacon?.restarter == me : hasPrimaryBeacon || clientBlockingFault != nil
    }

    /// The standby that this primary allows to restart Postgres, or nil if none may restart now. Only one
    /// standby restarts at a time, and none restarts while another standby is still reconnecting.
    var restarter: MemberID? {
        guard peers.reports.contains(where: { $0.report.asksToRestart == true }), isOpen, slotLoader == nil,
            let document, document.switchover == nil, !document.isUpgradeUndecided
        else { return nil }
        let standbys = peers.reports.filter { heard in
            heard.member != me && isReachable(heard.member) && heard.report.dataState == .valid
                && document.member(heard.member)?.kind == .data && heard.report.state != .failed
        }
        // Only the standbys in the primary's region that have no replay delay must be streaming, because
        // commits wait only for those standbys.
        let near = standbys.filter { heard in
            document.member(heard.member).map { $0.region == document.primaryRegion && !$0.isDelayed } == true
        }
        guard near.allSatisfy(\.report.streaming) else { return nil }
        return standbys.first { $0.report.asksToRestart == true && $0.report.streaming }?.member
    }

    /// The member to which this primary should switch over because it fails a readiness check, or nil if no
    /// such switchover is due or possible. Unless the primary refuses clients, the switchover waits until the
    /// standbys have finished their own restarts.
    fileprivate var readySuccessor: MemberID? {
        guard mayRepair, mayOfferSwitchover, let document, !isDocumentChanging(document),
            readiness.refusal != nil || restarter == nil
        else { return nil }
        return successors.first { successor in
            // A successor need not be fully ready if its grade is better than the primary's. For example, any
            // successor that accepts clients is better than a primary that refuses them.
            let isBetter = grade(of: successor) == .ready || grade(of: successor) > readiness.grade
            // A successor whose collations or architecture may differ could corrupt indexes by writing them
            // in another sort order. That risk is accepted only if the primary refuses all clients, and not
            // merely because the primary needs a restart.
            if mayMisreadData(successor), clientBlockingFault == nil { return false }
            return isBetter && peers.report(of: successor)?.report.isProven != false
                && !hasMuchToReplay(successor)
                && slotsLeft(behindBy: successor) == nil
        }
    }

    fileprivate mutating func restartToRepair() {
        let reason = readiness.verdict.first { $0.restartRepairs == true }?.reason ?? ""
        readiness.repairBegan(at: now)
        record(.restart, .notice, "Postgres on \(me) is being restarted: \(reason)")
        start(.stop(bound: settings.stopTimeout))
    }

    fileprivate mutating func switchOverToRepair(to successor: MemberID) -> Bool {
        guard var document else { return false }
        let fault = readiness.refusal ?? readiness.verdict.first { $0.restartRepairs == true }
        readiness.repairBegan(at: now)
        let why = "\(me) fails a readiness check: \(fault?.reason ?? "")"
        let losses = readiness.report?.unloggedLosses ?? []
        if let loss = losses.first, fault?.restartRepairs == true, readiness.isRepairable {
            requests.restartAsked(by: .agent, phase: .checkpointing, at: now)
            record(.restart, .notice, "\(why). Its Postgres is restarted in place, because \(loss)")
            return true
        }
        for loss in losses { record(.note, .warning, loss) }
        document.switchover = SwitchoverIntent(
            target: successor, from: me, term: raft.term, reason: "not ready")
        record(.switchover, .notice, "switching over from \(me) to \(successor), because \(why)")
        return propose(document, "")
    }

    /// Returns the answer that refuses or postpones an operator's switchover to `target`, or nil if the
    /// target's readiness permits the switchover.
    ///
    /// The target is rejected if it is less ready than another possible successor, if it refuses all clients,
    /// or if it has damaged pages while the primary has none. A target whose collations differ from the
    /// primary's is accepted only if the operator has named it explicitly (`isNamed`).
    func readinessRefusal(of target: MemberID, isNamed: Bool) -> CommandAnswer? {
        if misreading(of: target) == nil, areCollationsUnchecked(on: target), !isNamed {
            return .tryAgain(
                "the switchover can't start yet, because the collations of \(target) have not been "
                    + "checked again after a library change or a failed check. Try again later")
        }
        guard let fault = readinessFault(of: target) else { return nil }
        guard
            fault.barsClients == true || isTooShortForLogins(target)
                || damage(of: target) != nil && damage(of: me) == nil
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
        // The operator is told to try again if the fault may soon disappear. In particular, a target whose
        // Postgres has just been restarted still reports the faults that were found before the restart.
        let theirs = peers.report(of: target)?.report
        let passes =
            theirs?.isProven == false || theirs?.notReady?.contains { $0.restartRepairs == true } == true
        return passes || fault.reasonCode == .temporary ? .tryAgain(reason) : .refused(reason)
    }
}
