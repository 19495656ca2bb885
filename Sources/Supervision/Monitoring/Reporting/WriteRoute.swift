public import Consensus

/// Decides where this node's proxy sends the clients of port 5432, which want the primary.
///
/// A node learns about a primary on another node from beacons: the announcements that the Raft leader sends
/// with its heartbeats. A primary is "open" while it accepts client connections.
extension Node {
    /// The epoch of the local primary while it accepts clients; nil when it does not. The epoch is the Raft
    /// term in which the primary was promoted, and the proxy uses it to tell one primary from the next.
    ///
    /// The current term is deliberately not used, so that sessions survive when the same primary is
    /// re-elected.
    public var servedEpoch: Term? { isOpen || writesUnderPreviousEpoch ? view.lineage?.epoch : nil }

    /// Whether the local primary is about to stop, and so accepts no new clients while its open transactions
    /// may still commit.
    public var isDraining: Bool { drainsUntil != nil }

    /// Returns the route for the proxy, or nil while the route is unknown. After a restart of the agent, nil
    /// leaves the proxy's previous route in place until the agent knows where the primary is.
    func currentRoute() -> Route? {
        if view.refusesWrites, !drainsForDemotion {
            return .hold(reason: StandbySource.refusal, .standbyCluster)
        }
        let route = routeByPrimary()
        // If `standby_source` says that another site should have the primary, this cluster starts no
        // primary. Refuse clients as a standby cluster does, so that they try the other site.
        if case .hold = route, let sourceRefusal { return .hold(reason: sourceRefusal, .standbyCluster) }
        if case .hold = route, isWaitingForUpgrade {
            return .hold(reason: "a major upgrade of PostgreSQL is under way", .upgrade)
        }
        return route
    }

    /// Whether the cluster is being demoted to a standby cluster and open sessions may still finish their
    /// work. After this period, clients are refused, so that they try the other site.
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
        if isCurrentPrimary || switchover.isRunning {
            return .hold(reason: "the primary is not accepting clients")
        }
        guard let awaited = awaitedPrimary else { return routeElsewhere() }
        // No beacon has arrived since the agent restarted. The proxy keeps the route that it got before
        // the restart until that route expires, and the route is not extended.
        guard let heard = peers.beacon else { return nil }
        guard hasOpenLineage, !isWaitingForUpgrade, let target = document?.member(awaited),
            let epoch = view.lineage?.epoch
        else {
            return routeElsewhere()
        }
        // The primary has not announced that it accepts clients, perhaps because its agent has restarted
        // too. Keep the existing sessions for now, and make new clients wait.
        let drain = heard.beacon.drainMilliseconds
        return .stay(
            epoch: epoch, host: target.address, port: target.postgresPort,
            until: drain.map { heard.at + .milliseconds($0) } ?? startedAt + raft.timings.lease,
            isSwitchover: drain != nil)
    }

    /// The primary named in the cluster's shared state, while this newly started agent waits to hear that the
    /// primary accepts clients; nil at all other times. The proxy may still have sessions on that primary,
    /// which should not be closed needlessly.
    ///
    /// The wait lasts for at most one lease duration, and applies only if the primary is another member.
    private var awaitedPrimary: MemberID? {
        guard peers.openBeacon == nil, now - startedAt < raft.timings.lease, let primary = document?.primary
        else {
            return nil
        }
        let isBystander = primary.member != me && postgres.report?.state != .primary
        return isBystander && (raft.leader == nil || raft.leader == primary.member) ? primary.member : nil
    }

    /// Returns the route to a primary on another node, based on the last beacon which said that the primary
    /// accepts clients.
    ///
    /// New clients may connect for one lease duration after that beacon. Existing sessions are kept for a
    /// further `sessionGrace`, unless another member becomes the Raft leader.
    private func routeElsewhere() -> Route {
        guard let heard = peers.openBeacon, let primary = heard.beacon.primary, primary.member != me,
            let target = document?.member(primary.member),
            // Each `matriarch quorum force` starts a new generation. Never route to a primary from an
            // earlier generation, because the writes that it acknowledges would be lost.
            Generation(of: heard.beacon.term) == Generation(of: raft.term)
        else { return .hold(reason: "no primary is known") }
        let lease = raft.timings.lease
        let epoch = document?.lineage(primary.timeline)?.epoch ?? primary.epoch
        // A beacon from an older term is no longer valid once a newer term has a leader.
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
