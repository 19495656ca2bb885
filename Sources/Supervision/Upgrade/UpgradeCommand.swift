import Consensus

/// An operator's request, made with `matriarch upgrade`, to begin, finish, roll back or cancel a major
/// upgrade.
public enum UpgradeRequest: Hashable, Codable, Sendable {
    case begin(major: Int, programs: String?, dryRun: Bool)
    case finish(dryRun: Bool)
    case rollBack(dryRun: Bool)
    case cancel
}

extension Node {
    static let cancellation = "an operator cancelled it"

    mutating func handleUpgradeCommand(_ request: UpgradeRequest, _ document: ClusterDocument)
        -> CommandAnswer
    {
        switch request {
        case .begin(let major, let programs, let dryRun):
            let programs = PostgresPrograms(major: major, directory: programs)
            if view.followsSource {
                return handleStandbyClusterUpgradeCommand(to: programs, dryRun: dryRun, document)
            }
            return handleBeginUpgradeCommand(with: programs, dryRun: dryRun, document)
        case .finish(let dryRun): return handleFinishUpgradeCommand(dryRun: dryRun, document)
        case .rollBack(let dryRun): return handleRollbackUpgradeCommand(dryRun: dryRun, document)
        case .cancel: return handleCancelUpgradeCommand(document)
        }
    }

    private mutating func handleBeginUpgradeCommand(
        with programs: PostgresPrograms, dryRun: Bool, _ document: ClusterDocument
    ) -> CommandAnswer {
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        if let reason = document.unfinishedUpgrade { return .refused(reason) }
        if isPaused { return .refused("the cluster is paused: run `matriarch resume` first") }
        if let refusal = refusalToEndPause(of: document.members.map(\.id)) { return refusal }
        if let failure = archiving.failure {
            return .refused(
                "the upgrade would lose WAL that is not archived yet, because archiving is failing: "
                    + "\(failure)")
        }
        if isFormerWALUnarchived {
            return .tryAgain(
                "the upgrade can't begin yet, because the WAL of a former primary is still being "
                    + "archived. Try again later")
        }
        guard isOpen, isClusterSettled, let system = document.systemIdentifier,
            let present = postgres.report?.version.flatMap({ Int($0.prefix { $0.isNumber }) })
        else {
            return .tryAgain(
                "the upgrade can't begin yet, because the voters or the synchronous standbys are "
                    + "being changed. Try again in a moment")
        }
        guard programs.major > present else {
            return .refused("the cluster is on PostgreSQL \(present): --to must name a later version")
        }
        if let difference = differenceBeforeUpgrade(document) { return .refused(difference) }
        let awaited = document.members.filter { isAwaitedInUpgrade($0, document) }
        if let backlog = backlog(among: awaited.map(\.id)) { return .tryAgain(backlog) }
        let (version, known) = (raft.hard.acceptedVersion, document.upgrade?.systems ?? [])
        let upgrade = MajorUpgrade(
            id: MajorUpgrade.id(after: Version(term: raft.term, index: version.index)), from: present,
            to: programs.major,
            programs: programs.directory, member: me, term: raft.term,
            awaited: awaited.map(\.id),
            reserve: reserve(among: awaited, document),
            systems: known.contains(system) ? known : known + [system])
        if !dryRun {
            var next = document
            next.upgrade = upgrade
            stepRaft(.propose(next))
        }
        return CommandAnswer(verdict: .accepted, lines: plan(of: upgrade, document), target: me)
    }

    /// Whether the upgrade waits for `member` to build its new data directory before clients can write again.
    /// It waits for each streaming standby with valid data that is in the primary's region or synchronous,
    /// unless that standby's replay is held back.
    private func isAwaitedInUpgrade(_ member: Member, _ document: ClusterDocument) -> Bool {
        guard member.id != me, member.region == document.primaryRegion || document.countsOn(member.id),
            isReachable(member.id), let heard = peers.report(of: member.id)?.report
        else { return false }
        return heard.dataState == .valid && heard.streaming && heard.isReplayHeld != true
    }

