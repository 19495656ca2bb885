import Consensus
import Supervision

/// What a simulated machine has run out of (docs/internals/resources.md).
struct Resources {
    /// Postgres finishes no start, checkpoint or shutdown, because each of them writes to the log.
    var isLogBlocked = false
    /// The postmaster accepts no connection, and the open sessions go on.
    var lacksDescriptors = false
    /// The agents' messages still pass. Replication to and from this machine is cut.
    var dropsLargePackets = false
    /// How full the disk is, or nil if the simulation does not model that.
    var diskPercent: UInt64?
}

extension Machine {
    func dropLargePackets(_ drops: Bool) {
        guard resources.dropsLargePackets != drops else { return }
        resources.dropsLargePackets = drops
        let change = drops ? world.network.cut : world.network.repair
        for other in world.machines where other !== self {
            change(index, other.index, .replication)
            change(other.index, index, .replication)
        }
    }

    /// Kills the agent `times` times, each time after it has run for about `lifetime`.
    func killAgent(times: Int, after lifetime: Duration) {
        guard times > 0 else { return }
        agent.die()
        world.schedule.add(after: .milliseconds(100), for: hardware) { [self] in
            agent.start()
            let delay = lifetime / 2 + world.random.duration(upTo: lifetime)
            world.schedule.add(after: delay, for: hardware) { [self] in
                if world.troubles { killAgent(times: times - 1, after: lifetime) }
            }
        }
    }
}

/// The simulated counterpart of `ResourceProbe` and `PathWatch`. An agent runs it once a second.
struct ResourceWatch {
    private var logSilence = ProbeFailureTimer()
    private var loggedAt: Instant?
    private var hasLostPackets = false

    /// Adds its findings to `report`, and returns the events for the node.
    mutating func look(at machine: Machine, _ report: inout HealthReport) -> [NodeEvent] {
        let resources = machine.resources
        if !resources.isLogBlocked { loggedAt = machine.now }
        logSilence.recordObservation(passed: loggedAt, isExpected: machine.postgres.isAlive, at: machine.now)
        report.logSilence = logSilence.length
        report.disk = resources.diskPercent.map {
            DiskUse(path: "/data", usedBytes: $0 << 30, freeBytes: (100 - $0) << 30)
        }
        var events: [NodeEvent] = []
        if resources.lacksDescriptors, machine.postgres.isAlive {
            events.append(.ranShort(Shortage(.descriptors, "no descriptors", silencesLogins: true)))
        }
        // Checks that all pass decide nothing, so they are left out to keep the simulation fast.
        let isAnyLost = machine.world.machines.contains { $0.resources.dropsLargePackets }
        if isAnyLost || hasLostPackets { events.append(.pathsChecked(checkPaths(from: machine))) }
        hasLostPackets = isAnyLost
        return events
    }

    private func checkPaths(from machine: Machine) -> [PathCheck] {
        let network = machine.world.network
        return (machine.agent.node?.pathsToCheck ?? []).compactMap { member in
            guard let other = network.machine(at: member.address), other.agent.process.isAlive,
                network.connects(machine.index, other.index, .agents)
            else { return nil }
            let isLost = machine.resources.dropsLargePackets || other.resources.dropsLargePackets
            return PathCheck(to: member.id, lostBytes: isLost ? 1500 : nil, passedBytes: isLost ? 1400 : 1500)
        }
    }
}

extension Faults {
    func runShort() {
        let (machine, length) = (victim(), spell())
        guard machine.hardware.isRunning else { return }
        let kind = Int.random(in: 0..<4, using: &random)
        world.note(machine, "fault: runs short (\(kind))")
        func set(_ isShort: Bool) {
            switch kind {
            case 0: machine.resources.isLogBlocked = isShort
            case 1: machine.resources.lacksDescriptors = isShort
            default: machine.dropLargePackets(isShort)
            }
        }
        guard kind < 3 else {
            let lifetime = Duration.milliseconds(Int.random(in: 5...2000, using: &random))
            return machine.killAgent(times: Int.random(in: 3...10, using: &random), after: lifetime)
        }
        set(true)
        later(length) { set(false) }
    }
}
