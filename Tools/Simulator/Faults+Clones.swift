import Consensus
import Supervision

extension World {
    /// Boots snapshots of these running machines at other addresses, in a world of their own.
    ///
    /// - Parameter keepsAddress: `node_address` is a name, so each clone believes that it is at its
    ///   original's address.
    /// - Parameter findsClones: `peers` names the clones, and not the originals.
    @discardableResult
    func clone(_ originals: [Machine], keepsAddress: Bool = false, findsClones: Bool = false) -> World {
        var empty = options
        empty.members = 0
        let clones = World(
            seed: random.next(), options: empty, trace: trace, checkers: [], beside: self,
            domain: "c\(neighbours.count)")
        let addresses = originals.map { "\($0.id.name).\(clones.domain)" }
        for (original, address) in zip(originals, addresses) {
            var settings = original.settings
            if !keepsAddress { settings.member.address = address }
            if findsClones {
                settings.seeds = addresses.map { PeerAddress(member: nil, host: $0, port: 5501) }
            }
            let clone = Machine(clones, index: network.machines.count, settings: settings, clockDrift: 0)
            clone.hiddenAddress = keepsAddress ? address : nil
            clones.add(clone)
            clone.agent.install(original.agent.durable)
            if var directory = original.postgres.directory {
                (directory.log, directory.stoppedCleanly) = (wal.copy(directory.log), false)
                clone.postgres.directory = directory
            }
        }
        return clones
    }

    /// Whether a member that runs has a problem of this kind whose cause contains the text.
    func hasProblem(_ kind: ProblemKind, naming text: String) -> Bool {
        machines.contains { machine in
            machine.agent.node?.status(at: machine.now).problemList.contains { problem in
                ([problem] + problem.consequences).contains {
                    $0.isOf(kind) && $0.cause.split(separator: " ").contains { $0.hasPrefix(text) }
                }
            } == true
        }
    }
}

/// Somebody clones running machines, as for a staging system.
extension Faults {
    private static let mostSets = 3

    /// The clones boot after a while, so the originals may have written their state files since.
    func cloneMachines() {
        guard world.neighbours.count < Faults.mostSets, doOriginalsAnswer else { return }
        let all = world.machines.filter { !$0.isForeign }
        let chosen =
            random.chance(0.4)
            ? all : random.chance(0.5) ? [victim()] : all.filter { _ in random.chance(0.5) }
        guard !chosen.isEmpty, !chosen.contains(where: \.isForeign) else { return }
        let isIsolated = random.chance(0.4)
        let clones = world.clone(
            chosen, keepsAddress: random.chance(0.25), findsClones: isIsolated && random.chance(0.7))
        world.network.separate(clones.machines, from: world.machines)
        isolatedClones.append(clones)
        if isIsolated { for clone in clones.machines { clone.boot() } }
        later(isIsolated ? .seconds(20) + spell() : spell()) { [self] in connect(clones, hasRun: isIsolated) }
    }

    /// A clone can be told from a machine that has moved only while its original answers. So the clones are
    /// connected at such a time, and no other fault begins until they have met the originals.
    private func connect(_ clones: World, hasRun: Bool) {
        guard world.troubles else { return }
        guard doOriginalsAnswer else {
            return later(.seconds(3)) { [self] in connect(clones, hasRun: hasRun) }
        }
        world.note("the clones in \(clones.domain) can reach the originals")
        isolatedClones.removeAll { $0 === clones }
        world.network.separate(clones.machines, from: world.machines, false)
        for clone in clones.machines { clone.boot() }
        let meeting = .seconds(15) + world.options.lease * 3
        quietUntil = world.now + meeting
        later(meeting) { [self] in
            if !hasRun { expectRefusal(of: clones) }
            disturb(clones)
        }
    }

    private var doOriginalsAnswer: Bool {
        Settled.complaint(in: world) == nil
            && world.machines.allSatisfy { machine in
                machine.agent.process.isRunning && machine.diskStalledUntil <= world.now
                    && machine.agent.node?.isInCluster == !machine.isForeign
                    && world.machines.allSatisfy { world.network.connects(machine.index, $0.index, .agents) }
            }
    }

    private func expectRefusal(of clones: World) {
        for clone in clones.machines {
            if clone.postgres.isAlive {
                world.fail(CloneChecker.name, "Postgres runs on \(clone.label), whose original answers")
            } else if !world.hasProblem(.duplicateMachine, naming: clone.address) {
                world.fail(CloneChecker.name, "no alarm names the clone at \(clone.address)")
            }
        }
    }

    /// The clones are rebooted now and then, also while their originals are down, or switched off for good.
    private func disturb(_ clones: World) {
        later(spell() * 2) { [self] in
            guard world.troubles else { return }
            switchOff(clones)
            guard random.chance(0.7) else { return }
            for clone in clones.machines { clone.boot() }
            disturb(clones)
        }
    }

    func switchOff(_ clones: World) {
        for clone in clones.machines { clone.crash() }
    }
}
