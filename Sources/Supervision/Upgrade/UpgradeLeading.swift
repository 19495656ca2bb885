import Consensus

// This file has the rules by which the Raft leader moves a major upgrade from one phase to the next
// (protocol: Major upgrade).
//
// An upgrade is "undecided" until the cluster switches to the new version or abandons the upgrade. A standby
// "relinks" when it builds its new data directory from hard links to its own files.

extension Rule {
    static let callOffUpgrade = Rule(
        name: "call-off-upgrade",
        why:
            "The running upgrade step is being cancelled, because the upgrade can't continue or "
            + "this agent is stopping.",
        applies: { node in
            guard let job = node.jobs.foreground, !job.isCancelled, case .upgrade(let plan) = job.order
            else { return false }
            switch plan.step {
            case .convert: return node.isStopping || node.ledUpgrade == nil || node.upgradeObstacle != nil
            case .relink: return node.isStopping || plan.id != node.view.upgrade?.id || !node.isRelinkWanted
            case .prepare, .install, .undo, .tend, .tidy: return false
            }
        },
        action: { node in
            let reason = node.isStopping ? "this member's agent is stopping" : "the upgrade can't continue"
            return .cancelOrder(node.upgradeObstacle ?? reason)
        })

    static let abandonUpgrade = Rule(
        name: "abandon-upgrade",
        why: "The upgrade is abandoned if a step fails or the leader changes before the switch "
            + "to the new version.",
        applies: { $0.upgradeObstacle != nil && $0.raft.canPropose },
        action: { node in node.advanceUpgrade(to: .abandoned) { $0.failure = node.upgradeObstacle?.bounded } }
    )

    static let prepareUpgrade = Rule(
        name: "prepare-upgrade",
        why: "The upgrade is prepared as far as possible while clients can still write, before the "
            + "primary stops.",
        applies: { node in
            node.ledUpgrade?.phase == .preparing && node.upgradeStage?.step != .prepared
                && node.jobs[.upgrade] == nil && node.upgradeObstacle == nil
        },
        action: { $0.upgradeOrder(.prepare) })

    static let holdClients = Rule(
        name: "hold-clients",
        why: "The upgrade is prepared, so new client connections are made to wait on all members "
            + "before the primary stops.",
        applies: { node in
            node.ledUpgrade?.phase == .preparing && node.upgradeStage?.step == .prepared
                && node.jobs[.upgrade] == nil && node.raft.canPropose && !node.awaitsRestartingStandby
                && node.backlog(among: node.view.upgrade?.awaited ?? []) == nil
                // The upgrade must be in this agent's state file before it proceeds. An agent that restarted
                // with a state file from before the upgrade would undo a committed switch to the new version.
                && node.store.ledger.isClean
        },
        action: { $0.advanceUpgrade(to: .stopping) })

    static let stopForUpgrade = Rule(
        name: "stop-for-upgrade", why: "An upgrade and its rollback begin with a clean stop of the primary.",
        applies: { node in
            guard node.view.isHeldForUpgrade, node.isLeader, node.fence.isPostgresAlive else { return false }
            return node.ledUpgrade?.phase == .stopping
                || node.view.upgrade?.phase == .rollingBack && node.fence.armedEpoch != nil
        },
        action: {
            .order(.stop(bound: $0.settings.stopTimeout, draining: $0.settings.drainTimeout, isPatient: true))
        })

    static let beginConversion = Rule(
        name: "begin-conversion",
        why: "pg_upgrade is started only when the standbys have received all WAL of the old "
            + "PostgreSQL version.",
        applies: { $0.ledUpgrade?.phase == .stopping && $0.raft.canPropose && $0.standbysBehindStop.isEmpty },
        action: { node in
            node.advanceUpgrade(to: .converting) { $0.stoppedAt = node.postgres.report?.finalWALPosition }
        })

    static let convert = Rule(
        name: "convert", why: "The primary runs pg_upgrade, and records the new data's system identifier.",
        applies: { $0.ledUpgrade?.phase == .converting && $0.raft.canPropose },
        action: { node in
            guard let system = node.upgradeStage?.system else { return node.upgradeOrder(.convert) }
            return node.advanceUpgrade(to: .relinking) {
                ($0.newSystem, $0.systems) = (system, $0.systems + [system])
                $0.programWarnings = node.upgradeStage?.warnings?.prefix(5).map(\.bounded)
            }
        })

