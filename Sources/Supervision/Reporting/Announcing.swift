import Consensus

/// What a node announces: events and routes after each step, and beacons and rosters on heartbeats.
extension Node {
    mutating func announce() {
        noteOpening()
        updateLeaseExpiry()
        noteFollowing()
        watchWrites()
        watchHealth()
        watchDiskSpeed()
        watchStream()
        rejoin.observe(store.data.state)
        watchStart()
        tellDurability()
        warnOfUnpromotable()
        tellKeptDead()
        watchProblems()
        tellNews()
        if let route = currentRoute(), announcer.changed(route: route) {
            emit(.route(route))
        }
    }

    /// Sends changed facts to the leader at once, because the leader decides by the last report.
    private mutating func tellNews() {
        guard let leader = raft.leader, leader != me, isInCluster else { return }
        let news = Announcer.News(
            state: memberState, role: memberRole, streaming: isStreaming, dataState: store.data.state,
            unfit: unfitToTakeOver?.text, leader: leader,
            diskPercent: space.isFilling ? health.report?.disk?.percent : nil, upgrade: upgradeProgress,
            position: view.upgrade?.phase == .stopping ? postgres.report?.position : nil,
            notReady: readiness.verdict, isProven: readiness.isProven(at: now),
            areCollationsUnchecked: areCollationsUnchecked(on: me), raised: alarms.ownKeys)
        guard announcer.changed(news: news) else { return }
        var envelope = Envelope(cluster: clusterID, body: .news)
        envelope.report = ownReport()
        emit(.send(envelope, to: .member(leader)))
    }

    mutating func currentBeacon() -> Beacon {
        var beacon = Beacon(term: raft.term, sequence: 0)
        if writesAsPrimary {
            beacon.primary = document?.primary
            beacon.position = postgres.report?.position
            beacon.isConfigured = isConfigured
            beacon.checkpointTimeline = postgres.report?.checkpointTimeline
            beacon.copiers = shareCloneTurns()
            beacon.slots = slotsToTell
            (beacon.slotLoader, beacon.restarter) = (slotLoader, restarter)
            beacon.archive = archiving.news
        }
        if servesStandbyCluster {
            (beacon.primary, beacon.position, beacon.isConfigured) = (
                view.primary, postgres.report?.position, true
            )
            (beacon.copiers, beacon.slots, beacon.slotLoader) = (shareCloneTurns(), slots.own, slotReleaser)
        }
        (beacon.source, beacon.sourcePrimary) = (sourceStatus, followsAfterDemotion ? sourcePrimary : nil)
        (beacon.opened, beacon.system) = (isOpen, systemToTell)
        beacon.drainMilliseconds = drainsUntil.map { max(0, ($0 - now).milliseconds) }
        beacon.writable = isWritable
        if isOpen { beacon.stalledMilliseconds = writesStalledAt.map { (now - $0).milliseconds } }
        beacon.final = switchover.finalOnRelease
        if switchover.closing?.term == raft.term { beacon.closing = switchover.closing?.times }
        if switchover.finalOnRelease != nil { beacon.slots = finalSlots }
        return announcer.numbered(beacon, at: now)
    }

    /// On the leader: the last report of every member; nil if `member` got the roster within a fifth of a
    /// lease.
    ///
    /// Every second heartbeat goes without: the roster would be most of the message, and is not urgent.
    mutating func rosterDue(for member: MemberID) -> [RosterLine]? {
        guard announcer.takeRosterTurn(of: member, interval: raft.timings.lease / 5, at: now) else {
            return nil
        }
        if announcer.roster == nil { announcer.madeRoster(roster()) }
        return announcer.roster
    }

    /// The texts of the other members' problems may take so much of a heartbeat.
    private static let problemBytes = 24 << 10

    private func roster() -> [RosterLine] {
        var room = Node.problemBytes
        var lines = peers.reports.filter { $0.member != me }.map { heard in
            var report = heard.report
            report.lagSeconds = measuredLag(of: heard.member)
            room -= report.problemBytes
            if room < 0 { (report.problems, report.failingLines, report.raised) = (nil, nil, nil) }
            var line = RosterLine(
                member: heard.member, report: report, ageMilliseconds: max(0, (now - heard.at).milliseconds))
            line.witnessed = rollback.seen.first { $0.member == heard.member }
            return line
        }
        lines.append(RosterLine(member: me, report: ownReport(), ageMilliseconds: 0))
        return lines
    }
}
