public import Consensus

/// Builds the `StatusReport` that `matriarch status` shows.
extension Node {
    /// Returns the state of the cluster as this node sees it. The report contains ages instead of timestamps,
    /// because `Node` has no wall clock. The daemon adds the timestamps afterwards.
    public func status(at now: Instant) -> StatusReport {
        var report = statusWithoutProblems(at: now)
        report.problems = problems(in: report)
        return report
    }

    /// Returns the status without its list of problems. That list is derived from this result.
    func statusWithoutProblems(at now: Instant) -> StatusReport {
        var report = plainStatus(at: now)
        if !report.writable { report.blockages = blockages(report) }
        return report
    }

    private func plainStatus(at now: Instant) -> StatusReport {
        var report = StatusReport(cluster: settings.clusterName, node: me.name)
        report.term = raft.term
        report.leader = heardLeader?.name
        report.rule = decision.rule
        report.reason = seriousError ?? noMajorityAdvice ?? decision.reason ?? openingObstacle
        guard let document else { return report }
        report.document = raft.hard.committedVersion
        report.systemIdentifier = document.systemIdentifier.map(String.init)
        report.primaryRegion = document.primaryRegion
        report.timeline = document.primary?.timeline
        report.paused = document.pause != nil
        report.pausedMillisecondsLeft = failover.pauseLeft(at: self.now)?.milliseconds
        report.overrides = document.overrides
        report.scheduled = document.scheduled
        (report.readOnly, report.diskReadOnlyAt) = (document.fullDisk, document.diskReadOnlyAt)
        report.upgrade = upgradeStatus(document)
        report.switchoverTo = document.switchover?.target.name
        report.synchronous = synchronous(document)
        report.security = securityStatus(document)
        (report.archive, report.backup) = (archiving.news, document.backups(.first)?.status)
        report.secondBackup = document.backups(.second)?.status
        (report.primary, report.source) = (openPrimary?.name, sourceStatus)
        if isOpen {
            report.writable = writableUntil.map { now < $0 } ?? false
            report.reason = report.reason ?? healthWarning ?? notWritableReason
            report.leaseLeftMilliseconds = fence.report.map { max(0, ($0.deadline - now).milliseconds) }
        } else if openPrimary != nil {
            report.writable = freshBeacon?.writable ?? false
            report.leaseLeftMilliseconds = leaseLeftElsewhere?.milliseconds
        }
        report.members = document.members.map { line($0, document, report.primary, at: now) }
        return report
    }

    /// The time left on the lease of a primary that runs on another node; nil if no heartbeat has announced
    /// one.
    ///
    /// The value is an upper bound and is only for display, because the leader renewed its lease slightly
    /// before its heartbeat arrived here.
    private var leaseLeftElsewhere: Duration? {
        peers.beacon.map { max(.zero, raft.timings.lease - (now - $0.at)) }
    }

    private func synchronous(_ document: ClusterDocument) -> StatusReport.SynchronousStatus {
        let durability = document.durability
        guard durability.isQuorum else { return .init(mode: durability.mode.rawValue, standbys: [], need: 0) }
        // A standby that is being added to the synchronous standbys is not shown until that change is
        // complete, because a failover could not rely on that standby yet.
        let proven = durability.target.members.filter(durability.current.members.contains)
        let standbys = proven.filter { $0 != document.primary?.member }.map(\.name)
        let need = min(durability.target.acknowledgements, durability.isJoint ? standbys.count : .max)
        return .init(
            mode: durability.mode.rawValue, standbys: standbys,
            need: max(need, document.leastAcknowledgements))
    }

    /// Summarizes the health checks in a member's report. If there is no report, all checks count as failing.
    private static func checks(of report: MemberReport?) -> StatusReport.CheckSummary {
        let all = HealthChecks.Name.allCases.map(\.rawValue)
        return StatusReport.CheckSummary(
            total: all.count, failing: report.map { $0.failingChecks ?? [] } ?? all)
    }

