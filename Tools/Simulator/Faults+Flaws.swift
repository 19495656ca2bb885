import Consensus
import Supervision

/// Faults after which a member's WAL is not what its position suggests.
extension Faults {
    /// A record goes bad in the WAL that a standby is about to receive. Half of the time the primary is lost
    /// before replay has come to it.
    func damageWAL() {
        guard let primary = primaryThatBearsALostCopy, let standby = standby(of: primary) else { return }
        let delay = spell()
        standby.postgres.damageWAL(after: standby.postgres.position.lsn, foundAfter: delay)
        guard random.chance(0.5) else { return }
        later(random.duration(upTo: delay)) { [self] in crashIfTroubled(primary) }
    }

    /// A machine goes down, and somebody runs pg_resetwal there. Often all machines are down meanwhile.
    func resetWAL() {
        guard primaryThatBearsALostCopy != nil else { return }
        let (machine, isEverything) = (victim(), random.chance(0.5))
        for each in world.machines where each === machine || isEverything { crashIfTroubled(each) }
        // The new WAL begins after the segment of the last checkpoint, which may be before the end of the
        // old.
        let segment = world.archive.number(of: machine.postgres.position.lsn) + (random.chance(0.7) ? 1 : 0)
        let start = world.newestCommitted?.document.currentLineage.flatMap { $0.startLSN ?? $0.switchLSN }
        machine.postgres.resetWAL(at: max(world.archive.start(of: segment), LSN((start?.bytes ?? 0) + 8)))
    }

    /// A standby's agent stays down while its Postgres runs on, and the primary is lost amid a bulk load,
    /// perhaps several times.
    func leaveUnattended() {
        guard let primary = world.machines.first(where: \.postgres.isWritable),
            let standby = standby(of: primary)
        else { return }
        let length = spell() * 4 + world.options.lease * 6
        world.note(standby, "fault: the agent stays down")
        standby.agent.die()
        world.schedule.add(after: length, for: standby.hardware) { standby.agent.start() }
        world.clients.swell(for: length, world)
        for _ in 0..<Int.random(in: 1...3, using: &random) {
            later(random.duration(upTo: length)) { [self] in
                guard world.troubles, let lost = world.machines.first(where: \.postgres.isWritable) else {
                    return
                }
                lost.crash()
                lost.boot()
            }
        }
    }

    /// The primary is lost, and so is its successor as soon as a standby has heard of the new timeline.
    func loseSuccessor() {
        guard let primary = world.machines.first(where: \.postgres.isWritable) else { return }
        world.clients.swell(for: .seconds(3), world)
        let end = world.now + world.options.lease * 4 + .seconds(10)
        func watch() {
            guard world.troubles, world.now < end else { return }
            guard world.machines.contains(where: { $0.postgres.server?.aim != nil }),
                let successor = world.machines.first(where: \.postgres.isWritable)
            else { return later(.milliseconds(5)) { watch() } }
            crashIfTroubled(successor)
        }
        later(.seconds(3)) { [self] in
            crashIfTroubled(primary)
            watch()
        }
    }

    private func crashIfTroubled(_ machine: Machine) {
        if world.troubles, machine.hardware.isRunning { crash(machine) }
    }

    private func standby(of primary: Machine) -> Machine? {
        world.machines.filter {
            $0.hardware.isRunning && $0.postgres.server?.receiver?.source == primary.index
        }
        .randomElement(using: &random)
    }

    /// The primary, if all is well, and if every acknowledged write would survive the destruction of one
    /// copy.
    private var primaryThatBearsALostCopy: Machine? {
        guard Settled.complaint(in: world) == nil, let document = world.newestCommitted?.document,
            document.durability.isQuorum, document.switchover == nil, document.loan == nil,
            document.durability.current.members.count(where: document.voters.current.contains) >= 3,
            world.machines.allSatisfy({ machine in
                machine.postgres.directory?.unreplayable == nil && machine.postgres.directory?.origin == nil
                    && !machine.hasOlderData && isWhereRecorded(machine)
            })
        else { return nil }
        return world.machines.first(where: \.postgres.isWritable)
    }
}
