public import Consensus

/// The cluster's state of synchronous replication: the mode, and the *synchronous set* of members that must
/// store a commit before it is acknowledged to the client (protocol: Durability).
///
/// A change of the set goes through a *joint* phase, in which both `current` and `next` exist. A promotion in
/// that phase must satisfy both sets, because a commit may have been acknowledged under either one.
public struct SyncQuorum: Hashable, Codable, Sendable {
    /// The value of the setting `synchronous_mode`.
    public enum Mode: String, Hashable, Codable, Sendable {
        /// Commits wait for no standby, and no standby is promoted that may lack one. The mode changes to
        /// `quorum` permanently as soon as a standby could take over.
        case automatic = "auto"
        case off = "off"
        case quorum = "quorum"
        case quorumStrict = "quorum_strict"
    }

    /// A synchronous set. A commit is acknowledged once it is on disk on the primary and on
    /// `acknowledgements` other members of the set.
    public struct SyncSet: Hashable, Codable, Sendable {
        /// The members of the set, sorted by name. The primary is one of them.
        public var members: [MemberID]
        /// The number of standbys that must confirm a commit.
        public var acknowledgements: Int

        public init(members: [MemberID], acknowledgements: Int) {
            self.members = members
            self.acknowledgements = acknowledgements
        }

        /// Creates a set in which the number of standbys that must confirm a commit is half the number of
        /// members, rounded down.
        public init(_ members: [MemberID]) {
            self.init(members: members.sorted(), acknowledgements: members.count / 2)
        }

        /// The number of the set's members that must stop replication and report their WAL position before a
        /// promotion. If fewer did, all of them might lack an acknowledged commit.
        var frozenNeeded: Int { members.count - acknowledgements }
    }

    public var mode: Mode
    public var current: SyncSet
    /// The synchronous set that is about to replace `current`; nil when no change is in progress.
    public var next: SyncSet?
    /// The highest number of acknowledgements that commits have required in mode `quorum_strict`, which that
    /// mode keeps as a minimum. Nil if none has been recorded.
    public var floor: Int?

    /// Whether a failover may lose acknowledged commits without an operator's consent.
    public var allowsLoss: Bool { mode == .off }
    /// Whether the mode has commits wait for the standbys of the synchronous set.
    public var isQuorum: Bool { mode == .quorum || mode == .quorumStrict }
    /// Whether every commit must reach at least one standby before it is acknowledged.
    var waitsForStandby: Bool { isQuorum && current.acknowledgements > 0 && target.acknowledgements > 0 }
    /// Whether a change of the synchronous set is in progress.
    public var isJoint: Bool { next != nil }
    /// The synchronous sets that a promotion must satisfy: `current`, and during a change also `next`.
    public var syncSets: [SyncSet] { next.map { [current, $0] } ?? [current] }
    /// The synchronous set with which the primary is to be configured: `next` during a change, and otherwise
    /// `current`.
    public var target: SyncSet { next ?? current }

    /// Whether `member` is in every synchronous set. This matters for a primary, because a set that does not
    /// include the primary would have each commit on one member too few.
    public func counts(_ member: MemberID) -> Bool { syncSets.allSatisfy { $0.members.contains(member) } }
}

extension ClusterDocument {
    /// Returns the standbys that the primary `me` must wait for before it acknowledges a commit, as a value
    /// for `synchronous_standby_names`. The result `.placeholder` is a name that no standby has, so it blocks
    /// all commits.
    func synchronousStandbys(of me: MemberID) -> ManagedConfiguration.SynchronousStandbys {
        guard durability.isQuorum || durability.isJoint else { return .none }
        let syncSet = durability.target
        // A primary that was promoted from outside the synchronous set must not acknowledge any commit until
        // it has joined the set.
        guard syncSet.members.contains(me) else { return .placeholder }
        let needed = max(syncSet.acknowledgements, leastAcknowledgements)
        if needed == 0 { return .none }
        let names = syncSet.members.filter { $0 != me }.compactMap { synchronousName(of: $0) }.sorted()
        return names.count < needed ? .placeholder : .any(needed, names)
    }