    private func readinessFaults(of member: MemberID, _ report: MemberReport?) -> [ReadinessFault] {
        let remedy = "on \(member): systemctl status matriarchd"
        return report?.readinessFaults(of: member)
            ?? [ReadinessFault(.agent, "\(member) is unreachable", remedy: remedy)]
    }

    /// The primary that accepts client connections; nil if this node knows of none. For another node, the
    /// answer comes from a recent beacon, which is the Raft leader's announcement of the primary's state.
    public var openPrimary: MemberID? {
        if isOpen { return me }
        guard let beacon = freshBeacon, beacon.opened, !isLeader else { return nil }
        return beacon.primary?.member
    }

    /// Builds the status entry of one member. `primary` is the name of the current primary, if there is one.
    private func line(
        _ member: Member, _ document: ClusterDocument, _ primary: String?, at now: Instant
    ) -> StatusReport.MemberStatus {
        let heard =
            member.id == me
            ? ReceivedMemberReport(member: me, report: ownReport(), at: now) : peers.report(of: member.id)
        let reachable = member.id == me || isReachable(member.id)
        var line = StatusReport.MemberStatus(
            name: member.id.name, state: reachable ? heard?.report.state ?? .joining : .unreachable,
            role: heard?.report.role ?? .none, region: member.region,
            voter: document.voters.contains(member.id),
            address: member.address,
            checks: Node.checks(of: reachable ? heard?.report : nil),
            reachable: reachable, createdSeconds: member.joined)
        (line.tags, line.zone) = (member.tags, member.zone)
        if member.kind == .data, member.id != document.primary?.member {
            line.upstream = (document.relay(for: member)?.id ?? document.primary?.member)?.name
        }
        line.postgresPort = member.postgresPort
        line.serving = reachable && heard?.report.serving == true
        line.notReady = readinessFaults(of: member.id, reachable ? heard?.report : nil)
        // Never show two primaries: ignore an outdated claim to that role if another member is primary.
        if line.role == .primary, primary != nil, primary != member.id.name { line.role = .none }
        if !reachable { line.role = .none }
        if member.isProxy { line.role = .proxy }
        line.plannedWork = plannedWork(of: member.id)
        guard let heard else { return line }
        line.found = member.id == me ? alarms.reported : heard.report.problems ?? []
        // Only the current leader reports on cluster-wide problems. Such problems in the report of any
        // other member, for example a former primary, are out of date.
        if member.id != heardLeader { line.found.removeAll { $0.isShared } }
        (line.failingLines, line.startFailure) = (heard.report.failingLines ?? [:], heard.report.startFailure)
        line.barsClients = heard.report.notReady?.contains { $0.barsClients == true } ?? false
        line.timeline = heard.report.position?.timeline
        line.lsn = heard.report.position?.lsn
        line.version = heard.report.version
        line.agentVersion = heard.report.agentVersion
        line.ageMilliseconds = max(0, (now - heard.at).milliseconds)
        (line.reason, line.reasonCode) = (heard.report.reason, heard.report.reasonCode)
        line.pendingSettings = heard.report.pendingRestart ?? []
        line.isReplayPaused = heard.report.isReplayPaused
        if reachable {
            line.replaySeconds = heard.report.replayMilliseconds.map { Double($0) / 1000 }
            line.isProgressing = heard.report.isProgressing
        }
        line.walFreeBytes = heard.report.walFreeBytes
        line.diskPercent = heard.report.diskPercent
        line.unprotectedSlots = heard.report.unprotectedSlots ?? []
        line.wantedRegion = heard.report.wantedRegion
        line.pendingRestart = !line.pendingSettings.isEmpty
        if let mine = heard.report.replayed ?? heard.report.position?.lsn, let theirs = positionForLag {
            line.lagBytes = member.id.name == primary ? 0 : mine.behind(theirs.lsn)
            // Postgres measures the lag in seconds only for its directly connected standbys, and only
            // until they have replayed all WAL. Otherwise the lag is estimated from the primary's recent WAL
            // positions.
            let measured = measuredLag(of: member.id) ?? heard.report.lagSeconds
            line.lagSeconds = line.lagBytes == 0 ? 0 : measured ?? peers.trail.lag(of: mine, at: now)
        }
        return line
    }
}
