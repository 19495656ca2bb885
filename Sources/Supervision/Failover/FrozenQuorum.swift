import Consensus

/// Whether the frozen members are certain to hold every acknowledged write (protocol: Durability).
extension Node {
    /// Why a promotion could lose an acknowledged write; nil when it can't.
    func missingSyncMembers(
        _ frozen: [(MemberID, Position)], _ document: ClusterDocument, _ promotion: Promotion
    ) -> String? {
        if holdsFinal(frozen, document) { return nil }
        if let lack = lackOfSourceWAL(at: .zero, document) { return lack }
        let syncMembers = frozen.filter { !hasGoneBack($0.0, $0.1, document, promotion) }
        if syncMembers.contains(where: { isWholeOfLastPrimary($0.0, $0.1, document) }) { return nil }
        let holders = syncMembers.map(\.0) + branchedOff(before: syncMembers, document, promotion)
        for syncSet in document.durability.syncSets {
            let here = syncSet.members.filter(holders.contains)
            guard here.count < syncSet.frozenNeeded else { continue }
            let away = syncSet.members.filter { !here.contains($0) }.map { absence($0, promotion) }
            let members = syncSet.members.map(\.name).joined(separator: ", ")
            return "no member is promoted, because an acknowledged write could be lost. At least "
                + "\(syncSet.frozenNeeded) of \(members) must answer and have usable WAL. These do not: "
                + "\(away.joined(separator: ", ")). Start or reconnect any member that "
                + "is down; \(Node.wayOut)"
        }
        return nil
    }

    /// The diverged members that still count towards the synchronous set.
    ///
    /// Valid data that has diverged, such as that of a primary which died with unsent WAL, holds the whole
    /// history up to the fork. If the other members reach the fork, no write that counts is on it alone.
    private func branchedOff(
        before syncMembers: [(MemberID, Position)], _ document: ClusterDocument, _ promotion: Promotion
    ) -> [MemberID] {
        let counted = syncMembers.filter { mayHoldAcknowledged($0.0, $0.1, document) }
        guard let newest = counted.map(\.1.lsn).max() else { return [] }
        return promotion.answers.filter { line in
            guard case .frozen(let end) = line.answer.verdict, line.answer.dataState == .valid,
                let fork = document.divergence(of: end)?.fork
            else { return false }
            return fork.lsn <= newest && !hasGoneBack(line.member, fork, document, promotion)
        }.map(\.member)
    }

    /// Whether the member may be the only one to hold a write that was acknowledged to a client.
    func mayHoldAcknowledged(
        _ member: MemberID, _ position: Position, _ document: ClusterDocument
    ) -> Bool {
        document.countsOn(member) || document.primary?.member == member
            || holdsFinal([(member, position)], document)
    }

    private func absence(_ member: MemberID, _ promotion: Promotion) -> String {
        switch promotion.answer(of: member)?.verdict {
        case .pending(let why), .refused(let why): "\(member) (\(why))"
        case .noData: "\(member) (no valid data)"
        case .frozen: "\(member) (its WAL is incomplete or not in the cluster's history)"
        case nil: "\(member) (no answer)"
        }
    }

    /// Whether a frozen member has all the WAL that the previous primary wrote before its clean stop.
    private func holdsFinal(_ frozen: [(MemberID, Position)], _ document: ClusterDocument) -> Bool {
        if let end = document.source?.end { return frozen.contains { $0.1.lsn >= end.lsn } }
        guard let final = switchover.final, final.term + 1 >= raft.term, final.term < raft.term,
            final.position.timeline == document.primary?.timeline
        else { return false }
        return frozen.contains { $0.1.timeline == final.position.timeline && $0.1.lsn >= final.position.lsn }
    }

    /// Whether the member is the last primary, and so has every write that it acknowledged. A member that was
    /// only about to be primary acknowledged nothing, and had proven to hold all earlier writes.
    private func isWholeOfLastPrimary(
        _ member: MemberID, _ position: Position, _ document: ClusterDocument
    ) -> Bool {
        guard document.primary?.member == member, let lineage = document.currentLineage else { return false }
        if position.timeline == lineage.timeline { return true }
        guard lineage.status == .reserved, let start = lineage.startLSN else { return false }
        return position.timeline == lineage.parent && position.lsn >= start
    }

    /// Whether the member's WAL ends before a position that it was known to have. Then its directory was
    /// restored to an older state, and lacks the writes that it acknowledged since.
    ///
    /// - Parameter end: the last position of the member's WAL that is part of the history.
    private func hasGoneBack(
        _ member: MemberID, _ end: Position, _ document: ClusterDocument, _ promotion: Promotion
    ) -> Bool {
        // After a promotion has begun, the parent timeline ends a little before the member's old position.
        if document.isUnopenedTip(end, of: member) { return false }
        let heard = promotion.answers.map(\.answer.lastPrimary) + [peers.lastPrimary]
        // A primary's reported position counts only against that primary. A member that was about to follow
        // it never had that WAL.
        let written = heard.compactMap(\.self).filter { document.lineage($0.timeline)?.member == member }
        let chosenAt = document.lineages.filter { $0.member == member }.compactMap(\.start)
        let known = [report(of: member)?.report.position].compactMap(\.self) + written + chosenAt
        // WAL is flushed by pages, so a reported position may lie within a record that was never completed.
        let begun = promotion.answer(of: member)?.begunRecordEnd ?? end.lsn
        return known.contains { position in
            guard let held = document.historyHeld(by: position), held > end.lsn else { return false }
            return position.timeline != end.timeline || held >= begun
        }
    }
}
