import Consensus

/// Records that the standby `member` streams WAL from the standby `source` instead of from the primary, as
/// requested by the member's `replicatefrom` tag (protocol: Relays).
struct CascadeAssignment: Hashable, Codable, Sendable {
    var member: MemberID
    var source: MemberID
    /// The primary's timeline when the cascade was set up. The cascade applies only on this timeline, so a
    /// promotion ends it.
    var timeline: Timeline
}

extension Rule {
    static let changeCascades = primaryChange(
        "change-cascades",
        why: "A standby streams from the member named in its replicatefrom tag, as long as that member "
            + "streams from the primary.",
        { $0.nextCascades }
    ) { document, change in
        document.cascades = change.cascades
        return change.text
    }
}

extension Node {
    /// The minimum time between a change of the cascades and the start of a new cascade. The delay keeps a
    /// standby from switching back and forth when its source fails repeatedly.
    package static let cascadeRest = Duration.seconds(10)

    /// Records which cascaded standbys are receiving no WAL from their source. The primary calls this at
    /// every step of its decision loop.
    mutating func watchCascades() {
        guard view.hasCascades, isConfigured, let document, let end = postgres.report?.position?.lsn
        else { return }
        let members = document.cascades.map(\.member)
        let starving = members.filter(receivesNoWAL).map { (member: $0, region: $0.name) }
        leadership?.cascades.look(at: members, now: now, end: end) { _ in end }
        leadership?.cascades.look(atStarving: starving, now: now)
    }

    /// Returns the cascade that the member's `replicatefrom` tag asks for, or nil if that cascade is not
    /// possible now. Durability takes priority over the tag: a standby that is needed for synchronous commits
    /// keeps streaming from the primary.
    func wantedCascade(of member: Member, _ document: ClusterDocument) -> CascadeAssignment? {
        guard let source = document.taggedSource(of: member), let primary = document.primary,
            document.taggedSource(of: source) == nil, !document.relays.contains(member.id),
            isReachable(source.id), isConnected(source.id), document.switchover?.target != member.id,
            leadership?.cascades.isBarred(member.id.name) == false
        else { return nil }
        let others = document.durability.current.members.count { other in
            other != me && isConnected(other) && document.member(other).flatMap(document.taggedSource) == nil
        }
        if document.durability.isQuorum, others < max(1, document.leastAcknowledgements) { return nil }
        return CascadeAssignment(member: member.id, source: source.id, timeline: primary.timeline)
    }

    /// The list of cascades after the next change, with a message for the event log; nil if no change is due.
    /// Each change adds or removes one cascade.
    fileprivate var nextCascades: (cascades: [CascadeAssignment], text: String)? {
        guard view.hasCascades, isClusterSettled, let document else { return nil }
        let wanted = document.members.compactMap { wantedCascade(of: $0, document) }
        if let ended = document.cascades.first(where: { !wanted.contains($0) }) {
            return (
                document.cascades.filter { $0 != ended },
                "\(ended.member) no longer streams from \(ended.source)"
            )
        }
        guard let changedAt = leadership?.cascades.changedAt, now - changedAt >= Node.cascadeRest,
            let new = wanted.first(where: { !document.cascades.contains($0) && !document.countsOn($0.member) }
            )
        else { return nil }
        return (
            document.cascades + [new],
            "\(new.member) streams from \(new.source), as set by its replicatefrom tag"
        )
    }
}

extension ClusterDocument {
    /// Returns the standby named in the `replicatefrom` tag of `member`. Returns nil if the member is not a
    /// standby, has no such tag, or the tag does not name another standby.
    func taggedSource(of member: Member) -> Member? {
        guard member.kind == .data, member.id != primary?.member, let name = member.replicatesFrom,
            let source = members.first(where: { $0.id.name == name }), source.kind == .data,
            !source.isLeaving, source.id != member.id, source.id != primary?.member
        else { return nil }
        return source
    }

    /// The recorded cascades that apply now. A cascade does not apply if it is from another timeline, if its
    /// member is the target of a switchover, or while the primary is moving to another region.
    var activeCascades: [CascadeAssignment] {
        cascades.filter { $0.timeline == primary?.timeline && $0.member != switchover?.target && !isMoving }
    }
}
