import Consensus

/// What a member remembers of the upgrade in its document.
struct Upgrading: Sendable {
    private var known: (id: String, phase: MajorUpgrade.Phase)?
    /// When this agent learned of the phase.
    private(set) var since: Instant
    /// When the leader last saw the work progress that it waits for.
    private(set) var progressedAt = Instant.zero
    /// When the last phase that held clients ended; nil during such a phase.
    private(set) var holdEndedAt: Instant?
    /// Why a step towards the new data failed here. It is not tried again in this upgrade.
    private(set) var failure: String?
    /// This primary has brought statistics and the backup repository up to date.
    private(set) var hasMaintained = false
    /// Why its last attempt at that failed.
    private(set) var tendingFailure: String?

    init(_ upgrade: MajorUpgrade?, now: Instant) {
        known = upgrade.map { ($0.id, $0.phase) }
        since = now
    }

    /// - Returns: whether the phase is a new one.
    mutating func committed(_ upgrade: MajorUpgrade, at now: Instant) -> Bool {
        if let known, known == (upgrade.id, upgrade.phase) { return false }
        if known?.id != upgrade.id { failure = nil }
        holdEndedAt = known?.phase.holdsClients == true && !upgrade.phase.holdsClients ? now : nil
        (known, since) = ((upgrade.id, upgrade.phase), now)
        return true
    }

    mutating func finished(_ plan: UpgradePlan, failure reason: String?) {
        guard plan.id == known?.id else { return }
        switch plan.step {
        case .prepare, .convert, .relink: failure = reason
        case .tend(let analyzes, _, _):
            hasMaintained = reason == nil && analyzes == (known?.phase != .rolledBack)
            tendingFailure = reason?.bounded
        case .install, .undo, .tidy: break
        }
    }

    mutating func progressed(at now: Instant) { progressedAt = now }

    mutating func systemChanged() { (hasMaintained, tendingFailure) = (false, nil) }
}

/// What the rules ask about an upgrade and the local data.
extension Node {
    /// No Postgres takes clients, is started or is promoted until the upgrade reaches its next phase.
    var isHeldForUpgrade: Bool { view.upgrade?.phase.holdsClients ?? false }

    /// The time that a primary has to open for the clients that an upgrade has held.
    private static let reopeningTime = Duration.seconds(60)

    /// An upgrade holds the clients, or has held them, and no primary has opened since.
    var isWaitingForUpgrade: Bool {
        guard let end = upgrading.holdEndedAt else { return isHeldForUpgrade }
        let opened = leadership?.primary.openedAt ?? peers.openBeacon?.at
        return now - end < Node.reopeningTime && opened ?? .zero <= end
    }

    /// The local files of the document's upgrade; nil when there are none, or only another upgrade's.
    var upgradeStage: UpgradeStage? {
        guard let upgrade = view.upgrade, let stage = postgres.report?.upgrade else { return nil }
        return stage.id == upgrade.id ? stage : nil
    }

    /// The local data was the cluster's before an upgrade or a rollback, or was about to become it.
    var holdsOtherSystem: Bool {
        guard let upgrade = view.upgrade, let mine = postgres.report?.systemIdentifier else { return false }
        return mine != document?.systemIdentifier && upgrade.systems.contains(mine)
            && store.data.state != .cloning
    }

    /// This member keeps the old data for a rollback. Data that can't be read for a moment is kept too.
    var isReserve: Bool {
        guard let upgrade = view.upgrade, upgrade.phase.keepsReserve, upgrade.reserve == me else {
            return false
        }
        let mine = postgres.report?.systemIdentifier
        return store.data.state == .valid && (mine == nil || mine == upgrade.former?.system)
    }

    /// The cluster's data lies ready beside the local data, or is being moved into its place. It is not whole
    /// without the settings of a data directory that has been removed.
    var mustInstall: Bool {
        guard let stage = upgradeStage, stage.system == document?.systemIdentifier else { return false }
        if stage.step == .relinked, postgres.state == .absent { return false }
        return stage.step != .installed && !isReserve && store.data.state != .cloning
    }

    /// pg_upgrade has worked on the local data, and no switch is known. The state file may be phases behind.
    var isDataBarred: Bool { postgres.report?.upgrade?.step.barsOldData == true && !mustInstall }

    /// pg_upgrade has worked on the local data for an upgrade that did not come about.
    var mustUndo: Bool { isDataBarred && !(upgradeStage != nil && view.upgrade?.phase.isUndecided == true) }

    /// Why an upgrade keeps this member from being promoted; nil when none does.
    var upgradeRefusal: String? {
        guard holdsOtherSystem, !mustInstall else { return nil }
        if isReserve {
            return "it keeps the pre-upgrade data for a rollback, until you run `matriarch upgrade finish`"
        }
        let change = view.upgrade?.phase == .rolledBack ? "rollback" : "upgrade"
        return "its data is from before the \(change)"
    }

    var upgradeProgress: UpgradeProgress? {
        guard let upgrade = view.upgrade, upgrade.phase.isUndecided else { return nil }
        return UpgradeProgress(
            id: upgrade.id, isRelinked: upgradeStage?.step == .relinked, failure: upgrading.failure?.bounded)
    }

    /// The system identifier to which the positions in this member's messages belong; nil in a cluster that
    /// has had one only.
    var systemToTell: UInt64? { view.upgrade == nil ? nil : document?.systemIdentifier }

    /// Whether the member answered a freeze by a document with the same system identifier as this one's.
    func isOfThisSystem(_ answer: FreezeAnswer, from member: MemberID) -> Bool {
        guard answer.system != nil || view.upgrade != nil else { return true }
        return answer.system ?? report(of: member)?.report.systemIdentifier == document?.systemIdentifier
    }

    /// Called with each committed document. Positions of two systems are never compared, so a change of the
    /// system identifier drops all that were heard.
    mutating func followUpgrade(after former: ClusterDocument?) {
        guard let upgrade = view.upgrade else { return }
        let system = document?.systemIdentifier
        if former?.systemIdentifier != system {
            peers.forgetPositions()
            (archiving, slots, rejoin) = (Archiving(), Slots(now: now), Rejoin())
            leadership?.promotion = Promotion(term: raft.term, startedAt: now)
            leadership?.source = SourceWatch()
            switchover.forgetFinal()
            upgrading.systemChanged()
        }
        peers.admitPositions(of: system)
        guard upgrading.committed(upgrade, at: now), isLeader, !view.followsSource else { return }
        let isBad = upgrade.phase == .abandoned || upgrade.phase == .switched && upgrade.failure != nil
        let level: EventRecord.Level = isBad && upgrade.failure != Node.cancellation ? .alarm : .notice
        record(isBad ? .upgradeFails : .upgrade, level, upgrade.summary)
    }

    mutating func concludeUpgradeStep(_ plan: UpgradePlan, _ outcome: PostgresOutcome) {
        upgrading.finished(plan, failure: outcome.result.failure)
        if plan.step == .install, outcome.result == .done { jobs.dataReplaced() }
    }
}

extension MajorUpgrade {
    /// An upgrade is named after the last document without it.
    static func id(after version: Version) -> String { "\(version.term)-\(version.index)" }

    /// Whether a document of this version is too old to know the upgrade.
    static func began(_ id: String, after version: Version) -> Bool {
        let numbers = id.split(separator: "-").compactMap { UInt64($0) }
        return numbers.count == 2 && version <= Version(term: numbers[0], index: numbers[1])
    }

    /// The phase, as an event and the command say it.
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
