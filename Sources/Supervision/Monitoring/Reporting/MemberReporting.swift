import Consensus

/// Computes what a member reports about itself to the other members: its role, its state and its full
/// `MemberReport`.
extension Node {
    /// Records a warning when this standby looks healthy but could not be promoted, so that an operator
    /// learns of the problem before a failover. Records a notice when the standby can be promoted again.
    mutating func warnOfUnpromotable() {
        guard postgres.state == .standby && settings.replayDelay == nil || yieldsToOtherSite,
            announcer.changed(promotionObstacle: standbyObstacle)
        else { return }
        if let why = standbyObstacle {
            record(.unpromotable, .warning, "\(me) would not be able to take over in a failover: \(why)")
        } else {
            record(.promotable, .notice, "\(me) is able to take over in a failover again")
        }
    }

    /// Returns the replication lag of `member` in seconds, as measured by the local Postgres. Returns nil if
    /// the member does not stream from the local Postgres, or if Postgres has no measurement.
    func measuredLag(of member: MemberID) -> Double? { progress(of: member)?.lagSeconds }

    func ownReport() -> MemberReport {
        var report = MemberReport(
            dataState: store.data.state, state: memberState, role: memberRole,
            streaming: postgres.report?.streaming ?? false,
            frozenTerm: store.data.frozenTerm, agentVersion: settings.agentVersion)
        // A position in WAL that was reset can't be compared with any other.
        if document?.isReset(postgres.report) != true {
            report.position = postgres.report?.position ?? postgres.report?.finalWALPosition
        }
        report.replayed = postgres.report?.replayed
        report.endInFiles = postgres.report?.endInFiles
        report.replayMilliseconds = replay.expected?.milliseconds
        if isProgressing { report.isProgressing = true }
        report.systemIdentifier = postgres.report?.systemIdentifier
        report.version = postgres.report?.version
        if let unfit = unfitToTakeOver { (report.unfit, report.unfitCode) = (unfit.text, unfit.code) }
        report.unfitForQuorum = settings.unfitForQuorum
        // A healthy member waits briefly for a write of its state file from time to time. That wait is
        // reported only if it lasts a second or more.
        let isBriefWrite = decision.rule == Rule.recordOnItsWay.name && now - ruleSince < .seconds(1)
        let wait = isBriefWrite && isServing ? nil : decision.reason
        report.reason = seriousError ?? wait ?? openingObstacle ?? healthWarning ?? standbyObstacle
        if yieldsToOtherSite { report.reason = seriousError ?? sourceRefusal }
        report.reasonCode = report.reason.map { isKeptBehind && $0 == postgresRefusal ? .keptBehind : .other }
        report.sourceHosts = sourceHostsToTell
        if document?.needsMigration == true { report.chosenSettings = settings.chosenSettings }
        report.primaryFault = health.primaryFault
        report.rule = decision.rule
        report.walFreeBytes = health.report?.walFreeBytes
        report.diskPercent = health.report?.disk?.percent
        report.syncMilliseconds = health.report?.syncMilliseconds
        report.paths = pathsToReport
        report.holdsReplacedData = health.report?.disk?.holdsReplacedData
        if let pending = postgres.report?.pendingRestart, !pending.isEmpty { report.pendingRestart = pending }
        if let job = jobs.foreground, job.order.kind == .clone, !job.isWaiting { report.copying = true }
        if isWALRemoved || asksToCloneForRoom { report.asksToCopy = true }
        if postgres.state == .standby, postgres.report?.unpromotable != nil { report.isReplayHeld = true }
        if postgres.isReplayPaused { report.isReplayPaused = true }
        if let wanted = settings.wantedRegion, let document, wanted != document.primaryRegion {
            report.wantedRegion = wanted
        }
        addSlotState(&report)
        addReadinessToReport(&report)
        report.securityRevision = securityRevision
        report.showsOwnCertificate = postgres.report?.showsOwnCertificate
        report.archivedUpTo = archiving.upTo
        report.upgrade = upgradeProgress
        report.keepPositions(of: reportedSystemIdentifier)
        report.serving = isServing
        let failures = checks.failures(at: now)
        if !failures.isEmpty {
            report.failingChecks = failures.map(\.check)
            report.failingLines = Dictionary(failures.map { ($0.check, $0.text) }) { $1 }
        }
        (report.problems, report.plannedWork) = (reportedProblems, plannedWork(of: me)?.rawValue)
        (report.unwrittenMilliseconds, report.raised) = (unwrittenMilliseconds, alarms.ownKeys)
        if report.unwrittenMilliseconds != nil { report.lastWrite = interruptions.account }
        if isStopping { report.startFailure = settings.startFailure?.bounded }
        return report
    }

    /// The reason why this standby must not be promoted even though it may be replicating normally; nil if
    /// there is no such reason.
    private var standbyObstacle: String? {
        postgres.state == .standby || yieldsToOtherSite ? postgresRefusal : nil
    }

    /// The role that this node announces to external tools through its hooks. The role is `primary` only
    /// while clients may write here.
    ///
    /// The value is nil while the role is unknown: just after the agent has started next to a running
    /// Postgres, or while this node is becoming the primary.
    public var roleForOthers: MemberRole? {
        if view.isWitness { return .witness }
        guard fence.report != nil, postgres.report != nil else { return nil }
        if isOpen || writesUnderPreviousEpoch { return .primary }
        if isLeader, fence.armedEpoch == raft.term, !switchover.isRunning { return nil }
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
        if isStopping, !fence.isPostgresAlive { return .stopped }
        if fence.isSuspended { return .fenced }
        if postgresFailure != nil || yieldsToOtherSite { return .failed }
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
        case .stopped: return fence.armedEpoch == nil && store.data.intent != .standby ? .fenced : .stopped
        case .starting, .unresponsive: return .starting
        }
    }
}
