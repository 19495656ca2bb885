import Consensus
import Supervision

/// I35: the cluster's data changes its system identifier only by the switch of a major upgrade or by its
/// rollback. The new data holds every write of the old, and is on the disks of its whole synchronous set.
/// Only data with the committed identifier takes a client's write.
struct UpgradeChecker: Checker {
    let name = "I35 major upgrade"
    let sights: [Sight] = [.write, .order, .commit]
    private var system: UInt64?
    private var generation = 1

    mutating func observe(_ seen: Observation, in world: World) -> String? {
        guard let document = world.newestCommitted?.document else { return nil }
        if let complaint = judgeChange(document, world) { return complaint }
        switch seen {
        case .ordered(let machine, .upgrade(let plan)) where plan.step == .install:
            let known = machine.agent.durable.hard.committed?.document.systemIdentifier
            return known == machine.postgres.upgrade?.stage.system
                ? nil : "\(machine.id) installs data that the document on its disk does not name"
        case .committed(let machine, true):
            if machine.isExcused || world.isLeftBehind(machine) { return nil }
            return machine.postgres.directory?.systemIdentifier == document.systemIdentifier
                ? nil : "\(machine.id) takes a write into data that is not the cluster's"
        default: return nil
        }
    }

    private mutating func judgeChange(_ document: ClusterDocument, _ world: World) -> String? {
        defer { (system, generation) = (document.systemIdentifier, document.generation) }
        guard let system, system != document.systemIdentifier, generation == document.generation else {
            return nil
        }
        guard let upgrade = document.upgrade else {
            return "the system identifier changed without an upgrade"
        }
        if upgrade.phase == .rolledBack, system == upgrade.newSystem {
            world.tally.rollbacks += 1
            return nil
        }
        if document.followsSource {
            let theirs = world.machine(Machine.sourceName)?.postgres.directory?.systemIdentifier
            return document.systemIdentifier == theirs ? nil : "the system identifier is not the source's"
        }
        guard upgrade.phase == .switched, system == upgrade.former?.system else {
            return "the system identifier changed in the phase \(upgrade.phase)"
        }
        world.tally.upgrades += 1
        return judgeSwitch(upgrade, document, world)
    }

    private func judgeSwitch(_ upgrade: MajorUpgrade, _ document: ClusterDocument, _ world: World) -> String?
    {
        func hasItsDisk(_ machine: Machine) -> Bool {
            document.instance(of: machine.id) == machine.agent.durable.instance && !machine.hasOlderData
                && !machine.isRolledBack
        }
        guard let primary = world.machine(upgrade.member) else { return nil }
        guard let new = primary.postgres.upgrade?.newData else {
            return hasItsDisk(primary) ? "\(primary.id) has no new data at the switch" : nil
        }
        if let old = primary.postgres.directory?.log,
            let lost = world.wal.writes(of: old, notIn: new.log).first
        {
            return "the new data lacks write \(lost)"
        }
        let lacking = document.durability.current.members.compactMap(world.machine).filter { machine in
            hasItsDisk(machine) && machine.postgres.upgrade?.newData?.log != new.log
        }
        return lacking.first.map { "\($0.id) is in the synchronous set without the new data" }
    }
}
