public import Consensus

/// The members that must hold a commit before it is acknowledged (protocol: Durability).
///
/// A change goes through a joint phase: while there is a `next` set, a promotion must satisfy both sets.
public struct Durability: Hashable, Codable, Sendable {
    public enum Mode: String, Hashable, Codable, Sendable {
        /// Like `off` until there are three valid members, and then `quorum` permanently.
        case automatic = "auto"
        case off = "off"
        case quorum = "quorum"
        case quorumStrict = "quorum_strict"
    }

    /// A commit is acknowledged once the primary and `acknowledgements` others of `members` have it on disk.
    public struct SyncSet: Hashable, Codable, Sendable {
        /// Sorted; the primary is one of them.
        public var members: [MemberID]
        public var acknowledgements: Int

        public init(members: [MemberID], acknowledgements: Int) {
            self.members = members
            self.acknowledgements = acknowledgements
        }

        /// Requires half as many acknowledgements as the set has members, rounded down.
        public init(_ members: [MemberID]) {
            self.init(members: members.sorted(), acknowledgements: members.count / 2)
        }

        /// This many members must be frozen before a promotion: fewer might all lack a commit.
        var frozenNeeded: Int { members.count - acknowledgements }
    }

    public var mode: Mode
    public var current: SyncSet
    /// The synchronous set that is about to become `current`.
    public var next: SyncSet?
    /// In mode `quorum_strict`: the highest number of acknowledgements reached, which is kept as a minimum.
    public var floor: Int?

    /// Whether an acknowledged commit must survive.
    public var isQuorum: Bool { mode == .quorum || mode == .quorumStrict }
    /// No commit is acknowledged before a standby has it.
    var waitsForStandby: Bool { isQuorum && current.acknowledgements > 0 && target.acknowledgements > 0 }
    public var isJoint: Bool { next != nil }
    /// A promotion must satisfy each of these sets.
    public var syncSets: [SyncSet] { next.map { [current, $0] } ?? [current] }
    /// The set by which the primary acknowledges commits.
    public var target: SyncSet { next ?? current }

    /// Whether the member is in every synchronous set. A primary outside a set would leave it one member
    /// short.
    public func counts(_ member: MemberID) -> Bool { syncSets.allSatisfy { $0.members.contains(member) } }
}

extension ClusterDocument {
    /// What the primary `me` waits for before it acknowledges.
    func synchronousStandbys(of me: MemberID) -> ManagedConfiguration.SynchronousStandbys {
        guard durability.isQuorum || durability.isJoint else { return .none }
        let syncSet = durability.target
        // A primary promoted from outside the set must join it before it acknowledges anything.
        guard syncSet.members.contains(me) else { return .placeholder }
        let needed = max(syncSet.acknowledgements, leastAcknowledgements)
        if needed == 0 { return .none }
        let names = syncSet.members.filter { $0 != me }.compactMap { member($0)?.synchronousName }.sorted()
        return names.count < needed ? .placeholder : .any(needed, names)
    }

    /// Whether the member is in the synchronous set, and no change of the set is under way.
    func canCount(_ member: MemberID) -> Bool { !durability.isJoint && durability.counts(member) }

    /// Whether a promotion may depend on the member's WAL.
    func countsOn(_ member: MemberID) -> Bool {
        durability.isQuorum && durability.syncSets.contains { $0.members.contains(member) }
    }

    /// The application names of the standbys that a planned stop of the primary does not wait for. No
    /// promotion depends on them, and the next primary has the WAL that they lack.
    func standbysLeftBehind(successor: MemberID?) -> [String] {
        let left = members.filter { member in
            guard member.id != successor, member.id != primary?.member, member.kind == .data else {
                return false
            }
            return durability.isQuorum ? !countsOn(member.id) : member.region != primaryRegion
        }
        return left.flatMap { [$0.synchronousName, $0.joiningName] }
    }

    /// The minimum of acknowledgements in mode `quorum_strict`. Members that are being removed, or are tagged
    /// `nosync`, are not waited for.
    var leastAcknowledgements: Int {
        guard durability.mode == .quorumStrict, let floor = durability.floor else { return 0 }
        let able = members.count { member in
            member.kind == .data && member.region == primaryRegion && !member.isLeaving
                && (member.id == primary?.member || !member.tags.contains("nosync"))
        }
        return min(floor, able / 2)
    }

    /// These members as a set, with as many acknowledgements as the mode requires.
    func syncSet(of members: [MemberID]) -> Durability.SyncSet {
        var syncSet = Durability.SyncSet(members)
        // With too few standbys for the minimum, writes wait whatever the set says.
        let least = leastAcknowledgements
        if least < members.count { syncSet.acknowledgements = max(syncSet.acknowledgements, least) }
        return syncSet
    }

    func beginning(_ syncSet: Durability.SyncSet, by me: MemberID) -> ClusterDocument {
        var next = self
        // Outside the quorum modes nothing depends on the current set, which may be an older primary's.
        if !durability.isQuorum { next.durability.current = Durability.SyncSet([me]) }
        next.durability.next = syncSet
        return next
    }

    /// Ends the joint phase: the set that acknowledges commits becomes the only one.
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

    /// Shrinks the synchronous set to the primary alone. That is always safe, because the primary has every
    /// acknowledged commit (protocol: Durability).
    func collapsingDurability(to primary: MemberID) -> ClusterDocument {
        var next = self
        next.durability.current = Durability.SyncSet([primary])
        next.durability.next = nil
        return next
    }
}
