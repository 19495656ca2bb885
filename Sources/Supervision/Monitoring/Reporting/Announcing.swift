import Consensus

/// Publishes this node's state. After each step of its decision loop, the node records events and updates the
/// proxy's route. With its heartbeats, the Raft leader sends the primary's state (the beacon) and the latest
/// reports of all members (the roster).
extension Node {
    /// Sends this member's report to the Raft leader as soon as an important part of the report changes. The
    /// leader decides on the basis of the last report that it received, so that report must not be stale.
    private mutating func sendReportIfChanged() {
        guard let leader = raft.leader, leader != me, isInCluster else { return }
        let news = AnnouncementState.UrgentReportFields(
            state: memberState, role: memberRole, streaming: postgres.isStreaming,
            dataState: store.data.state,
            unfit: unfitToTakeOver?.text, leader: leader,
            diskPercent: space.isFilling ? health.report?.disk?.percent : nil, upgrade: upgradeProgress,
            position: view.upgrade?.phase == .stopping ? postgres.report?.position : nil,
            notReady: readiness.verdict, isProven: readiness.isProven(at: now),
            areCollationsUnchecked: areCollationsUnchecked(on: me), raised: alarms.ownKeys,
            paths: pathsToReport)
        guard announcer.changed(news: news) else { return }
        var envelope = PeerMessage(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        emit(.send(envelope, to: .member(leader)))
    }

    mutating func currentBeacon() -> PrimaryAnnouncement {
        var beacon = PrimaryAnnouncement(term: raft.term, sequence: 0)
        if writesAsPrimary {
            beacon.primary = document?.primary
            beacon.position = postgres.report?.position
            beacon.isConfigured = isConfigured
            beacon.checkpointTimeline = postgres.report?.checkpointTimeline
            beacon.copiers = shareCloneTurns()
            beacon.restarter = restarter
            beacon.archive = archiving.news
        }
        if servesStandbyCluster {
            beacon.primary = view.primary
            beacon.position = postgres.report?.position
            beacon.isConfigured = true
            beacon.copiers = shareCloneTurns()
        }
        (beacon.source, beacon.sourcePrimary) = (sourceStatus, followsAfterDemotion ? sourcePrimary : nil)
        (beacon.opened, beacon.system) = (isOpen, reportedSystemIdentifier)
        beacon.drainMilliseconds = drainsUntil.map { max(0, ($0 - now).milliseconds) }
        beacon.writable = isWritable
        if isOpen { beacon.stalledMilliseconds = writesStalledAt.map { (now - $0).milliseconds } }
        beacon.outage = interruptions.recordToAnnounce(at: now)
        beacon.final = switchover.finalOnRelease
        if switchover.closing?.term == raft.term { beacon.closing = switchover.closing?.times }
        addSlots(to: &beacon)
        return announcer.numbered(beacon, at: now)
    }

    /// Returns the latest report of every member, for the Raft leader to attach to its heartbeat to `member`.
    /// Returns nil if `member` was sent these reports within the last fifth of the lease duration.
    ///
    /// As a result, only every second heartbeat carries the reports. They make up most of the message, and
    /// they are not urgent.
    mutating func rosterDue(for member: MemberID) -> [RosterEntry]? {
        guard announcer.takeRosterTurn(of: member, interval: raft.timings.lease / 5, at: now) else {
            return nil
        }
        if announcer.roster == nil { announcer.madeRoster(roster()) }
        return announcer.roster
    }

    /// The maximum number of bytes in a heartbeat for the descriptions of other members' problems. Beyond
    /// this limit, a member's report is forwarded without its problems.
    private static let problemBytes = 24 << 10

    private func roster() -> [RosterEntry] {
        var room = Node.problemBytes
        var lines = peers.reports.filter { $0.member != me }.map { heard in
            var report = heard.report
            report.lagSeconds = measuredLag(of: heard.member)
            room -= report.problemBytes
            if room < 0 { (report.problems, report.failingLines, report.raised) = (nil, nil, nil) }
            var line = RosterEntry(
                member: heard.member, report: report, ageMilliseconds: max(0, (now - heard.at).milliseconds))
            line.witnessed = rollback.seen.first { $0.member == heard.member }
            return line
        }
        lines.append(RosterEntry(member: me, report: ownReport(), ageMilliseconds: 0))
        return lines
    }

    /// Tells the operator, the leader and the local proxy what has changed in this step.
    mutating func announce() {
        recordDurabilityChange()
        warnOfUnpromotable()
        reportKeptDeadMembers()
        watchProblems()
        sendReportIfChanged()
        if let route = currentRoute(), announcer.changed(route: route) { emit(.route(route)) }
    }
}
