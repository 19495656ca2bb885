import Consensus

/// The in-memory state that one member keeps about the major upgrade in the cluster document (the state that
/// all members share).
struct LocalUpgradeState: Sendable {
    private var known: (id: String, phase: MajorUpgrade.Phase)?
    /// The time when this agent learned of the upgrade's current phase.
    private(set) var since: Instant
    /// The time when the Raft leader last saw progress in the upgrade work that it is waiting for.
    private(set) var progressedAt = Instant.zero
    /// The time when the upgrade stopped making clients wait. Nil unless the previous phase made clients wait
    /// and the current phase does not.
    private(set) var holdEndedAt: Instant?
    /// The reason why preparing, converting or relinking the data failed on this member; nil if no such step
    /// has failed. A failed step is not retried in the same upgrade.
    private(set) var failure: String?
    /// Whether this primary has updated the planner statistics and the backup repository since the change of
    /// version.
    private(set) var hasMaintained = false
    /// The reason why the last attempt to update the planner statistics and the backup repository failed; nil
    /// if it did not fail.
    private(set) var maintenanceFailure: String?

    init(_ upgrade: MajorUpgrade?, now: Instant) {
        known = upgrade.map { ($0.id, $0.phase) }
        since = now
    }

    /// Records the phase of `upgrade` from a newly committed cluster document.
    ///
    /// - Returns: whether the phase differs from the one that was known before.
    mutating func committed(_ upgrade: MajorUpgrade, at now: Instant) -> Bool {
        if let known, known == (upgrade.id, upgrade.phase) { return false }
        if known?.id != upgrade.id { failure = nil }
        holdEndedAt = known?.phase.holdsClients == true && !upgrade.phase.holdsClients ? now : nil
        (known, since) = ((upgrade.id, upgrade.phase), now)
        return true
    }

    mutating func finished(_ plan: UpgradeStepPlan, failure reason: String?) {
        guard plan.id == known?.id else { return }
        switch plan.step {
        case .prepare, .convert, .relink: failure = reason
        case .tend(let analyzes, _, _):
            hasMaintained = reason == nil && analyzes == (known?.phase != .rolledBack)
            maintenanceFailure = reason?.bounded
        case .install, .undo, .tidy: break
        }
    }

    mutating func progressed(at now: Instant) { progressedAt = now }

    mutating func systemChanged() { (hasMaintained, maintenanceFailure) = (false, nil) }
}

/// These properties tell the agent's rules how the local data directory relates to a major upgrade.
extension Node {
    /// The time that a primary is given to start accepting writes, after an upgrade has stopped making
    /// clients wait.
    private static let reopeningTime = Duration.seconds(60)

    /// Whether clients are waiting because of an upgrade. Either the current phase makes them wait, or such a
    /// phase ended less than `reopeningTime` ago and no primary has accepted writes since.
    var isWaitingForUpgrade: Bool {
        guard let end = upgrading.holdEndedAt else { return view.isHeldForUpgrade }
        let opened = leadership?.primary.openedAt ?? peers.openBeacon?.at
        return now - end < Node.reopeningTime && opened ?? .zero <= end
    }

    /// The progress of the cluster's current upgrade, as recorded on this member's disk. Nil if the member
    /// has no upgrade files, or only those of another upgrade.
    var upgradeStage: UpgradeFileState? {
        guard let upgrade = view.upgrade, let stage = postgres.report?.upgrade else { return nil }
        return stage.id == upgrade.id ? stage : nil
    }

    /// Whether the local data is an outdated copy of this cluster, with another system identifier. The data
    /// either dates from before an upgrade or a rollback, or was made for an upgrade that did not take
    /// effect.
    var holdsOtherSystem: Bool {
        guard let upgrade = view.upgrade, let mine = postgres.report?.systemIdentifier else { return false }
        return mine != document?.systemIdentifier && upgrade.systems.contains(mine)
            && store.data.state != .cloning
    }

    /// Whether this member is the reserve, the standby that keeps the old version's data for a rollback. The
    /// member remains the reserve while its system identifier is temporarily unreadable, so that the data is
    /// not discarded.
    var isReserve: Bool {
        guard let upgrade = view.upgrade, upgrade.phase.keepsReserve, upgrade.reserve == me else {
            return false
        }
        let mine = postgres.report?.systemIdentifier
        return store.data.state == .valid && (mine == nil || mine == upgrade.former?.system)
    }

    /// Whether the upgraded data directory must be moved into place on this member, or that move must be
    /// completed. A standby whose old data directory was removed does not install the new one, which is
    /// incomplete without the old directory's configuration files.
    var mustInstall: Bool {
        guard let stage = upgradeStage, stage.system == document?.systemIdentifier else { return false }
        if stage.step == .relinked, postgres.state == .absent { return false }
        return stage.step != .installed && !isReserve && store.data.state != .cloning
    }

    /// Whether Postgres must not be started on the local data, because `pg_upgrade` has worked on it and no
    /// switch to the new version is known. The local upgrade files decide this, because the agent's saved
    /// cluster state may be several phases behind.
    var isDataBarred: Bool { postgres.report?.upgrade?.step.barsOldData == true && !mustInstall }

    /// Whether the changes of `pg_upgrade` to the local data must be undone, because the upgrade did not take
    /// effect.
    var mustUndo: Bool { isDataBarred && !(upgradeStage != nil && view.upgrade?.phase.isUndecided == true) }