    /// The sets that hold the acknowledged commits, unless the mode is `off`. In mode `auto` only the last
    /// member that has run as the primary is certain to have them.
    public var commitHolders: [SyncQuorum.SyncSet] {
        guard durability.mode == .automatic, let last = lineages.last(where: { $0.status == .open }) else {
            return durability.syncSets
        }
        return [SyncQuorum.SyncSet([last.member])]
    }

    /// Whether `member` is in the synchronous set, and no change of the set is in progress.
    func canCount(_ member: MemberID) -> Bool { !durability.isJoint && durability.counts(member) }

    /// Whether the mode is synchronous and `member` is in the current or the next synchronous set, so that a
    /// promotion may depend on the member's WAL.
    func countsOn(_ member: MemberID) -> Bool {
        durability.isQuorum && durability.syncSets.contains { $0.members.contains(member) }
    }

    /// Returns the application names of the standbys that a planned shutdown of the primary does not wait
    /// for. No promotion depends on these standbys, and they can get the WAL that they lack from the next
    /// primary.
    func standbysLeftBehind(successor: MemberID?) -> [String] {
        let left = members.filter { member in
            guard member.id != successor, member.id != primary?.member, member.kind == .data else {
                return false
            }
            return durability.isQuorum ? !countsOn(member.id) : member.region != primaryRegion
        }
        return left.flatMap { [synchronousName(of: $0), $0.joiningApplicationName] }
    }

    /// The minimum number of standbys that must confirm a commit in mode `quorum_strict`; 0 in other modes.
    /// The minimum can fall below `SyncQuorum.floor` when members are being removed or are tagged `nosync`,
    /// because commits don't wait for such members.
    var leastAcknowledgements: Int {
        guard durability.mode == .quorumStrict, let floor = durability.floor else { return 0 }
        let able = members.count { member in
            member.kind == .data && member.region == primaryRegion && !member.isLeaving
                && (member.id == primary?.member || !member.tags.contains("nosync"))
        }
        return min(floor, able / 2)
    }

    /// Returns a synchronous set of `members`, with as many acknowledgements as the mode requires.
    func syncSet(of members: [MemberID]) -> SyncQuorum.SyncSet {
        var syncSet = SyncQuorum.SyncSet(members)
        // If the set has too few standbys for the minimum, its number is not raised. Commits are blocked in
        // that case anyway, because `synchronousStandbys(of:)` applies the minimum too.
        let least = leastAcknowledgements
        if least < members.count { syncSet.acknowledgements = max(syncSet.acknowledgements, least) }
        return syncSet
    }

    /// Returns the document that starts a change to `syncSet` on the primary `me`. Both the old and the new
    /// set apply until `settlingDurability` ends the change.
    func beginning(_ syncSet: SyncQuorum.SyncSet, by me: MemberID) -> ClusterDocument {
        var next = self
        // With asynchronous replication nothing depends on the current set, which may be left over from an
        // earlier primary. The change therefore starts from a set of this primary alone.
        if !durability.isQuorum { next.durability.current = SyncQuorum.SyncSet([me]) }
        next.durability.next = syncSet
        return next
    }

    /// Returns the document that completes a change of the synchronous set: the new set becomes the only one.
    func settlingDurability() -> ClusterDocument {
        var next = self
        next.durability.current = durability.target
        next.durability.next = nil
        if durability.mode == .automatic { next.durability.mode = .quorum }
        if durability.mode == .quorumStrict {
            next.durability.floor = max(durability.floor ?? 0, durability.target.acknowledgements)
        }
        return next
    }

    /// Returns the document in which the synchronous set consists of `primary` alone. That change is always
    /// safe, because the primary has every acknowledged commit (protocol: Durability).
    func collapsingDurability(to primary: MemberID) -> ClusterDocument {
        var next = self
        next.durability.current = SyncQuorum.SyncSet([primary])
        next.durability.next = nil
        return next
    }
}
