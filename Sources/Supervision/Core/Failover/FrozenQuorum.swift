import Consensus

/// Checks, in every mode but `off`, that a failover can't lose an acknowledged write (protocol:
/// Durability). The *frozen* members, which have stopped replication and reported where their WAL ends, must
/// be certain to hold every such write.
extension Node {
    /// Returns why promoting the frozen member with the most WAL could lose an acknowledged write, or nil if
    /// no such write can be lost.
    func missingSyncMembers(
        _ frozen: [(MemberID, WALPosition)], _ document: ClusterDocument, _ promotion: PromotionProgress
    ) -> String? {
        if holdsFinal(frozen, document) { return nil }
        if let lack = missingExternalWAL(beyond: .zero, document) { return lack }
        let newest = frozen.filter { mayHoldAcknowledged($0.0, $0.1, document) }.map(\.1.lsn).max() ?? .zero
        let syncMembers = frozen.filter { member, position in
            // WAL that a member can't replay does no harm if another member can.
            let held = promotion.answer(of: member)?.unreplayableUpTo.map { end in
                WALPosition(
                    timeline: end.timeline, lsn: max(position.lsn, document.lastSharedLSN(by: end) ?? end.lsn)
                )
            }
            return held?.lsn ?? .zero <= newest
                && !hasLostKnownWAL(member, held ?? position, document, promotion)
        }
        if syncMembers.contains(where: { isIntactLastPrimary($0.0, $0.1, document) }) { return nil }
        let holders = syncMembers.map(\.0) + divergedSyncHolders(before: syncMembers, document, promotion)
        for syncSet in document.commitHolders {
            let here = syncSet.members.filter(holders.contains)
            guard here.count < syncSet.frozenNeeded else { continue }
            let away = syncSet.members.filter { !here.contains($0) }.map { absence($0, promotion) }
            let members = syncSet.members.map(\.name).joined(separator: ", ")
            return "no member is promoted, because an acknowledged write could be lost. At least "
                + "\(syncSet.frozenNeeded) of \(members) must answer and have usable WAL. These do not: "
                + "\(away.joined(separator: ", ")). Start or reconnect any member that "
                + "is down; \(OperatorOverride.forceFailoverHint)"
        }
        return nil
    }

    /// Returns the members whose WAL has diverged, but which still count as frozen members of the synchronous
    /// set.
    ///
    /// A member with valid but diverged data, such as a primary that died with unsent WAL, holds the complete
    /// history up to the fork. If the WAL of `syncMembers` reaches that fork, the diverged member can't be
    /// the only holder of a write that must survive.
    private func divergedSyncHolders(
        before syncMembers: [(MemberID, WALPosition)], _ document: ClusterDocument,
        _ promotion: PromotionProgress
    ) -> [MemberID] {
        let counted = syncMembers.filter { mayHoldAcknowledged($0.0, $0.1, document) }
        guard let newest = counted.map(\.1.lsn).max() else { return [] }
        return promotion.answers.filter { line in
            guard case .frozen(let end) = line.answer.verdict, line.answer.dataState == .valid,
                line.answer.isReset != true,
                let fork = document.divergence(of: end)?.fork
            else { return false }
            return fork.lsn <= newest && !hasLostKnownWAL(line.member, fork, document, promotion)
        }.map(\.member)
    }

    /// Whether `member` could be the only frozen member that holds a write which was acknowledged to a
    /// client. That is possible for a member of the synchronous set, for the last primary, and for a member
    /// that has all WAL of a cleanly stopped primary.
    func mayHoldAcknowledged(
        _ member: MemberID, _ position: WALPosition, _ document: ClusterDocument
    ) -> Bool {
        document.commitHolders.contains { $0.members.contains(member) } || document.primary?.member == member
            || holdsFinal([(member, position)], document)
    }

