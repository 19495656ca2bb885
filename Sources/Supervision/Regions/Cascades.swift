import Consensus

/// A standby that streams from the one that its tag `replicatefrom` names (protocol: Relays).
struct Cascade: Hashable, Codable, Sendable {
    var member: MemberID
    var source: MemberID
    /// A promotion voids the cascade, also under a leader of an older version that does not know it.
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
    /// After a cascade has ended the next one waits this long, so that a source that flaps is left alone.
    package static let cascadeRest = Duration.seconds(10)

    /// Notes at each step which members receive nothing from their source.
    mutating func watchCascades() {
        guard view.hasCascades, isConfigured, let document, let end = postgres.report?.position?.lsn
        else { return }
        let members = document.cascades.map(\.member)
        let starving = members.filter(isStarving).map { (member: $0, region: $0.name) }
        leadership?.cascades.look(at: members, now: now, end: end) { _ in end }
        leadership?.cascades.look(atStarving: starving, now: now)
    }

    /// The cascade that the member's tag asks for, if it is possible now. The tag gives way to durability: a
    /// standby that commits need stays with the primary.
    func wantedCascade(of member: Member, _ document: ClusterDocument) -> Cascade? {
        guard let source = document.taggedSource(of: member), let primary = document.primary,
            document.taggedSource(of: source) == nil, !document.relays.contains(member.id),
            isReachable(source.id), isConnected(source.id), document.switchover?.target != member.id,
            leadership?.cascades.isBarred(member.id.name) == false
        else { return nil }
        let others = document.durability.current.members.count { other in
            other != me && isConnected(other) && document.member(other).flatMap(document.taggedSource) == nil
        }
        if document.durability.isQuorum, others < max(1, document.leastAcknowledgements) { return nil }
        return Cascade(member: member.id, source: source.id, timeline: primary.timeline)
    }

    /// Whether the member has valid data and receives WAL through its cascade.
    func streamsByCascade(_ member: MemberID) -> Bool {
        guard document?.cascades.contains(where: { $0.member == member }) == true, isReachable(member),
            let heard = report(of: member)?.report
        else { return false }
        return heard.dataState == .valid && heard.streaming
    }

    /// The next change, one member at a time.
    fileprivate var nextCascades: (cascades: [Cascade], text: String)? {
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
    /// The standby that the member's tag names; nil without a tag, and when it names no other standby.
    func taggedSource(of member: Member) -> Member? {
        guard member.kind == .data, member.id != primary?.member, let name = member.replicatesFrom,
            let source = members.first(where: { $0.id.name == name }), source.kind == .data,
            !source.isLeaving, source.id != member.id, source.id != primary?.member
        else { return nil }
        return source
    }

    /// The cascades that are in force.
    var activeCascades: [Cascade] {
        cascades.filter { $0.timeline == primary?.timeline && $0.member != switchover?.target && !isMoving }
    }
}
