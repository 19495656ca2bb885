import Consensus

/// The changes that a leader makes to the document for a promotion, as pure functions.
extension ClusterDocument {
    /// Reserves a new timeline for `member`, and burns earlier reservations that were never opened.
    func reserving(for member: MemberID, term: Term, from position: Position) -> ClusterDocument {
        var next = self
        for index in next.lineages.indices where next.lineages[index].status == .reserved {
            if isUnopenedTip(position, of: member), next.lineages[index].timeline == position.timeline {
                // The member continues from a promotion whose end was not seen. That lineage becomes an
                // ancestor.
                next.lineages[index].status = .open
                next.lineages[index].switchLSN = next.lineages[index].startLSN
            } else {
                next.lineages[index].status = .burnt
            }
        }
        next.maximumTimeline += 1
        next.append(
            Lineage(
                epoch: term, timeline: next.maximumTimeline, parent: position.timeline, member: member,
                startLSN: position.lsn, status: .reserved))
        next.primary = PrimaryRecord(member: member, epoch: term, timeline: next.maximumTimeline)
        next.switchover = unfinishedMove(under: member)
        next.relays = []
        return next
    }

    /// Opens the reserved lineage after its promotion has succeeded.
    func opening(_ timeline: Timeline, at switchLSN: LSN) -> ClusterDocument {
        var next = fulfillingOverride()
        next.source = nil
        for index in next.lineages.indices where next.lineages[index].timeline == timeline {
            next.lineages[index].status = .open
            next.lineages[index].switchLSN = switchLSN
        }
        guard let primary = next.primary?.member else { return next }
        // Cancel a pending removal of the new primary: the member is needed, and would remove itself.
        return next.keeping(primary)
    }

    /// The plan lists the timeline numbers between the parent and the reserved one, which Postgres must skip.
    func promotionPlan(to timeline: Timeline) -> PromotionPlan {
        let parent = lineage(timeline)?.parent ?? 0
        let skip = parent + 1 < timeline ? Array((parent + 1)..<timeline) : []
        return PromotionPlan(timeline: timeline, skip: skip)
    }
}
