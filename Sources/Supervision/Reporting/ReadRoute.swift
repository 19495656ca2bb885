import Consensus

extension Node {
    /// The nearest standby for read-only sessions: this member, then one in its region, then any other. Nil
    /// when none is healthy and at most `maximumLag` bytes behind the last known position of a primary.
    ///
    /// Within a region, ready standbys come first, and then streaming ones: on a quiet database a
    /// disconnected one stays within the limit for hours. That does not hold across regions, because during
    /// a failover only the standbys behind a remote relay stream. Nodes spread over standbys at the same
    /// distance.
    public func standbyForReads(within maximumLag: UInt64) -> Member? {
        let able = document?.members.compactMap { member in
            readableReport(of: member, within: maximumLag).map { (member, distance(to: member, $0)) }
        }
        return able?.min { $0.1 < $1.1 }?.0
    }

    /// Whether load balancers should keep readers away from this standby: it can't serve them, or it is not
    /// ready while another standby of its region is.
    public func yieldsReads(within maximumLag: UInt64) -> Bool {
        if isUnfitForReads(me) { return true }
        guard readiness.grade != .ready, let nearest = standbyForReads(within: maximumLag) else {
            return false
        }
        return nearest.region == settings.member.region && grade(of: nearest.id) == .ready
    }

    /// A standby that misreads indexes leaves its readers to the primary. A standby cluster has no primary
    /// that could take them.
    private func isUnfitForReads(_ member: MemberID) -> Bool {
        let grade = grade(of: member)
        return grade == .barsClients || grade == .misreadsData && !view.followsSource
    }

    /// The other reachable standbys. A cancel request to this node may be for a session on any of them.
    public func heardStandbys(besides nearest: Member?) -> [Member] {
        guard let document else { return [] }
        return document.members.filter { member in
            member.kind == .data && member.id != nearest?.id
                && (member.id != document.primary?.member || view.followsSource)
                && isReachable(member.id)
        }
    }

    /// Nil when the member should not serve reads.
    private func readableReport(of member: Member, within maximumLag: UInt64) -> MemberReport? {
        guard member.kind == .data, !member.isLeaving, !member.tags.contains("noloadbalance"),
            isReachable(member.id), member.id != me || memberRole == .replica,
            let primary = peers.lastPrimary,
            let report = member.id == me ? ownReport() : report(of: member.id)?.report
        else { return nil }
        guard report.state == .started, report.role == .replica, report.dataState == .valid,
            !isUnfitForReads(member.id),
            let replayed = report.replayed, replayed.behind(primary.lsn) <= maximumLag
        else { return nil }
        // On an abandoned timeline a higher LSN does not mean newer data.
        guard let position = report.position, position.timeline != document?.primary?.timeline else {
            return report
        }
        return document?.standing(of: position) == .diverged ? nil : report
    }

    private func distance(to member: Member, _ report: MemberReport) -> (Int, Int, Int, Int, MemberID) {
        let region = member.id == me || member.region == settings.member.region ? 0 : 1
        let turn = member.id == me ? 0 : member.id > me ? 1 : 2
        return (region, report.notReady == nil ? 0 : 1, report.streaming ? 0 : 1, turn, member.id)
    }
}
