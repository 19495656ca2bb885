public import Consensus

/// Where this node routes the clients of port 5432.
extension Node {
    /// The epoch under which clients are let in at this node; nil when they are not.
    ///
    /// It is the lineage's epoch, not the current term, so sessions survive when the same primary continues
    /// in a new term.
    public var servedEpoch: Term? { isOpen || writesSinceBefore ? view.lineage?.epoch : nil }

    /// This primary takes no new clients because it is about to stop, and its open transactions may still
    /// commit.
    public var isDraining: Bool { drainsUntil != nil }

    /// Nil while the route is unknown: a restarted agent leaves clients where they are until it knows.
    func currentRoute() -> Route? {
        if view.refusesWrites, !drainsForDemotion {
            return .hold(reason: StandbySource.refusal, .standbyCluster)
        }
        let route = routeByPrimary()
        // A site that is kept closed refuses its clients too, so that they try the other site.
        if case .hold = route, let sourceRefusal { return .hold(reason: sourceRefusal, .standbyCluster) }
        if case .hold = route, isWaitingForUpgrade {
            return .hold(reason: "a major upgrade of PostgreSQL is under way", .upgrade)
        }
        return route
    }

    /// Open sessions may finish their work. Afterwards clients are refused, so that they try the other site.
    private var drainsForDemotion: Bool {
        view.isDemoting && (isLeader ? drainsUntil != nil : freshBeacon?.drainMilliseconds != nil)
    }

    private func routeByPrimary() -> Route? {
        guard let guardReport = fence.report else { return nil }
        if let record = myRecord {
            if let epoch = servedEpoch {
                return .primary(
                    epoch: epoch, host: record.address, port: record.postgresPort,
                    validUntil: guardReport.deadline)
            }
            if let until = drainsUntil ?? suspendedUntil, let epoch = view.lineage?.epoch {
                return .stay(
                    epoch: epoch, host: record.address, port: record.postgresPort, until: until,
                    isSwitchover: drainsUntil != nil)
            }
        }
        if holdsPrimacy || switchover.isRunning {
            return .hold(reason: "the primary is not accepting clients")
        }
        guard let awaited = awaitedPrimary else { return routeElsewhere() }
        // The route that the previous agent gave the proxy holds until it expires, and no longer.
        guard let heard = peers.beacon else { return nil }
        guard hasOpenLineage, !isWaitingForUpgrade, let target = document?.member(awaited),
            let epoch = view.lineage?.epoch
        else {
            return routeElsewhere()
        }
        // The primary is not open, perhaps because its own agent has restarted too.
        let drain = heard.beacon.drainMilliseconds
        return .stay(
            epoch: epoch, host: target.address, port: target.postgresPort,
            until: drain.map { heard.at + .milliseconds($0) } ?? startedAt + raft.timings.lease,
            isSwitchover: drain != nil)
    }

    /// The primary on record, while this agent has just restarted beside a standby and has not heard yet that
    /// the primary is open. The proxy may have sessions there.
    private var awaitedPrimary: MemberID? {
        guard peers.openBeacon == nil, now - startedAt < raft.timings.lease, let primary = document?.primary
        else {
            return nil
        }
        let isBystander = primary.member != me && postgres.report?.state != .primary
        return isBystander && (raft.leader == nil || raft.leader == primary.member) ? primary.member : nil
    }

    /// The route by the primary's last open beacon. New clients may connect for one lease after that beacon,
    /// and sessions stay for `sessionGrace`, unless another member leads.
    private func routeElsewhere() -> Route {
        guard let heard = peers.openBeacon, let primary = heard.beacon.primary, primary.member != me,
            let target = document?.member(primary.member),
            // What a primary of an earlier generation acknowledges is lost.
            Generation(of: heard.beacon.term) == Generation(of: raft.term)
        else { return .hold(reason: "no primary is known") }
        let lease = raft.timings.lease
        let epoch = document?.lineage(primary.timeline)?.epoch ?? primary.epoch
        // A newer term outdates the beacon of an older one.
        let counts = heard.beacon.term == raft.term || raft.leader == nil
        if now < heard.at + lease, counts, peers.beacon?.beacon.opened == true {
            return .primary(
                epoch: epoch, host: target.address, port: target.postgresPort, validUntil: heard.at + lease)
        }
        guard raft.leader == nil || raft.leader == primary.member else {
            return .hold(reason: "a failover is under way")
        }
        var until = heard.at + lease + max(lease, document?.sessionGrace ?? lease)
        let drain = peers.beacon?.beacon.drainMilliseconds
        if let newest = peers.beacon, let drain { until = newest.at + .milliseconds(drain) }
        guard now < until else {
            return .hold(reason: "there has been no contact with the primary for twice the lease_duration")
        }
        return .stay(
            epoch: epoch, host: target.address, port: target.postgresPort, until: until,
            isSwitchover: drain != nil)
    }
}
