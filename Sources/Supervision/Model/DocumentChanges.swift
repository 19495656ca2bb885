import Consensus

/// The changes that the Raft leader makes to the cluster document (the replicated cluster state) for a
/// promotion, as pure functions. A new timeline is *reserved* before the promotion, and *opened* after the
/// promotion has succeeded.
extension ClusterDocument {
    /// Returns a copy of the document that reserves a new timeline for `member` and records `member` as the
    /// primary. Earlier reservations whose promotions were never seen to succeed are marked `burnt`, so that
    /// no member follows them.
    ///
    /// - Parameter fork: the last timeline switch that leads to `position`, if it is known.
    func reserving(
        for member: MemberID, term: Term, from position: WALPosition, after fork: TimelineFork? = nil
    ) -> ClusterDocument {
        var next = self
        for index in next.lineages.indices where next.lineages[index].status == .reserved {
            if isOnUnconfirmedTimeline(position, of: member),
                next.lineages[index].timeline == position.timeline
            {
                // The member is already on this timeline, from an earlier promotion whose success was never
                // recorded. That timeline becomes the parent of the new timeline.
                next.lineages[index].status = .open
                next.lineages[index].switchLSN = fork?.lsn ?? next.lineages[index].startLSN
            } else {
                next.lineages[index].status = .burnt
            }
        }
        next.maximumTimeline += 1
        next.append(
            TimelineRecord(
                epoch: term, timeline: next.maximumTimeline, parent: position.timeline, member: member,
                startLSN: position.lsn, status: .reserved))
        next.primary = PrimaryRecord(member: member, epoch: term, timeline: next.maximumTimeline)
        next.switchover = unfinishedMove(under: member)
        next.relays = []
        return next
    }

    /// Returns a copy of the document that records the successful promotion to the reserved `timeline`, which
    /// branched from its parent at `switchLSN`.
    func opening(_ timeline: Timeline, at switchLSN: LSN) -> ClusterDocument {
        var next = fulfillingOverride()
        next.source = nil
        for index in next.lineages.indices where next.lineages[index].timeline == timeline {
            next.lineages[index].status = .open
            next.lineages[index].switchLSN = switchLSN
        }
        guard let primary = next.primary?.member else { return next }
        // Cancel a pending removal of the new primary. The cluster needs this member, which would otherwise
        // go on to remove itself.
        return next.keeping(primary)
    }

    /// Returns the plan for a promotion to the reserved `timeline`. The plan lists the timeline IDs between
    /// the parent timeline and `timeline`, which Postgres must skip.
    func promotionPlan(to timeline: Timeline) -> PromotionPlan {
        let parent = lineage(timeline)?.parent ?? 0
        let skip = parent + 1 < timeline ? Array((parent + 1)..<timeline) : []
        return PromotionPlan(timeline: timeline, skip: skip)
    }
}
