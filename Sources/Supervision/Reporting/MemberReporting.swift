import Consensus

/// What a member reports of itself: its role, its state and its `MemberReport`.
extension Node {
    /// Warns of a standby that looks healthy but could not take over, before a failover needs it.
    mutating func warnOfUnpromotable() {
        guard postgres.state == .standby && settings.replayDelay == nil || namesUnfollowedSource,
            announcer.changed(promotionObstacle: standbyObstacle)
        else { return }
        if let why = standbyObstacle {
            record(.unpromotable, .warning, "\(me) would not be able to take over in a failover: \(why)")
        } else {
            record(.promotable, .notice, "\(me) is able to take over in a failover again")
        }
    }

    /// The member's replication lag in seconds, as the local Postgres measures it for its own standbys.
    func measuredLag(of member: MemberID) -> Double? { progress(of: member)?.lagSeconds }

    func ownReport() -> MemberReport {
        var report = MemberReport(
            dataState: store.data.state, state: memberState, role: memberRole,
            streaming: postgres.report?.streaming ?? false,
            frozenTerm: store.data.frozenTerm, agentVersion: settings.agentVersion)
        report.position = postgres.report?.position ?? postgres.report?.settled
        report.replayed = postgres.report?.replayed
        report.endInFiles = postgres.report?.endInFiles
        report.replayMilliseconds = replay.expected?.milliseconds
        if isProgressing { report.isProgressing = true }
        report.systemIdentifier = postgres.report?.systemIdentifier
        report.version = postgres.report?.version
        if let unfit = unfitToTakeOver { (report.unfit, report.unfitCode) = (unfit.text, unfit.code) }
        report.unfitForQuorum = settings.unfitForQuorum
        // A member at work writes its state file now and then. Only a slow write is worth a word.
        let isBriefWrite = decision.rule == Rule.recordOnItsWay.name && now - ruleSince < .seconds(1)
        let wait = isBriefWrite && isServing ? nil : decision.reason
        report.reason = graveError ?? wait ?? openingObstacle ?? healthWarning ?? standbyObstacle
        if namesUnfollowedSource { report.reason = graveError ?? sourceRefusal }
        report.reasonCode = report.reason.map { isKeptBehind && $0 == postgresRefusal ? .keptBehind : .other }
        report.sourceHosts = sourceHostsToTell
        report.primaryFault = health.primaryFault
        report.rule = decision.rule
        report.walFreeBytes = health.report?.walFreeBytes
        report.diskPercent = health.report?.disk?.percent
        report.syncMilliseconds = health.report?.syncMilliseconds
        report.holdsReplacedData = health.report?.disk?.holdsReplacedData
        if let pending = postgres.report?.pendingRestart, !pending.isEmpty { report.pendingRestart = pending }
        if let job = jobs.foreground, job.order.kind == .clone, !job.isWaiting { report.copying = true }
        if isWALRemoved || asksToCloneForRoom { report.asksToCopy = true }
        if postgres.state == .standby, postgres.report?.unpromotable != nil { report.isReplayHeld = true }
        if isReplayPaused { report.isReplayPaused = true }
        if let wanted = settings.wantedRegion, let document, wanted != document.primaryRegion {
            report.wantedRegion = wanted
        }
        tellSlots(&report)
        tellReadiness(&report)
        report.securityRevision = securityRevision
        report.showsOwnCertificate = postgres.report?.showsOwnCertificate
        report.archivedUpTo = archiving.upTo
        report.upgrade = upgradeProgress
        report.keepPositions(of: systemToTell)
        report.serving = isServing
        let failures = checks.failures(at: now)
        if !failures.isEmpty {
            report.failingChecks = failures.map(\.check)
            report.failingLines = Dictionary(failures.map { ($0.check, $0.text) }) { $1 }
        }
        (report.problems, report.plannedWork) = (reportedProblems, plannedWork(of: me)?.rawValue)
        (report.unwrittenMilliseconds, report.raised) = (unwrittenMilliseconds, alarms.ownKeys)
        return report
    }

    /// Why this standby could not take over, although it follows the primary.
    private var standbyObstacle: String? {
        postgres.state == .standby || namesUnfollowedSource ? postgresRefusal : nil
    }

    /// The role under which others find this node: primary while clients may write here. Nil while the role
    /// is unknown, as after the agent starts beside a running Postgres, or while the node becomes primary.
    public var roleForOthers: MemberRole? {
        if view.isWitness { return .witness }
        guard fence.report != nil, postgres.report != nil else { return nil }
        if isOpen || writesSinceBefore { return .primary }
        if isLeader, armedEpoch == raft.term, !switchover.isRunning { return nil }
        return postgres.state == .standby ? .replica : MemberRole.none
    }

    var memberRole: MemberRole {
        if view.isWitness { return .witness }
        switch postgres.state {
        case .primary: return writesAsPrimary ? .primary : .none
        case .standby: return .replica
        case .absent, .stopped, .starting, .unresponsive: return .none
        }
    }

    var memberState: MemberState {
        if view.isWitness { return isStopping ? .stopped : .started }
        if foreignSystem != nil || postgres.report?.unusable != nil && store.data.state != .cloning {
            return .failed
        }
        if isStopping, !isAlive { return .stopped }
        if isSuspended { return .fenced }
        if postgresFailure != nil || namesUnfollowedSource { return .failed }
        switch store.data.state {
        case .cloning: return .cloning
        case .rewinding: return .rewinding
        case .joining: return .joining
        case .none, .valid: break
        }
        switch postgres.state {
        case .primary: return .started
        case .standby: return isHeldFrozen ? .fenced : .started
        case .absent: return .joining
        case .stopped: return armedEpoch == nil && store.data.intent != .standby ? .fenced : .stopped
        case .starting, .unresponsive: return .starting
        }
    }
}
