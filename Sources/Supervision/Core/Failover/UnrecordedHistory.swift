import Consensus

/// Lets a forced quorum continue with WAL that is outside the timeline history in the cluster document
/// (docs/internals/failover.md: Forcing a quorum).
///
/// Postgres follows its upstream server to a new timeline by itself. So a survivor's WAL can be on a timeline
/// that its agent has never heard of, and the members that know that timeline may all be lost.
extension Node {
    /// Returns the voter to promote if no voter has WAL that is part of the recorded history. Returns nil if
    /// some voter has such WAL, or may still report it, or if `override` is not that of a forced quorum.
    func successorOutsideHistory(
        _ document: ClusterDocument, _ promotion: PromotionProgress, _ override: OperatorOverride?
    ) -> MemberID? {
        guard override?.kind == .quorum, !isPaused else { return nil }
        var held: [(MemberID, WALPosition)] = []
        for (member, answer) in promotion.answers where document.voters.contains(member) {
            if case .pending = answer.verdict, mayStillReport(member, promotion) { return nil }
            guard case .frozen(let position) = answer.verdict, answer.dataState == .valid else { continue }
            if document.counts(position, of: member) { return nil }
            if isEligible(member, document, promotion, override), !wasRecentlyOfferedLeadership(member) {
                held.append((member, position))
            }
        }
        // The leader is listed first, so that it wins among members at the same position.
        return (held.filter { $0.0 == me } + held).max { $1.1.isBeyond($0.1) }?.0
    }

    /// Whether it is worth waiting for a member that has not found the end of its WAL yet. It must be
    /// reachable, and after `Timings.promoteTimeout` its replay must be making progress.
    private func mayStillReport(_ member: MemberID, _ promotion: PromotionProgress) -> Bool {
        isReachable(member)
            && (now - promotion.startedAt < Timings.promoteTimeout
                || peers.report(of: member)?.report.isProgressing == true)
    }
}

extension WALPosition {
    /// Whether this position has a higher timeline ID than `other`, or the same ID and a higher LSN. This
    /// order is for positions that the cluster document can't compare.
    func isBeyond(_ other: WALPosition) -> Bool { (timeline, lsn) > (other.timeline, other.lsn) }
}

extension ClusterDocument {
    /// Returns those of `held` whose WAL shows a promotion that this document has not seen succeed. Their
    /// timeline is higher than every timeline in `held` that counts, and is not recorded as abandoned.
    func beyondRecord(among held: [(MemberID, WALPosition)]) -> [(MemberID, WALPosition)] {
        let counted = held.filter { counts($1, of: $0) }.map(\.1.timeline) + activeLineages.map(\.timeline)
        return held.filter { _, position in
            position.timeline > counted.max() ?? 0
                && lineage(position.timeline)?.status ?? .reserved == .reserved
        }
    }

    /// Returns the document with an open lineage for each timeline by which a member's WAL has left the
    /// cluster's history. A promotion of that member then continues this WAL.
    ///
    /// - Parameter forks: the timeline switches that lead to the member's WAL, oldest first.
    /// - Parameter term: the current Raft term. A timeline that the document lacks gets the first term of
    ///   that generation as its epoch, which ranks it after the old generation's timelines.
    func recording(_ forks: [TimelineFork], in term: Term) -> ClusterDocument {
        guard let lastPrimary = primary?.member else { return self }
        var next = self
        let active = activeLineages.map(\.timeline)
        for fork in forks.reversed().prefix(while: { !active.contains($0.child) }).reversed() {
            // The history file does not say which member was promoted.
            var record =
                lineages.first { $0.timeline == fork.child && $0.parent == fork.parent }
                ?? TimelineRecord(
                    epoch: Generation(of: term).firstTerm, timeline: fork.child, parent: fork.parent,
                    member: lastPrimary, status: .open)
            (record.status, record.switchLSN) = (.open, fork.lsn)
            next.lineages.removeAll { $0.timeline == fork.child }
            next.append(record)
            next.maximumTimeline = max(next.maximumTimeline, fork.child + Self.timelinesLeftOut)
        }
        return next
    }
}