    /// Chooses the reserve, the standby that stays stopped and keeps the old data for a rollback. Returns nil
    /// if no standby can be spared.
    ///
    /// The reserve must be a voter that may be promoted, so that it can take over alone. Another standby must
    /// remain available for failovers, if possible one outside the primary's zone.
    private func reserve(among awaited: [Member], _ document: ClusterDocument) -> MemberID? {
        let able = awaited.filter { !$0.neverLeads && $0.region == document.primaryRegion }
        guard able.count >= 2 else { return nil }
        func cost(_ member: Member) -> (Int, Int, Int) {
            (
                isLastOutsideZone(member.id, among: able) ? 1 : 0, document.countsOn(member.id) ? 1 : 0,
                member.priority
            )
        }
        return able.filter { document.voters.contains($0.id) }.reversed().min { cost($0) < cost($1) }?.id
    }

    private func isLastOutsideZone(_ member: MemberID, among standbys: [Member]) -> Bool {
        guard let mine = myRecord else { return false }
        return standbys.filter { !$0.sharesZone(with: mine) }.map(\.id) == [member]
    }

    private func plan(of upgrade: MajorUpgrade, _ document: ClusterDocument) -> [String] {
        let standbys = document.members.filter { $0.kind == .data && $0.id != me }.map { member in
            if member.id == upgrade.reserve {
                let able = upgrade.awaited.compactMap(document.member).filter { !$0.neverLeads }
                let risk =
                    ". Until the upgrade is finished, only standbys in the same zone (such as a rack) as "
                    + "\(me) can take over"
                return "\(member.id) keeps the data of PostgreSQL \(upgrade.from), and stays stopped "
                    + "until `matriarch upgrade finish`. `matriarch upgrade rollback` returns to that "
                    + "data"
                    + (isLastOutsideZone(member.id, among: able) ? risk : "")
            }
            return upgrade.awaited.contains(member.id)
                ? "\(member.id) is upgraded by hard-linking its own data files, and then follows the primary"
                : "the upgrade will not wait for \(member.id), which gets the new version "
                    + "afterwards. If \(member.id) misses any WAL of the old version, it will be "
                    + "cloned again"
        }
        let wayBack =
            "no standby is available to keep the old data for a rollback. Once the new version "
            + "(PostgreSQL \(upgrade.to)) has started, the only way to roll back is to restore a "
            + "backup taken before the upgrade"
        return [
            "new client connections must wait while \(me) runs pg_upgrade --link from "
                + "\(upgrade.from) to \(upgrade.to)"
        ]
            + standbys + (upgrade.reserve == nil ? [wayBack] : [])
    }

    private mutating func handleCancelUpgradeCommand(_ document: ClusterDocument) -> CommandAnswer {
        guard let upgrade = document.upgrade else { return .refused("the cluster has had no upgrade") }
        guard upgrade.phase.isUndecided else { return .refused("nothing to cancel: \(upgrade.summary)") }
        guard raft.canPropose else { return .tryAgain("another change of the cluster is under way") }
        stepRaft(.propose(document.advancingUpgrade(to: .abandoned) { $0.failure = Node.cancellation }))
        return CommandAnswer(verdict: .accepted, lines: [], target: upgrade.member)
    }

    private mutating func handleFinishUpgradeCommand(dryRun: Bool, _ document: ClusterDocument)
        -> CommandAnswer
    {
        guard let upgrade = document.upgrade else { return .refused("the cluster has had no upgrade") }
        if upgrade.phase == .finished { return CommandAnswer(verdict: .accepted, lines: [upgrade.summary]) }
        guard upgrade.phase == .switched else { return .refused("nothing to finish: \(upgrade.summary)") }
        if let reason = changesBlocked(document) { return .tryAgain(reason) }
        if !dryRun { stepRaft(.propose(document.advancingUpgrade(to: .finished) { $0.failure = nil })) }
        let lines =
            upgrade.reserve.map {
                ["\($0) is upgraded to PostgreSQL \(upgrade.to), and then follows the primary"]
            } ?? []
        return CommandAnswer(
            verdict: .accepted,
            lines: lines + [
                "the data of PostgreSQL \(upgrade.from) is removed, so a rollback is no longer possible"
            ],
            target: upgrade.reserve)
    }