    /// Returns the member's name and the reason why its WAL does not count, for a message.
    private func absence(_ member: MemberID, _ promotion: PromotionProgress) -> String {
        switch promotion.answer(of: member)?.verdict {
        case .pending(let why), .refused(let why): "\(member) (\(why))"
        case .noData: "\(member) (no valid data)"
        case .frozen:
            "\(member) ("
                + (promotion.answer(of: member)?.flaw
                    ?? "its WAL is incomplete or not in the cluster's history") + ")"
        case nil: "\(member) (no answer)"
        }
    }

    /// Whether this member's promotion at `position` may discard acknowledged commits. That takes mode `off`
    /// or an operator's override, and no proof that the last primary's WAL ends at or before `position`.
    func mayLoseCommits(
        after position: WALPosition, _ document: ClusterDocument, _ promotion: PromotionProgress
    )
        -> Bool
    {
        guard document.durability.allowsLoss || document.pendingOverride != nil,
            !holdsFinal([(me, position)], document)
        else { return false }
        return !frozenPositions(document, promotion).contains {
            isIntactLastPrimary($0, $1, document) && $1.lsn <= position.lsn
        }
    }

    /// Whether one of the `frozen` members has all the WAL that the previous primary wrote before its clean
    /// shutdown. In a standby cluster that is being promoted, the WAL must instead reach the recorded end of
    /// the source's WAL.
    private func holdsFinal(_ frozen: [(MemberID, WALPosition)], _ document: ClusterDocument) -> Bool {
        if let end = externalWALEnd(document) {
            return frozen.contains { leadership?.promotion.reach(of: $0, at: $1) ?? $1.lsn >= end.lsn }
        }
        guard let final = switchover.final, final.term + 1 >= raft.term, final.term < raft.term,
            final.position.timeline == document.primary?.timeline
        else { return false }
        return frozen.contains { $0.1.timeline == final.position.timeline && $0.1.lsn >= final.position.lsn }
    }

    /// Whether `member` is the last primary and its WAL is on that primary's timeline, so that it has every
    /// write that it acknowledged.
    ///
    /// The result is also true for a member whose promotion did not finish, if it still has the WAL with
    /// which it was chosen. Such a member acknowledged nothing, and was proven to hold all earlier writes.
    private func isIntactLastPrimary(
        _ member: MemberID, _ position: WALPosition, _ document: ClusterDocument
    ) -> Bool {
        guard document.primary?.member == member, let lineage = document.currentLineage else { return false }
        if position.timeline == lineage.timeline { return true }
        guard lineage.status == .reserved, let start = lineage.startLSN else { return false }
        return position.timeline == lineage.parent && position.lsn >= start
    }

    /// Whether the WAL of `member` ends before a position that the member was known to have. In that case its
    /// data directory was restored to an older state, and lacks writes that the member has acknowledged.
    ///
    /// - Parameter end: the last position of the member's WAL that is part of the cluster's history.
    private func hasLostKnownWAL(
        _ member: MemberID, _ end: WALPosition, _ document: ClusterDocument, _ promotion: PromotionProgress
    ) -> Bool {
        // Once a member's promotion has begun, the parent timeline ends slightly before the position that the
        // member reported earlier. That is not a sign of a restored directory.
        if document.isOnUnconfirmedTimeline(end, of: member) { return false }
        let heard = promotion.answers.map(\.answer.lastPrimary) + [peers.lastPrimary]
        // A position that a primary was heard to have is compared only with that primary's own WAL. A standby
        // that was about to follow that primary never had this WAL.
        let written = heard.compactMap(\.self).filter { document.lineage($0.timeline)?.member == member }
        let chosenAt = document.lineages.filter { $0.member == member }.compactMap(\.start)
        let known = [peers.report(of: member)?.report.position].compactMap(\.self) + written + chosenAt
        // WAL is flushed in pages, so a reported position may lie inside a record that was never completed. A
        // position within that last partial record does not prove that WAL was lost.
        let begun = promotion.answer(of: member)?.begunRecordEnd ?? end.lsn
        return known.contains { position in
            guard let held = document.lastSharedLSN(by: position), held > end.lsn else { return false }
            return position.timeline != end.timeline || held >= begun
        }
    }
}
