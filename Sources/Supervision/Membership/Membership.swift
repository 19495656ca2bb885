public import Consensus

/// A member that was removed by an operator or by a rule. This instance is not admitted again, unless it was
/// only left behind.
public struct RemovedMember: Hashable, Codable, Sendable {
    public var id: MemberID
    public var instance: Instance
    public var incarnation: Int
    /// The member's last record, if it was only left behind (protocol: A new generation). The leader uses the
    /// record to reach and tell the member, and admits it again when it asks.
    public var leftBehind: Member?

    /// The oldest entries are forgotten beyond this. A forgotten member that returns counts as a new node
    /// with data of the cluster, and becomes a learner whose data must be validated.
    static let limit = 64
}

/// Adding, changing and removing the document's members (protocol: Joining and voters).
extension ClusterDocument {
    /// The document with a new learner, or with a new instance under a known name.
    func admitting(_ member: Member) -> ClusterDocument {
        var next = self
        var admitted = member
        let former = removed.last { $0.id == member.id }?.incarnation ?? 0
        if let old = self.member(member.id) {
            admitted.incarnation = old.instance == member.instance ? old.incarnation : old.incarnation + 1
            admitted.joined = old.joined
            if !old.isProxy, !member.isProxy { admitted.ballot = old.ballot }
            next.members.removeAll { $0.id == member.id }
        } else {
            // Each incarnation of a name gets a synchronous standby name of its own.
            admitted.incarnation = former + 1
            next.removed.removeAll { $0.id == member.id && $0.instance == member.instance }
        }
        next.members.append(admitted)
        next.members.sort { $0.id < $1.id }
        return next
    }

    /// The document with the instance's new address, region, tags and key. The primary region moves with a
    /// cluster's only member.
    func redescribing(_ member: Member) -> ClusterDocument {
        var next = self
        if members.count == 1 { next.primaryRegion = member.region }
        if self.member(member.id)?.region != member.region { next.relays.removeAll { $0 == member.id } }
        return next.moving(member).changing(member.id) { known in
            (known.region, known.tags) = (member.region, member.tags)
            (known.keyFingerprint, known.zone) = (member.keyFingerprint, member.zone)
        }
    }

    /// The document with the member's new address and ports.
    func moving(_ member: Member) -> ClusterDocument {
        changing(member.id) { known in
            known.address = member.address
            (known.postgresPort, known.peerPort) = (member.postgresPort, member.peerPort)
        }
    }

    func changing(_ member: MemberID, _ change: (inout Member) -> Void) -> ClusterDocument {
        var next = self
        for index in next.members.indices where next.members[index].id == member {
            change(&next.members[index])
        }
        return next
    }

    /// The document without the member; unchanged while the member still has a vote.
    func removing(_ member: MemberID) -> ClusterDocument {
        var next = self
        guard !voters.contains(member) else { return self }
        next.remove(member, isLeftBehind: false)
        return next
    }

    mutating func remove(_ member: MemberID, isLeftBehind: Bool) {
        guard let old = self.member(member) else { return }
        members.removeAll { $0.id == member }
        relays.removeAll { $0 == member }
        removed.append(
            RemovedMember(
                id: member, instance: old.instance, incarnation: old.incarnation,
                leftBehind: isLeftBehind ? old : nil))
        if removed.count > RemovedMember.limit { removed.removeFirst() }
    }

    /// Whether `left` is preferred as leader when both members are at the same position.
    func isBefore(_ left: MemberID, _ right: MemberID) -> Bool {
        let (first, second) = (member(left)?.priority ?? 1, member(right)?.priority ?? 1)
        return first == second ? left < right : first > second
    }

    /// Whether this instance was removed for good, and is not admitted again.
    public func wasRemoved(_ sender: Sender) -> Bool {
        removed.contains { $0.id == sender.member && $0.instance == sender.instance && $0.leftBehind == nil }
    }

    /// The members that a forced quorum left behind. They may still run and not know of it.
    var leftBehind: [Member] { removed.compactMap(\.leftBehind).filter { member($0.id) == nil } }

    /// Whether the sender was a member and is none now, whether or not it may return. It may not know yet.
    func isFormer(_ sender: Sender) -> Bool {
        removed.contains { $0.id == sender.member && $0.instance == sender.instance }
    }

    /// The members that a change may have to wait for. Only a leader of release 0.3 gives a proxy a vote.
    var servers: [Member] { members.filter { !$0.isProxy || voters.contains($0.id) } }

    /// Why `member` must not vote; nil when it may.
    func reasonNotToVote(_ member: MemberID) -> String? {
        guard let record = self.member(member) else { return "it is not a member" }
        if record.isLeaving { return "it is being removed" }
        if record.isProxy { return "it is a proxy" }
        if record.isDelayed, member != primary?.member { return "it is a delayed standby" }
        if record.ballot == .never, member != primary?.member {
            return "it was made a non-voter by `matriarch member demote-voter`"
        }
        if record.region != primaryRegion, member != primary?.member {
            return "it is in region \(record.region), and voters must be in \(primaryRegion)"
        }
        return nil
    }
}