    static let switchVersion = Rule(
        name: "switch-version",
        why: "The standbys that the upgrade waited for have the upgraded data, so the cluster now "
            + "switches to the new version.",
        applies: { $0.ledUpgrade?.phase == .relinking && $0.raft.canPropose && $0.standbysToRelink.isEmpty },
        action: { node in node.document.map { .propose($0.switchingVersion(), "") } ?? .wait(nil) })

    static let rollBackVersion = Rule(
        name: "roll-back-version",
        why: "An operator requested a rollback. The primary was stopped for it, and the cluster now "
            + "switches to the old data.",
        applies: { $0.view.upgrade?.phase == .rollingBack && $0.isLeader && $0.raft.canPropose },
        action: { node in
            guard let document = node.document else { return .wait(nil) }
            guard let obstacle = node.reserveObstacle else {
                return .propose(document.rollingBackVersion(), "")
            }
            guard node.now - node.listensSince >= node.upgradeTimeout else { return .wait(obstacle) }
            return node.advanceUpgrade(to: .switched) { $0.failure = obstacle }
        })

    static let tendUpgrade = Rule(
        name: "tend-upgrade",
        why: "After a change of PostgreSQL version, planner statistics are gathered and the backup "
            + "repository is updated.",
        applies: { node in
            guard let upgrade = node.view.upgrade, upgrade.former != nil, !upgrade.isTended else {
                return false
            }
            return node.isOpen && node.jobs[.upgrade] == nil && node.mayTry(.tendUpgrade)
        },
        action: { node in
            guard let upgrade = node.view.upgrade else { return .wait(nil) }
            guard node.upgrading.hasMaintained else {
                let (first, second) = (node.document?.backup, node.document?.backups(.second)?.policy)
                return node.upgradeOrder(.tend(analyzes: upgrade.isInForce, first, second: second))
            }
            let isOver = upgrade.phase == .switched && upgrade.reserve == nil
            return node.advanceUpgrade(to: isOver ? .finished : upgrade.phase) { $0.isTended = true }
        })
}

extension Node {
    /// How long the upgrade waits without any progress for the standbys to replay the remaining WAL and to
    /// build their new data directories.
    private static let relinkTimeout = Duration.seconds(300)

    /// How long an upgrade or its rollback waits for a member that does not answer.
    fileprivate var upgradeTimeout: Duration { max(raft.timings.lease * 3, .seconds(10)) }

    /// The time since which this leader has been waiting in the current phase: the start of the phase or of
    /// its leadership, whichever is later.
    fileprivate var listensSince: Instant { max(upgrading.since, leadership?.startedAt ?? now) }

    /// The upgrade that this leader began in its current term, while the cluster has neither switched to the
    /// new version nor abandoned the upgrade. Otherwise nil.
    fileprivate var ledUpgrade: MajorUpgrade? {
        guard let upgrade = view.upgrade, upgrade.phase.isUndecided, isLeader else { return nil }
        return upgrade.member == me && upgrade.term == raft.term ? upgrade : nil
    }

    fileprivate func advanceUpgrade(
        to phase: MajorUpgrade.Phase, _ change: (inout MajorUpgrade) -> Void = { _ in }
    ) -> Action {
        document.map { .propose($0.advancingUpgrade(to: phase, change), "") } ?? .wait(nil)
    }

