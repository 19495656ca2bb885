import Consensus
import Supervision

/// I5, I13, I24: in quorum mode nothing that a client was told, or could read through 5432, is missing from a
/// later history; and at every instant the primary waits for at least what the committed document counts on.
///
/// Excepted: a machine whose data was put back to an older copy and that nobody has found out yet. That is a
/// copy destroyed, and one that says that it is whole. And what an operator took upon himself to lose,
/// provided that the alarm `commits-lost` tells of it. That alarm is never raised where no loss is permitted.
struct DurabilityChecker: Checker {
    let name = "I5 I13 I24 durability"
    let sights: [Sight] = [.synchronous, .history, .write, .event]
    /// For each branch of the WAL, the LSN up to which clients know it.
    private var known: [LSN?] = []
    /// The branches on which a primary that could not be fenced still wrote when a failover was forced.
    private var givenUp: Set<Int> = []
    /// The last upgrade that was rolled back.
    private var rolledBack: String?
    /// Where the branches of the new version ended at its rollback. A primary that stood still may answer a
    /// commit from before that much later.
    private var rolledBackEnds: [Int: LSN] = [:]
    /// The newest term in which `commits-lost` was raised.
    private var lossToldIn: Term = 0
    /// Whether the cluster has ever had mode `off`, an override, a source or a successor site.
    private var hasPermittedLoss = false

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        forgetRolledBack(world)
        // `SiteChecker` judges the writes that a demoted site gives up.
        if world.isSourceForced || world.options.hasSecondSite,
            world.newestCommitted?.document.followsSource == true
        {
            (known, world.isSourceForced) = ([], false)
        }
        switch seen {
        case .acknowledged(let machine, let log):
            if machine.isSource, world.isSourceForced { return nil }
            if let end = rolledBackEnds[log.branch], log.end <= end { return nil }
            let isGivenUp = givenUp.contains(log.branch) && machine.postgres.waitsForNoStandby
            // Mode `auto` promises nothing for the writes of a foreign source.
            let durability = world.newestCommitted?.document.durability
            let isPromised = machine.isSource ? durability?.isQuorum == true : durability?.mode != .off
            // In mode `off` a primary that was replaced may tell clients what nobody promised to keep.
            guard let document = world.newestCommitted?.document, !world.isLeftBehind(machine),
                document.primary?.member == machine.id
                    || isPromised && !isGivenUp
            else { return nil }
            while known.count <= log.branch { known.append(nil) }
            known[log.branch] = max(known[log.branch] ?? .zero, log.end)
            return nil
        case .promoted(let machine, _, let log): return judge(machine, log, world)
        case .ruleChanged(let machine): return judgeRules(of: machine, world)
        case .recorded(let machine, let event) where event.kind == ProblemKind.commitsLost.rawValue:
            lossToldIn = max(lossToldIn, machine.agent.node?.term ?? 0)
            return hasPermittedLoss ? nil : "\(machine.id) raises commits-lost, although no loss is permitted"
        case .persisting(let machine, let state):
            if let document = state.hard.accepted?.document, !hasPermittedLoss {
                hasPermittedLoss =
                    document.durability.mode == .off || !document.overrides.isEmpty || document.source != nil
                    || document.successorSite != nil
            }
            guard let primary = world.newestCommitted?.document.primary?.member else { return nil }
            return primary == machine.id ? judgeRules(of: machine, world) : nil
        default: return nil
        }
    }

    /// A rollback gives up what the new version has written, and nothing from before it.
    private mutating func forgetRolledBack(_ world: World) {
        guard let upgrade = world.newestCommitted?.document.upgrade, upgrade.phase == .rolledBack,
            upgrade.id != rolledBack, let first = upgrade.newSystem.flatMap({ world.upgraded[$0] })
        else { return }
        rolledBack = upgrade.id
        for branch in world.wal.branches.indices
        where world.wal.history(of: Log(branch: branch, end: .zero)).contains(where: { $0.branch == first }) {
            if branch < known.count { known[branch] = nil }
            rolledBackEnds[branch] = world.wal.branches[branch].end
        }
    }

    private mutating func judge(_ machine: Machine, _ log: Log, _ world: World) -> String? {
        // A machine that stood still while it was promoted may end that late. It acknowledges nothing: its
        // standbys have left.
        let stoodStill = machine.hardware.continuedAt > machine.postgres.promotionBegan
        if world.isLeftBehind(machine) || stoodStill { return nil }
        if world.newestCommitted?.document.pendingOverride != nil {
            let unfenced = world.machines.filter { $0 !== machine && $0.postgres.mightAcknowledge }
            givenUp.formUnion(unfenced.compactMap { $0.postgres.directory?.log.branch })
        }
        let missing = known.enumerated().compactMap { branch, end -> Log? in
            guard let end, !world.wal.contains(Log(branch: branch, end: end), in: log) else { return nil }
            return Log(branch: branch, end: end)
        }
        guard !missing.isEmpty else { return nil }
        for part in missing { known[part.branch] = nil }
        guard let document = world.newestCommitted?.document, !world.machines.contains(where: \.hasOlderData)
        else { return nil }
        let lost = missing.map { "\(world.wal.position(of: $0))" }
        if document.durability.mode == .off || document.pendingOverride != nil {
            let epochs = missing.map { document.lineage(world.wal.timeline(of: $0))?.epoch ?? 0 }
            guard epochs.contains(where: { $0 >= lossToldIn }) else { return nil }
            return "\(machine.id) is promoted without \(lost.joined(separator: ", ")), and no alarm says so"
        }
        return "\(machine.id) is promoted at \(world.wal.position(of: log)) without what clients know up to "
            + lost.joined(separator: ", ")
    }

    private func judgeRules(of machine: Machine, _ world: World) -> String? {
        guard let document = world.newestCommitted?.document, document.durability.isQuorum,
            document.primary?.member == machine.id, machine.postgres.isWritable, !world.isLeftBehind(machine),
            let server = machine.postgres.server
        else { return nil }
        let rules = document.durability.syncSets
        let isAlone = rules.contains { $0.members == [machine.id] && $0.acknowledgements == 0 }
        if isAlone { return nil }
        guard server.isWaitPublished else {
            return "\(machine.id) acknowledges alone, and the document counts on \(rules)"
        }
        for sender in server.senders.sorted(by: { $0.key < $1.key }).map(\.value) {
            // A walsender releases no commit until it has caught up, and it reads the settings before that.
            guard sender.isStreaming, case .any(let needed, let names) = sender.rule,
                names.contains(sender.name)
            else { continue }
            let isCounted = rules.contains { rule in
                let counted = rule.members.compactMap { document.synchronousName(of: $0) }
                return needed >= rule.acknowledgements && names.allSatisfy(counted.contains)
            }
            if isCounted { continue }
            return "a walsender of \(machine.id) waits for \(needed) of \(names), "
                + "the document counts on \(rules)"
        }
        return nil
    }
}
