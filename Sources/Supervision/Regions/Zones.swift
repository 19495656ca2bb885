import Consensus

// This file spreads the voters and the synchronous standbys over zones, so that the cluster survives the
// loss of one zone. A zone is a group of members that can fail together, such as a rack (protocol: Zones).

extension Member {
    /// Returns whether this member and `other` are in the same zone. All members of a region that have no
    /// zone configured count as being in one zone.
    func sharesZone(with other: Member) -> Bool { zone == other.zone && region == other.region }
}

extension ClusterDocument {
    var hasZones: Bool { members.contains { $0.zone != nil } }

    /// Returns how many of the members in `ids` are in the same zone as the member `id`.
    private func count(of ids: [MemberID], inZoneOf id: MemberID) -> Int {
        guard let one = member(id) else { return 0 }
        return ids.count { member($0)?.sharesZone(with: one) == true }
    }

    /// Returns whether a majority of `voters` would remain after the loss of any one zone.
    func isSpread(_ voters: [MemberID]) -> Bool {
        voters.allSatisfy { count(of: voters, inZoneOf: $0) * 2 < voters.count }
    }

    /// Chooses from `pool` the largest odd-sized set of voters that survives the loss of any one zone. A
    /// majority must remain, and so must a member that may become primary. Returns nil if there is no such
    /// set.
    ///
    /// - Parameter pool: The possible voters, the most preferred first.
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

    /// Returns whether the standbys in the primary's zone could acknowledge a commit on their own, although
    /// `syncMembers` includes a standby in another zone. Such a commit could be lost together with the
    /// primary's zone.
    fileprivate func canCommitWithinPrimaryZone(_ syncMembers: [MemberID], towards primary: MemberID) -> Bool
    {
        let near = count(of: syncMembers, inZoneOf: primary)
        return near < syncMembers.count && near > syncSet(of: syncMembers).acknowledgements
    }

    /// Returns whether `standby` is left out of the synchronous standbys only because the primary's zone
    /// already has enough of them.
    func isSpareInZone(_ standby: Member) -> Bool {
        guard hasZones, durability.isQuorum, let primary = primary.flatMap({ member($0.member) }),
            standby.sharesZone(with: primary), !standby.neverLeads, !standby.tags.contains("nosync"),
            !countsOn(standby.id)
        else { return false }
        return canCommitWithinPrimaryZone(durability.target.members + [standby.id], towards: primary.id)
    }
}

extension Node {
    /// Returns a set of voters that survives the loss of any one zone and of which a majority is reachable.
    /// Returns nil if the cluster has no zones, or if its members allow no such set.
    func spreadVoters(in document: ClusterDocument, leader: MemberID) -> [MemberID]? {
        guard view.hasZones else { return nil }
        let current = document.voters.current
        let staying = current.filter { document.reasonNotToVote($0) == nil }
        func rank(_ id: MemberID) -> (Int, Int, Int, MemberID) {
            let use = id == leader ? -1 : document.member(id)?.voterRank ?? .max
            return (use, isReachable(id) ? 0 : 1, current.contains(id) ? 0 : 1, id)
        }
        let pool = (staying + ableToVote(document, leader: leader)).sorted { rank($0) < rank($1) }
        return document.spreadVoters(among: pool).flatMap { Voters($0).isMajority(isReachable) ? $0 : nil }
    }

    /// Chooses the synchronous standbys from `members` so that every commit needs an acknowledgement from
    /// outside this primary's zone. To do so, it leaves out as many standbys of this zone as necessary.
    ///
    /// If too few of the remaining standbys keep up to acknowledge commits, `members` is returned unchanged,
    /// so that commits do not block.
    func spreadSyncMembers(_ members: [MemberID], _ document: ClusterDocument) -> [MemberID] {
        guard view.hasZones, let mine = myRecord, document.canCommitWithinPrimaryZone(members, towards: me)
        else {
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
        for id in near.sorted(by: { worth($0) < worth($1) })
        where document.canCommitWithinPrimaryZone(spread, towards: me) {
            spread.removeAll { $0 == id }
        }
        if spread == current, !isDropDue { return spread }
        return spread.count(where: keepsUp) >= document.syncSet(of: spread).acknowledgements
            ? spread : members
    }
}
