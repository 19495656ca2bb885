public import Consensus

/// The cluster's last major upgrade (protocol: Major upgrade). It stays in the document, because a member may
/// come back at any time with data from before it.
public struct MajorUpgrade: Hashable, Codable, Sendable {
    public enum Phase: String, Hashable, Codable, CaseIterable, Sendable {
        /// Clients write while the primary makes an empty data directory of the new version.
        case preparing = "preparing"
        /// Clients are held, and the primary stops.
        case stopping = "stopping"
        /// pg_upgrade runs on the primary, and the standbys stop.
        case converting = "converting"
        /// The standbys build new data directories beside their old ones.
        case relinking = "relinking"
        /// The new version is the cluster's. The reserve still has the old data.
        case switched = "switched"
        case finished = "finished"
        /// The cluster went on with the old version, and no write was lost.
        case abandoned = "abandoned"
        /// Clients are held, and the primary of the new version stops.
        case rollingBack = "rolling-back"
        case rolledBack = "rolled-back"

        /// The upgrade may still be abandoned.
        public var isUndecided: Bool { [.preparing, .stopping, .converting, .relinking].contains(self) }
        /// No Postgres takes clients, is started or is promoted.
        public var holdsClients: Bool { [.stopping, .converting, .relinking, .rollingBack].contains(self) }
        /// The reserve keeps the old data.
        public var keepsReserve: Bool { self == .switched || self == .rollingBack }
    }

    /// What a rollback puts back into the document.
    public struct History: Hashable, Codable, Sendable {
        public var system: UInt64
        var lineages: [Lineage]
        var maximumTimeline: Timeline
        var primary: PrimaryRecord
    }

    /// Tells the files of this upgrade from those of any other.
    public var id: String
    public var from: Int
    public var to: Int
    /// The directory of the new programs, if the operator named one.
    public var programs: String?
    /// The primary that runs pg_upgrade, and its term. In any other term an undecided upgrade is abandoned.
    public var member: MemberID
    public var term: Term
    public var phase = Phase.preparing
    /// The standbys that must have relinked before the switch, the reserve among them.
    public var awaited: [MemberID]
    /// The standby that keeps the old data until the upgrade is finished.
    public var reserve: MemberID?
    /// Where the old version's WAL ended at the clean stop.
    public var stoppedAt: Position?
    /// The system identifier of the data that pg_upgrade made.
    public var newSystem: UInt64?
    /// The warnings of pg_upgrade; nil when it gave none.
    public var programWarnings: [String]?
    /// Set from the switch on.
    public var former: History?
    /// The system identifiers that the cluster's data has had, in this upgrade and in earlier ones.
    public var systems: [UInt64]
    /// Why the upgrade was abandoned, or its rollback.
    public var failure: String?
    /// Statistics and the backup repository have been brought up to date since the last switch.
    public var isTended = false

    /// Whether the cluster's data is that of the new version.
    public var isInForce: Bool { phase.keepsReserve || phase == .finished }

    /// The programs that the cluster's data needs.
    var currentPrograms: PostgresPrograms {
        isInForce ? PostgresPrograms(major: to, directory: programs) : PostgresPrograms(major: from)
    }
}

/// The key `upgrade` of the status.
public struct UpgradeStatus: Hashable, Codable, Sendable {
    public var id: String
    public var from: Int
    public var to: Int
    public var phase: MajorUpgrade.Phase
    /// The member that keeps the old data; nil when none does.
    public var reserve: String?
    public var failure: String?
    /// What the cluster can't bear now, or still has to do.
    public var warnings: [String]
    /// The warnings of pg_upgrade, while its result is the cluster's data; nil when it gave none.
    public var programWarnings: [String]?

    private enum CodingKeys: String, CodingKey {
        case id, from, to, phase, reserve, failure, warnings
        case programWarnings = "pg_upgrade_warnings"
    }
}

extension ClusterDocument {
    /// Why a command that needs one version on all members is refused; nil when it is not.
    public var unfinishedUpgrade: String? {
        guard let upgrade, upgrade.phase.keepsReserve else { return nil }
        return "the previous upgrade to PostgreSQL \(upgrade.to) is not finished: run "
            + "`matriarch upgrade finish` first"
    }

    func advancingUpgrade(
        to phase: MajorUpgrade.Phase, _ change: (inout MajorUpgrade) -> Void = { _ in }
    ) -> ClusterDocument {
        guard var upgrade else { return self }
        upgrade.phase = phase
        change(&upgrade)
        var next = self
        next.upgrade = upgrade
        return next
    }

    /// Makes the new data the cluster's. Its history begins on timeline 1, and all members of its
    /// synchronous set hold that beginning.
    func switchingVersion() -> ClusterDocument {
        guard let upgrade, let system = systemIdentifier, let primary else { return self }
        var next = advancingUpgrade(to: .switched) {
            $0.former = .init(
                system: system, lineages: lineages, maximumTimeline: maximumTimeline, primary: primary)
        }
        next.beginHistory(on: 1, after: [], by: upgrade.member, upgrade.term)
        next.primary = PrimaryRecord(member: upgrade.member, epoch: upgrade.term, timeline: 1)
        let holders = upgrade.awaited.filter { $0 != upgrade.reserve && countsOn($0) }
        next.changeSystem(to: upgrade.newSystem, heldBy: [upgrade.member] + holders)
        return next
    }

    /// Makes the old data the cluster's again. The reserve alone is known to hold all of it, and an ordinary
    /// failover finds it.
    func rollingBackVersion() -> ClusterDocument {
        guard let former = upgrade?.former, let reserve = upgrade?.reserve else { return self }
        var next = advancingUpgrade(to: .rolledBack) { $0.isTended = false }
        (next.lineages, next.maximumTimeline) = (former.lineages, former.maximumTimeline)
        (next.primary, next.switchover) = (former.primary, nil)
        next.changeSystem(to: former.system, heldBy: [reserve])
        return next
    }

    /// Makes the data of its upgraded source a standby cluster's. No member holds any of it yet.
    func following(_ upgrade: MajorUpgrade, of source: SourceView.Server) -> ClusterDocument {
        var next = self
        next.upgrade = upgrade
        next = next.advancingUpgrade(to: .finished) {
            ($0.newSystem, $0.isTended) = (source.systemIdentifier, true)
        }
        next.beginHistory(on: source.position.timeline, after: source.forks, by: upgrade.member, 0)
        next.primary = PrimaryRecord(member: upgrade.member, epoch: 0, timeline: source.position.timeline)
        next.changeSystem(to: source.systemIdentifier, heldBy: durability.current.members)
        return next
    }

    private mutating func changeSystem(to system: UInt64?, heldBy holders: [MemberID]) {
        systemIdentifier = system
        (durability.current, durability.next) = (Durability.SyncSet(holders), nil)
        (relays, cascades) = ([], [])
        (backupRecord, backupVerification) = (nil, nil)
        secondBackups = secondBackups.map { Backups(policy: $0.policy) }
    }
}
