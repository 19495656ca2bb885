public import Consensus

extension Node {
    /// The cluster as this node sees it. Ages, not wall-clock times: the daemon knows the date.
    public func status(at now: Instant) -> StatusReport {
        var report = unjudgedStatus(at: now)
        report.problems = problems(in: report)
        return report
    }

    /// Without the list of problems, which is made from it.
    func unjudgedStatus(at now: Instant) -> StatusReport {
        var report = plainStatus(at: now)
        if !report.writable { report.blockages = blockages(report) }
        return report
    }

    private func plainStatus(at now: Instant) -> StatusReport {
        var report = StatusReport(cluster: settings.clusterName, node: me.name)
        report.term = raft.term
        report.leader = heardLeader?.name
        report.rule = decision.rule
        report.reason = graveError ?? forsakenReason ?? decision.reason ?? openingObstacle
        guard let document else { return report }
        report.document = raft.hard.committedVersion
        report.systemIdentifier = document.systemIdentifier.map(String.init)
        report.primaryRegion = document.primaryRegion
        report.timeline = document.primary?.timeline
        report.paused = document.pause != nil
        report.pausedMillisecondsLeft = pauseLeft?.milliseconds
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
            report.reason = report.reason ?? healthWarning ?? writesStandStill
            report.leaseLeftMilliseconds = fence.report.map { max(0, ($0.deadline - now).milliseconds) }
        } else if openPrimary != nil {
            report.writable = freshBeacon?.writable ?? false
            report.leaseLeftMilliseconds = leaseLeftElsewhere?.milliseconds
        }
        report.members = document.members.map { line($0, document, report.primary, at: now) }
        return report
    }

    /// An upper bound, for display: the leader renewed its lease a moment before its beacon arrived.
    private var leaseLeftElsewhere: Duration? {
        peers.beacon.map { max(.zero, raft.timings.lease - (now - $0.at)) }
    }

    private func synchronous(_ document: ClusterDocument) -> StatusReport.Synchronous {
        let durability = document.durability
        guard durability.isQuorum else { return .init(mode: durability.mode.rawValue, standbys: [], need: 0) }
        // A new standby is not shown until its synchronous set is settled: a failover could not rely on it.
        let proven = durability.target.members.filter(durability.current.members.contains)
        let standbys = proven.filter { $0 != document.primary?.member }.map(\.name)
        let need = min(durability.target.acknowledgements, durability.isJoint ? standbys.count : .max)
        return .init(
            mode: durability.mode.rawValue, standbys: standbys,
            need: max(need, document.leastAcknowledgements))
    }

    /// Without a report, all checks fail.
    private static func checks(of report: MemberReport?) -> StatusReport.Checks {
        let all = Checks.Name.allCases.map(\.rawValue)
        return StatusReport.Checks(total: all.count, failing: report.map { $0.failingChecks ?? [] } ?? all)
    }

    private func readinessFaults(of member: MemberID, _ report: MemberReport?) -> [ReadinessFault] {
        let remedy = "on \(member): systemctl status matriarchd"
        return report?.readinessFaults(of: member)
            ?? [ReadinessFault(.agent, "\(member) is unreachable", remedy: remedy)]
    }

    /// The member that takes writes, by this node's own state or by the leader's fresh beacon.
    public var openPrimary: MemberID? {
        if isOpen { return me }
        guard let beacon = freshBeacon, beacon.opened, !isLeader else { return nil }
        return beacon.primary?.member
    }

    private func line(
        _ member: Member, _ document: ClusterDocument, _ primary: String?, at now: Instant
    ) -> StatusReport.Line {
        let heard =
            member.id == me
            ? HeardReport(member: me, report: ownReport(), at: now) : report(of: member.id)
        let reachable = member.id == me || isReachable(member.id)
        var line = StatusReport.Line(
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
        // Two members are never shown as primary: the primary of the newest term wins.
        if line.role == .primary, primary != nil, primary != member.id.name { line.role = .none }
        if !reachable { line.role = .none }
        if member.isProxy { line.role = .proxy }
        line.plannedWork = plannedWork(of: member.id)
        guard let heard else { return line }
        line.found = member.id == me ? alarms.reported : heard.report.problems ?? []
        // What a former primary found of the cluster is outdated.
        if member.id != heardLeader { line.found.removeAll { $0.isShared } }
        line.failingLines = heard.report.failingLines ?? [:]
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
        if let mine = heard.report.replayed ?? heard.report.position?.lsn, let theirs = peers.lastPrimary {
            line.lagBytes = member.id.name == primary ? 0 : mine.behind(theirs.lsn)
            // Postgres measures the lag of its own standbys only, and only until they have replayed
            // everything.
            let measured = measuredLag(of: member.id) ?? heard.report.lagSeconds
            line.lagSeconds = line.lagBytes == 0 ? 0 : measured ?? peers.trail.lag(of: mine, at: now)
        }
        return line
    }
}
