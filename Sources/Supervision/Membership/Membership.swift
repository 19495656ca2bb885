public import Consensus

/// An entry in the list of former members, which is part of the cluster document (the shared state that Raft
/// replicates). An operator or an automatic rule removed the member. A node with the same name and `instance`
/// (the identifier of its state directory) is not admitted again, unless `leftBehind` is set.
public struct RemovedMember: Hashable, Codable, Sendable {
    public var id: MemberID
    public var instance: StateDirectoryID
    public var incarnation: Int
    /// The member's last record if `matriarch quorum force` dropped the member, and nil after an ordinary
    /// removal (protocol: A new generation). The leader uses the address in the record to notify the dropped
    /// member, and admits the member again when it asks to join.
    public var leftBehind: Member?

    /// The maximum number of removed members that the cluster document lists. Beyond this number, the oldest
    /// entries are dropped. If the member of a dropped entry returns, it is treated as a new node that has
    /// the cluster's data: it joins as a non-voter, and its data must be validated.
    static let limit = 64
}

/// Functions that add, change and remove members in the cluster document (protocol: Joining and voters).
extension ClusterDocument {
    /// Returns a copy of the document in which `member` is admitted as a non-voter. If a member of that name
    /// is already listed, for example with a state directory that it has since lost, `member` replaces the
    /// old record.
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
            // `incarnation` counts how often a name has joined. The count continues after a removal, so that
            // a new member never reuses the synchronous standby name of an earlier member with the same name.
            admitted.incarnation = former + 1
            next.removed.removeAll { $0.id == member.id && $0.instance == member.instance }
        }
        next.members.append(admitted)
        next.members.sort { $0.id < $1.id }
        return next
    }

    /// Returns a copy of the document in which the member's record has the address, ports, region, zone, tags
    /// and key fingerprint of `member`. In a cluster of one member, the primary region is also set to that
    /// member's region.
    func redescribing(_ member: Member) -> ClusterDocument {
        var next = self
        if members.count == 1 { next.primaryRegion = member.region }
        if self.member(member.id)?.region != member.region { next.relays.removeAll { $0 == member.id } }
        return next.moving(member).changing(member.id) { known in
            (known.region, known.tags) = (member.region, member.tags)
            (known.keyFingerprint, known.zone) = (member.keyFingerprint, member.zone)
        }
    }

    /// Returns a copy of the document in which the member's record has the address and ports of `member`. A
    /// new address begins a new incarnation, because Postgres may still run and acknowledge commits at the
    /// old one.
    func moving(_ member: Member) -> ClusterDocument {
        changing(member.id) { known in
            if known.peerAddress != member.peerAddress { known.incarnation += 1 }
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

    /// Returns a copy of the document from which the member is removed. Returns the document unchanged if the
    /// member is still a voter.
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

    func hasData(besides member: MemberID) -> Bool {
        members.contains { $0.id != member && $0.kind == .data }
    }

    /// Returns whether `left` is preferred to `right` as leader when both members have the same WAL position.
    /// The higher priority wins, and then the name that sorts first.
    func isBefore(_ left: MemberID, _ right: MemberID) -> Bool {
        let (first, second) = (member(left)?.priority ?? 1, member(right)?.priority ?? 1)
        return first == second ? left < right : first > second
    }

    /// Returns whether the sender, identified by its name and state directory, was permanently removed from
    /// the cluster and must not be admitted again.
    public func wasRemoved(_ sender: Sender) -> Bool {
        removed.contains { $0.id == sender.member && $0.instance == sender.instance && $0.leftBehind == nil }
    }

    /// The members that `matriarch quorum force` dropped and that have not joined again. These members may
    /// still be running, unaware that they were dropped.
    var leftBehind: [Member] { removed.compactMap(\.leftBehind).filter { member($0.id) == nil } }

    /// Returns whether the sender is listed as a former member, either removed permanently or dropped by
    /// `matriarch quorum force`. The sender itself may not know of its removal yet.
    func isFormer(_ sender: Sender) -> Bool {
        removed.contains { $0.id == sender.member && $0.instance == sender.instance }
    }

    /// The members whose confirmation a cluster-wide change may have to wait for: all except the proxy-only
    /// members. A proxy-only member is included if it is a voter, which happens only under a leader that runs
    /// Matriarch 0.3.
    var servers: [Member] { members.filter { !$0.isProxy || voters.contains($0.id) } }

    /// Returns the reason why `member` must not be a voter, or nil if the member may vote.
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
