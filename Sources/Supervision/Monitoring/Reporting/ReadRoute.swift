import Consensus

/// Chooses the standby to which this node's proxy sends read-only sessions.
extension Node {
    /// The largest value of `proxy_readonly_maximum_lag`, which turns the limit off.
    private static let unlimitedLag: UInt64 = 1 << 40
    private static let silenceBeforeUnknownLag = Duration.seconds(30)

    /// Whether a primary may have written any amount of WAL of which this node has not heard. That is ruled
    /// out if a majority of the voters is reachable and has no primary.
    private var isLagUnknown: Bool {
        guard !isLeader, now - peers.leaderHeardAt > Self.silenceBeforeUnknownLag, let document else {
            return false
        }
        return !document.voters.isMajority { voter in
            guard voter != me else { return true }
            guard isReachable(voter), let report = peers.report(of: voter)?.report else { return false }
            return report.role != .primary && !report.streaming
        }
    }

    /// The primary's WAL position, against which the lag of a standby is measured; nil if the lag is unknown.
    var positionForLag: WALPosition? { isLagUnknown ? nil : peers.lastPrimary }

    /// Whether the read port must refuse new sessions, because an unknown lag is within no limit.
    public func refusesReads(within maximumLag: UInt64) -> Bool {
        maximumLag < Self.unlimitedLag && (isLagUnknown || followers.successor(in: view) != nil)
    }

    /// Returns the best standby for read-only sessions, or nil if no standby is healthy and within
    /// `maximumLag` bytes of the last known WAL position of a primary.
    ///
    /// Standbys are ranked by these criteria, the most important first:
    /// - The standby is in this node's region.
    /// - The standby passes its readiness checks.
    /// - The standby is streaming. On an idle database, a disconnected standby can stay within the lag limit
    ///   for hours. The region matters more, because during a failover the only standbys that still stream
    ///   are those behind a cascading standby in a remote region.
    /// - The standby is this member, or else is the next member in name order. This spreads the nodes over
    ///   equally good standbys.
    public func standbyForReads(within maximumLag: UInt64) -> Member? {
        if refusesReads(within: maximumLag) { return nil }
        let able = document?.members.compactMap { member in
            readableReport(of: member, within: maximumLag).map { (member, distance(to: member, $0)) }
        }
        return able?.min { $0.1 < $1.1 }?.0
    }

    /// Returns whether load balancers should send no read-only sessions to this standby. That is the case if
    /// this standby cannot serve reads, or if it fails a readiness check while another standby in its region
    /// is ready.
    public func yieldsReads(within maximumLag: UInt64) -> Bool {
        if isUnfitForReads(me) { return true }
        guard readiness.grade != .ready, let nearest = standbyForReads(within: maximumLag) else {
            return false
        }
        return nearest.region == settings.member.region && grade(of: nearest.id) == .ready
    }

    /// Returns whether `member` refuses client connections or may return wrong results, for example because
    /// its collations do not match the indexes.
    ///
    /// The risk of wrong results is accepted in a standby cluster, which has no primary that could serve the
    /// reads instead.
    private func isUnfitForReads(_ member: MemberID) -> Bool {
        let grade = grade(of: member)
        return grade == .barsClients || grade == .misreadsData && !view.followsSource
    }

    /// Returns all reachable standbys except `nearest`. The proxy needs them because a query cancel request
    /// that arrives at this node may be meant for a session on any standby.
    public func reachableStandbys(besides nearest: Member?) -> [Member] {
        guard let document else { return [] }
        return document.members.filter { member in
            member.kind == .data && member.id != nearest?.id
                && (member.id != document.primary?.member || view.followsSource)
                && isReachable(member.id)
        }
    }

    /// Returns the latest report of `member` if the member is a standby that may serve reads, and nil
    /// otherwise.
    private func readableReport(of member: Member, within maximumLag: UInt64) -> MemberReport? {
        guard member.kind == .data, !member.isLeaving, !member.tags.contains("noloadbalance"),
            isReachable(member.id), member.id != me || memberRole == .replica,
            let primary = peers.lastPrimary,
            let report = member.id == me ? ownReport() : peers.report(of: member.id)?.report
        else { return nil }
        guard report.state == .started, report.role == .replica, report.dataState == .valid,
            !isUnfitForReads(member.id),
            let replayed = report.replayed, replayed.behind(primary.lsn) <= maximumLag
        else { return nil }
        // Reject a standby whose WAL has diverged from the cluster's timeline history. On an abandoned
        // timeline, a high LSN does not mean that the data is recent.
        guard let position = report.position, position.timeline != document?.primary?.timeline else {
            return report
        }
        return document?.historyRelation(of: position) == .diverged ? nil : report
    }

    /// Returns the sort key by which `standbyForReads` ranks a standby. A lower key is better.
    private func distance(to member: Member, _ report: MemberReport) -> (Int, Int, Int, Int, MemberID) {
        let region = member.id == me || member.region == settings.member.region ? 0 : 1
        let turn = member.id == me ? 0 : member.id > me ? 1 : 2
        return (region, report.notReady == nil ? 0 : 1, report.streaming ? 0 : 1, turn, member.id)
    }
}