    /// The reason why this member can't be promoted after an upgrade or a rollback; nil if neither stands in
    /// the way.
    var upgradeRefusal: String? {
        guard holdsOtherSystem, !mustInstall else { return nil }
        if isReserve {
            return "it keeps the pre-upgrade data for a rollback, until you run `matriarch upgrade finish`"
        }
        let change = view.upgrade?.phase == .rolledBack ? "rollback" : "upgrade"
        return "its data is from before the \(change)"
    }

    var upgradeProgress: StandbyUpgradeProgress? {
        guard let upgrade = view.upgrade, upgrade.phase.isUndecided else { return nil }
        return StandbyUpgradeProgress(
            id: upgrade.id, isRelinked: upgradeStage?.step == .relinked, failure: upgrading.failure?.bounded)
    }

    /// The system identifier that this member sends with its WAL positions, to show which data they belong
    /// to. Nil in a cluster that has never had an upgrade, and so has had only one identifier.
    var reportedSystemIdentifier: UInt64? { view.upgrade == nil ? nil : document?.systemIdentifier }

    /// Whether the WAL position that `member` reported for a failover (`answer`) belongs to the cluster's
    /// current system identifier. Positions from before and after an upgrade must not be compared.
    func isOfThisSystem(_ answer: FreezeAnswer, from member: MemberID) -> Bool {
        guard answer.system != nil || view.upgrade != nil else { return true }
        return answer.system ?? peers.report(of: member)?.report.systemIdentifier
            == document?.systemIdentifier
    }

    /// Handles a newly committed cluster document, where `former` is the previous one. If the system
    /// identifier has changed, all known WAL positions are discarded, because positions of two database
    /// systems are not comparable. The leader also records an event for each new phase of the upgrade.
    mutating func followUpgrade(after former: ClusterDocument?) {
        guard let upgrade = view.upgrade else { return }
        let system = document?.systemIdentifier
        if former?.systemIdentifier != system {
            peers.forgetPositions()
            (archiving, slots, rejoin) = (ArchiveState(), ReplicationSlotState(now: now), RejoinState())
            leadership?.promotion = PromotionProgress(term: raft.term, startedAt: now)
            leadership?.source = SourceMonitor()
            switchover.forgetFinal()
            upgrading.systemChanged()
        }
        peers.admitPositions(of: system)
        guard upgrading.committed(upgrade, at: now), isLeader, !view.followsSource else { return }
        let isBad = upgrade.phase == .abandoned || upgrade.phase == .switched && upgrade.failure != nil
        let level: EventRecord.Level = isBad && upgrade.failure != Node.cancellation ? .alarm : .notice
        record(isBad ? .upgradeFails : .upgrade, level, upgrade.summary)
    }

    mutating func concludeUpgradeStep(_ plan: UpgradeStepPlan, _ outcome: PostgresOutcome) {
        upgrading.finished(plan, failure: outcome.result.failure)
        if plan.step == .install, outcome.result == .done { jobs.dataReplaced() }
    }
}

extension MajorUpgrade {
    /// Returns the identifier for a new upgrade, which is made of the `version` of the last cluster document
    /// before the upgrade.
    static func id(after version: Version) -> String { "\(version.term)-\(version.index)" }

    /// Whether the upgrade `id` began after the cluster document with this `version` was written, so that the
    /// document cannot mention the upgrade.
    static func began(_ id: String, after version: Version) -> Bool {
        let numbers = id.split(separator: "-").compactMap { UInt64($0) }
        return numbers.count == 2 && version <= Version(term: numbers[0], index: numbers[1])
    }

    /// A description of the current phase, for events and for the output of `matriarch upgrade`.
    public var summary: String { UpgradeStatus(self, warnings: []).summary }
}

extension UpgradeStatus {
    init(_ upgrade: MajorUpgrade, warnings: [String]) {
        let isKept = upgrade.phase.isUndecided || upgrade.phase.keepsReserve
        self.init(
            id: upgrade.id, from: upgrade.from, to: upgrade.to, phase: upgrade.phase,
            reserve: isKept ? upgrade.reserve?.name : nil, failure: upgrade.failure, warnings: warnings,
            programWarnings: upgrade.isInForce ? upgrade.programWarnings : nil)
    }

    public var summary: String {
        let name = "the upgrade to PostgreSQL \(to)"
        switch phase {
        case .preparing: return "\(name) is being prepared; clients can still write"
        case .stopping: return "the primary is stopping for \(name), and new client connections must wait"
        case .converting: return "pg_upgrade is running on the primary"
        case .relinking: return "the standbys are hard-linking their data files for PostgreSQL \(to)"
        case .switched:
            return (failure.map { "the rollback was abandoned: \($0); " } ?? "")
                + "the cluster is on PostgreSQL \(to)"
        case .finished: return "\(name) is finished"
        case .abandoned: return "\(name) was abandoned (no write is lost): \(failure ?? "")"
        case .rollingBack:
            return "the primary is stopping for the rollback of the upgrade, and new client connections "
                + "must wait"
        case .rolledBack: return "\(name) was rolled back: the cluster is on PostgreSQL \(from)"
        }
    }
}

extension DocumentCache {
    /// Whether the current phase of an upgrade makes clients wait. No Postgres accepts clients, is started or
    /// is promoted until the upgrade leaves such a phase.
    var isHeldForUpgrade: Bool { upgrade?.phase.holdsClients ?? false }
}
