public import Consensus

/// The record of the cluster's current or most recent major upgrade (protocol: Major upgrade).
///
/// The record stays in the cluster document (the state that all members share) after the upgrade, because an
/// absent member may return at any time with data from before the upgrade.
public struct MajorUpgrade: Hashable, Codable, Sendable {
    /// The phases of a major upgrade and of its rollback. Each phase is committed to the cluster document
    /// before its work begins.
    public enum Phase: String, Hashable, Codable, CaseIterable, Sendable {
        /// The primary creates an empty data directory for the new version. Clients can still write.
        case preparing = "preparing"
        /// The primary is shutting down, and new client connections must wait.
        case stopping = "stopping"
        /// `pg_upgrade` runs on the primary, while the standbys replay the remaining WAL and stop.
        case converting = "converting"
        /// The standbys build new data directories beside their old ones, using hard links to their data
        /// files.
        case relinking = "relinking"
        /// The cluster has switched to the new version. One stopped standby, the reserve, may still keep the
        /// old data for a rollback.
        case switched = "switched"
        case finished = "finished"
        /// The upgrade was given up before the switch. The cluster continues with the old version, and no
        /// write was lost.
        case abandoned = "abandoned"
        /// The primary of the new version is shutting down for a rollback, and new client connections must
        /// wait.
        case rollingBack = "rolling-back"
        case rolledBack = "rolled-back"

        /// Whether the cluster has not yet switched to the new version, so that the upgrade may still be
        /// abandoned.
        public var isUndecided: Bool { [.preparing, .stopping, .converting, .relinking].contains(self) }
        /// Whether clients must wait in this phase. No Postgres then accepts clients, is started or is
        /// promoted.
        public var holdsClients: Bool { [.stopping, .converting, .relinking, .rollingBack].contains(self) }
        /// Whether the standby that was chosen as `reserve` keeps the old version's data in this phase.
        public var keepsReserve: Bool { self == .switched || self == .rollingBack }
    }

    /// The system identifier, timeline history and primary that the cluster had before the upgrade. A
    /// rollback restores these values in the cluster document.
    public struct PreUpgradeHistory: Hashable, Codable, Sendable {
        public var system: UInt64
        var lineages: [TimelineRecord]
        var maximumTimeline: Timeline
        var primary: PrimaryRecord
    }

    /// A unique identifier, which distinguishes the files of this upgrade from those of any other upgrade.
    public var id: String
    public var from: Int
    public var to: Int
    /// The directory of the new version's binaries; nil unless the operator has named one.
    public var programs: String?
    /// The primary that runs `pg_upgrade`.
    public var member: MemberID
    /// The Raft term in which the upgrade began. If the term changes before the switch to the new version,
    /// the upgrade is abandoned.
    public var term: Term
    public var phase = Phase.preparing
    /// The standbys that must have built their new data directories before the cluster switches to the new
    /// version. The list includes `reserve`.
    public var awaited: [MemberID]
    /// The standby that stays stopped and keeps the old data for a rollback until the upgrade is finished;
    /// nil if no standby could be spared.
    public var reserve: MemberID?
    /// The end of the old version's WAL after the primary's clean shutdown; nil until the phase `converting`.
    public var stoppedAt: WALPosition?
    /// The system identifier of the data directory that `pg_upgrade` produced; nil until `pg_upgrade` has
    /// finished.
    public var newSystem: UInt64?
    /// The warnings that `pg_upgrade` printed; nil if it printed none.
    public var programWarnings: [String]?
    /// The cluster's state from before the upgrade, saved for a rollback. Nil until the switch to the new
    /// version.
    public var former: PreUpgradeHistory?
    /// All system identifiers that the cluster's data has had, in this upgrade and in earlier ones. They
    /// identify a returning member's data as an outdated copy of this cluster.
    public var systems: [UInt64]
    /// The reason why the upgrade or its rollback was abandoned; nil if neither was.
    public var failure: String?
    /// Whether the planner statistics and the backup repository have been updated since the last change of
    /// version, by the upgrade or by its rollback.
    public var isTended = false

    /// Whether the cluster's current data belongs to the new PostgreSQL version.
    public var isInForce: Bool { phase.keepsReserve || phase == .finished }

    /// The PostgreSQL binaries that match the cluster's current data.
    var currentPrograms: PostgresPrograms {
        isInForce ? PostgresPrograms(major: to, directory: programs) : PostgresPrograms(major: from)
    }
}

/// The state of a major upgrade, as the cluster status shows it under the key `upgrade`.
public struct UpgradeStatus: Hashable, Codable, Sendable {
    public var id: String
    public var from: Int
    public var to: Int
    public var phase: MajorUpgrade.Phase
    /// The name of the standby that keeps the old data for a rollback; nil if no standby does.
    public var reserve: String?
    public var failure: String?
    /// Warnings for the operator about failures that the cluster can't survive at present, and about work
    /// that remains after the upgrade.
    public var warnings: [String]
    /// The warnings that `pg_upgrade` printed. Nil if it printed none, or if the cluster is not on the
    /// upgraded data.
    public var programWarnings: [String]?

    private enum CodingKeys: String, CodingKey {
        case id, from, to, phase, reserve, failure, warnings
        case programWarnings = "pg_upgrade_warnings"
    }
}

extension ClusterDocument {
    /// The message that refuses a command which needs the same PostgreSQL version on all members, while an
    /// upgrade is waiting to be finished. Otherwise nil.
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

    /// Returns the cluster document in which the upgraded data is the cluster's data. The new history begins
    /// on timeline 1. Only members that already have the upgraded data and will run it remain in the set of
    /// synchronous members.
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

    /// Returns the cluster document in which the data from before the upgrade is the cluster's data again.
    /// Only the reserve standby is known to have all of that data, so it becomes the only synchronous member,
    /// and an ordinary failover promotes it.
    func rollingBackVersion() -> ClusterDocument {
        guard let former = upgrade?.former, let reserve = upgrade?.reserve else { return self }
        var next = advancingUpgrade(to: .rolledBack) { $0.isTended = false }
        (next.lineages, next.maximumTimeline) = (former.lineages, former.maximumTimeline)
        (next.primary, next.switchover) = (former.primary, nil)
        next.changeSystem(to: former.system, heldBy: [reserve])
        return next
    }

    /// Returns the cluster document in which a standby cluster has adopted the system identifier and timeline
    /// history of its upgraded `source`. No member has the new data yet, so every member must be cloned.
    func following(_ upgrade: MajorUpgrade, of source: SourceClusterStatus.SourceServer) -> ClusterDocument {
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
        (durability.current, durability.next) = (SyncQuorum.SyncSet(holders), nil)
        (relays, cascades) = ([], [])
        (backupRecord, backupVerification) = (nil, nil)
        secondBackups = secondBackups.map { RepositoryState(policy: $0.policy) }
    }
}