    private mutating func handleRollbackUpgradeCommand(dryRun: Bool, _ document: ClusterDocument)
        -> CommandAnswer
    {
        guard let upgrade = document.upgrade else { return .refused("the cluster has had no upgrade") }
        if upgrade.phase.isUndecided {
            return .refused(
                "the upgrade is under way: `matriarch upgrade cancel` cancels it without losing any writes")
        }
        guard upgrade.phase == .switched else { return .refused("nothing to roll back: \(upgrade.summary)") }
        if let reserveObstacle { return .refused(reserveObstacle) }
        if isPaused { return .refused("the cluster is paused: run `matriarch resume` first") }
        guard !isDocumentChanging(document), !switchover.isRunning, document.loan == nil else {
            return .tryAgain("another change of the cluster is under way")
        }
        if !dryRun { stepRaft(.propose(document.advancingUpgrade(to: .rollingBack) { $0.failure = nil })) }
        let lines = [
            "if you roll back, every write that PostgreSQL \(upgrade.to) has accepted since the "
                + "upgrade is lost",
            "\(upgrade.reserve?.name ?? "") becomes the primary with PostgreSQL \(upgrade.from)",
            "the other members are cloned from the new primary, which has no standby until the "
                + "first clone is complete",
        ]
        return CommandAnswer(verdict: .accepted, lines: lines, target: upgrade.reserve)
    }

    func upgradeStatus(_ document: ClusterDocument) -> UpgradeStatus? {
        guard let upgrade = document.upgrade else { return nil }
        var warnings: [String] = []
        if upgrade.phase == .switched, let reserve = upgrade.reserve {
            let others = document.members.filter { member in
                !member.neverLeads && member.region == document.primaryRegion && member.id != reserve
                    && member.id != document.primary?.member
            }
            let limit =
                others.count == 1
                ? "Until then, the cluster can't survive the loss of both "
                    + "\(document.primary?.member.name ?? "") and \(others[0].id). If one of them "
                    + "is lost, every write is stored on only one disk"
                : "Until then, the cluster has one standby fewer"
            warnings.append(
                "\(reserve) keeps the data of PostgreSQL \(upgrade.from) for a rollback. It is stopped "
                    + "and can't take over until you run `matriarch upgrade finish` or `matriarch upgrade "
                    + "rollback`. \(limit)")
        }
        if !upgrade.isTended, let failure = upgrading.maintenanceFailure {
            warnings.append(
                "backups may fail or queries may be slow, because Matriarch could not update the "
                    + "backup repository or the planner statistics after the version change. It will try "
                    + "again. The error was: \(failure)")
        } else if upgrade.isInForce, !upgrade.isTended {
            warnings.append(
                "the planner's statistics are being gathered: queries may be slow until that is done")
        }
        return UpgradeStatus(upgrade, warnings: warnings)
    }

    /// Returns the reason for refusing a major upgrade if a reachable member's data properties differ from
    /// this primary's, and nil otherwise. The upgrade copies the primary's catalogs and control file to the
    /// standbys, where they would not match the existing table files.
    private func differenceBeforeUpgrade(_ document: ClusterDocument) -> String? {
        for member in document.members where member.id != me && isReachable(member.id) {
            guard let difference = differences(of: member.id, from: me).first else { continue }
            return difference.text(on: member.id.name, and: "the primary \(me)")
                + ": an upgrade needs the same value on all members; `matriarch status` shows how to fix this"
        }
        return nil
    }

    /// On the primary: whether the archive may still lack WAL from former primaries, that is, from before the
    /// segment in which the current timeline began.
    private var isFormerWALUnarchived: Bool {
        guard archiving.isOn == true, let fork = document?.activeLineages.first?.switchLSN else {
            return false
        }
        let segment = health.report?.walSegmentBytes ?? 16 << 20
        return archiving.lastRound == nil || (archiving.upTo?.lsn ?? .zero).behind(fork) >= segment
    }
}