    /// The reason why this leader must abandon an upgrade that has not yet switched to the new version; nil
    /// if there is no such reason.
    fileprivate var upgradeObstacle: String? {
        guard view.upgrade?.phase.isUndecided == true, isLeader else { return nil }
        guard let upgrade = ledUpgrade else { return "a new leader was elected in the meantime" }
        if let lost = upgrade.awaited.lazy.compactMap({ obstacle(at: $0, upgrade) }).first { return lost }
        if let failure = upgrading.failure { return "on \(me): \(failure)" }
        switch upgrade.phase {
        case .preparing:
            if document?.switchover != nil { return "a switchover was started first" }
            if jobs[.upgrade] == nil,
                now - max(upgrading.since, upgrading.progressedAt) >= Node.relinkTimeout,
                let backlog = backlog(among: upgrade.awaited)
            {
                return backlog
            }
            return isOpen ? nil : "\(me) stopped accepting writes while the upgrade was being prepared"
        case .stopping:
            if fence.isPostgresAlive { return nil }
            if postgres.report?.finalWALPosition == nil { return "Postgres on \(me) did not stop cleanly" }
            let waited = now - (leadership?.primary.diedAt ?? upgrading.since)
            return waited < upgradeTimeout
                ? nil : standbysBehindStop.first.map { "\($0) has not received the primary's last WAL" }
        case .relinking where now - max(upgrading.since, upgrading.progressedAt) >= Node.relinkTimeout:
            return standbysToRelink.first.map {
                "\($0) took too long to prepare its data directory for the new version"
            }
        case .relinking where now - upgrading.since >= upgradeTimeout && raft.canPropose:
            // A standby's reports may reach the leader although the leader's messages do not reach the
            // standby, for example after the standby's address has changed.
            let deaf = standbysToRelink.first { !raft.holdsNewest($0) }
            return deaf.map { "\($0) does not receive the leader's messages" }
        default: return nil
        }
    }

    private func obstacle(at member: MemberID, _ upgrade: MajorUpgrade) -> String? {
        guard let heard = peers.report(of: member), now - heard.at < upgradeTimeout else {
            return "\(member) does not answer"
        }
        if heard.report.dataState != .valid { return "\(member) \(heard.report.dataState.condition)" }
        guard let progress = heard.report.upgrade, progress.id == upgrade.id else { return nil }
        return progress.failure.map { "on \(member): \($0)" }
    }

    mutating func watchUpgrade() {
        guard ledUpgrade != nil,
            jobs[.upgrade] != nil
                || standbysToRelink.contains(where: { peers.report(of: $0)?.report.isProgressing == true })
        else { return }
        upgrading.progressed(at: now)
    }

    /// Returns a message if one of the `awaited` standbys has a lot of WAL left to replay, and otherwise nil.
    /// Clients would be unable to write while the upgrade waits for that replay.
    func backlog(among awaited: [MemberID]) -> String? {
        awaited.first(where: hasMuchToReplay).map {
            "\($0) needs about \(replayTime(of: $0).roughly) to replay its WAL, "
                + "and clients would be unable to write during that time"
        }
    }

    /// Whether the primary's shutdown is delayed, for at most `upgradeTimeout`, because a standby that the
    /// upgrade waits for is not streaming. That standby would miss the primary's last WAL.
    fileprivate var awaitsRestartingStandby: Bool {
        now - upgrading.since < upgradeTimeout
            && view.upgrade?.awaited.contains { peers.report(of: $0)?.report.streaming == false } == true
    }

    fileprivate var standbysBehindStop: [MemberID] {
        view.upgrade?.awaited.filter { member in
            guard let end = postgres.report?.finalWALPosition,
                let theirs = peers.report(of: member)?.report.position
            else {
                return true
            }
            return theirs.timeline != end.timeline || theirs.lsn < end.lsn
        } ?? []
    }

    fileprivate var standbysToRelink: [MemberID] {
        view.upgrade?.awaited.filter { member in
            let progress = peers.report(of: member)?.report.upgrade
            return progress?.id != view.upgrade?.id || progress?.isRelinked != true
        } ?? []
    }

    /// The reason why the reserve, the standby that keeps the old data for a rollback, could not become the
    /// primary now. Nil if it could.
    var reserveObstacle: String? {
        guard let upgrade = view.upgrade, let reserve = upgrade.reserve, let document,
            let record = document.member(reserve)
        else { return "no member has kept the old data" }
        guard isReachable(reserve),
            let heard = reserve == me ? ownReport() : peers.report(of: reserve)?.report
        else { return "\(reserve), which keeps the old data, does not answer" }
        guard heard.dataState == .valid, heard.systemIdentifier == upgrade.former?.system else {
            return "\(reserve) no longer has the old data"
        }
        if record.neverLeads || record.isLeaving || record.region != document.primaryRegion {
            return "\(reserve), which keeps the old data, is not allowed to become the primary: check "
                + "its tags and its region, and whether it is being removed"
        }
        return document.voters.current.contains(reserve) && !document.voters.isJoint
            ? nil
            : "\(reserve), which keeps the old data, can't become the primary, because it is not a "
                + "voter or the voters are being changed"
    }
}
