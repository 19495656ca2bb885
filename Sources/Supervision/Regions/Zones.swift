import Consensus

// Voters and synchronous standbys are spread over the zones (protocol: Zones).

extension Member {
    /// The members of a region that have no zone count as one.
    func sharesZone(with other: Member) -> Bool { zone == other.zone && region == other.region }
}

extension ClusterDocument {
    var hasZones: Bool { members.contains { $0.zone != nil } }

    /// How many of these are in the member's zone.
    private func count(of ids: [MemberID], inZoneOf id: MemberID) -> Int {
        guard let one = member(id) else { return 0 }
        return ids.count { member($0)?.sharesZone(with: one) == true }
    }

    /// Whether a majority of these voters is left after the loss of any one zone.
    func isSpread(_ voters: [MemberID]) -> Bool {
        voters.allSatisfy { count(of: voters, inZoneOf: $0) * 2 < voters.count }
    }

    /// The largest odd set of the pool that bears the loss of any zone; nil when there is none.
    ///
    /// - Parameter pool: the most wanted first.
    fileprivate func spreadVoters(among pool: [MemberID]) -> [MemberID]? {
        for size in stride(from: (pool.count - 1) | 1, through: 3, by: -2) {
            var chosen: [MemberID] = []
            for id in pool where chosen.count < size && count(of: chosen, inZoneOf: id) < size / 2 {
                chosen.append(id)
            }
            let leaders = chosen.compactMap(member).filter { !$0.neverLeads }
            guard chosen.count == size, leaders.contains(where: { !$0.sharesZone(with: leaders[0]) }) else {
                continue
            }
            return chosen.sorted()
        }
        return nil
    }

    /// Whether a commit could be acknowledged within the primary's zone, though the set reaches another.
    fileprivate func isLopsided(_ syncMembers: [MemberID], towards primary: MemberID) -> Bool {
        let near = count(of: syncMembers, inZoneOf: primary)
        return near < syncMembers.count && near > syncSet(of: syncMembers).acknowledgements
    }

    /// Whether the standby is not synchronous only because the primary's zone has enough that are.
    func isSpareInZone(_ standby: Member) -> Bool {
        guard hasZones, durability.isQuorum, let primary = primary.flatMap({ member($0.member) }),
            standby.sharesZone(with: primary), !standby.neverLeads, !standby.tags.contains("nosync"),
            !countsOn(standby.id)
        else { return false }
        return isLopsided(durability.target.members + [standby.id], towards: primary.id)
    }
}

extension Node {
    /// The voters that bear the loss of any zone; nil when the members allow none.
    func spreadVoters(in document: ClusterDocument, leader: MemberID) -> [MemberID]? {
        guard view.hasZones else { return nil }
        let current = document.voters.current
        let staying = current.filter { document.reasonNotToVote($0) == nil }
        func rank(_ id: MemberID) -> (Int, Int, Int, MemberID) {
            let use = id == leader ? -1 : document.member(id).map(uselessness) ?? .max
            return (use, isReachable(id) ? 0 : 1, current.contains(id) ? 0 : 1, id)
        }
        let pool = (staying + ableToVote(document, leader: leader)).sorted { rank($0) < rank($1) }
        return document.spreadVoters(among: pool).flatMap { Voters($0).isMajority(isReachable) ? $0 : nil }
    }

    /// The members without so many standbys of this zone that each commit needs one of another. All stay
    /// while the rest could not acknowledge.
    func spreadSyncMembers(_ members: [MemberID], _ document: ClusterDocument) -> [MemberID] {
        guard view.hasZones, let mine = myRecord, document.isLopsided(members, towards: me) else {
            return members
        }
        let current = document.durability.current.members
        func worth(_ id: MemberID) -> (Int, Int, Int, MemberID) {
            (document.voters.contains(id) ? 1 : 0, current.contains(id) ? 1 : 0, isConnected(id) ? 1 : 0, id)
        }
        let near = members.filter {
            $0 != me && $0 != document.switchover?.target
                && document.member($0)?.sharesZone(with: mine) == true
        }
        var spread = members
        for id in near.sorted(by: { worth($0) < worth($1) }) where document.isLopsided(spread, towards: me) {
            spread.removeAll { $0 == id }
        }
        if spread == current, !isDropDue { return spread }
        return spread.count(where: keepsUp) >= document.syncSet(of: spread).acknowledgements
            ? spread : members
    }
}
