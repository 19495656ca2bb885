import Consensus
import Supervision

extension Options {
    /// What stands beside the cluster in a random world.
    public enum Setup: String, CaseIterable, Sendable {
        /// The cluster is alone.
        case cluster
        /// A second site follows the cluster, and an operator promotes and demotes both.
        case sites
        /// Snapshots of running machines are booted at other addresses.
        case clones
        /// One of the manual's layouts, with untouched settings. No acknowledged write may be lost.
        case untouched

        init(seed: UInt64) {
            var random = SeededRandom(seed: seed ^ 0x5345_5455_5050)
            self =
                random.chance(0.25)
                ? (random.chance(0.5) ? .sites : .clones) : random.chance(0.15) ? .untouched : .cluster
        }
    }

    /// The ways in which the manual sets a cluster up.
    public enum Layout: CaseIterable, Sendable {
        case one, two, twoAndWitness, three, twoSites
        /// One node starts with existing data, and two join with data of the same history.
        case adopted
        /// One node starts with existing data, and two empty ones join.
        case restored
    }

    /// The faults that two sites and clones meet: losses of processes and machines, partitions and
    /// switchovers. The others replace or move members, or give writes up, which the checkers of these setups
    /// could not tell from the harm that they look for.
    private static let ordinaryFaults: [Fault] = [
        .killAgent, .pauseAgent, .killPostmaster, .killGuard, .crashMachine, .crashEverything, .isolate,
        .cutOneWay, .cutPair, .halve, .cutReplication, .stallDisk, .swell, .switchover, .signal, .stop,
        .restartPostgres, .reinitialize,
    ]

    mutating func draw(_ setup: Setup, seed: UInt64) {
        guard setup != .cluster else { return }
        var random = SeededRandom(seed: seed ^ 0x5349_5445_5321)
        faults = faults.filter { Options.ordinaryFaults.contains($0.key) }
        faults[.switchover] = Int.random(in: 1...4, using: &random)
        (deadMemberRemoval, provesReadiness, archives, bulks) = (nil, false, false, [])
        faultInterval = .seconds([15, 30, 60].randomElement(using: &random) ?? 30)
        if setup == .untouched { return drawLayout(&random) }
        guard setup == .sites else { return faults[.cloneMachines] = 2 + faults.values.reduce(0, +) / 2 }
        (hasSecondSite, timelineGap) = (true, random.chance(0.7) ? 0 : 10)
        (members, elsewhere, joiners, tags, zones) = (min(members, 3), 0, 0, [:], [:])
        (lease, replicationRate) = (max(lease, .seconds(2)), max(replicationRate, 10 << 20))
    }

    /// Puts every setting of the product back to its default. The weather and the faults stay as drawn.
    private mutating func drawLayout(_ random: inout SeededRandom) {
        let (defaults, drawn) = (Options(), Layout.allCases.randomElement(using: &random) ?? .three)
        (layout, synchronousMode, suspendsPrimary, hangFailover) = (drawn, .automatic, true, false)
        (lease, maximumLag) = (defaults.lease, defaults.maximumLag)
        (coldStartWait, syncDrop, drainTimeout) = (defaults.coldStartWait, defaults.syncDrop, .seconds(5))
        (keepsSessions, beginsWithTLS, countsFarCopies, proxyMembers) = (false, true, false, [])
        (elsewhere, joiners, tags, zones) = (0, 0, [:], [:])
        (witness, hasSecondSite) = (drawn == .twoAndWitness, drawn == .twoSites)
        members = [.one, .adopted, .restored].contains(drawn) ? 1 : drawn == .two ? 2 : 3
        if hasSecondSite { replicationRate = max(replicationRate, 10 << 20) }
        // The faults must meet the young cluster, whose standbys are still being cloned.
        faultInterval = .seconds([4, 10, 30].randomElement(using: &random) ?? 10)
        for fault in [Fault.crashMachine, .isolate, .cutReplication] { faults[fault] = 3 }
    }
}

extension World {
    /// Gives the first node of an adopted or restored cluster its data, and adds the two nodes that join it.
    func arrangeExistingData() {
        guard options.layout == .adopted || options.layout == .restored else { return }
        var log = wal.create(timeline: 1)
        _ = wal.append(to: &log, bytes: 4000, write: nil)
        machines[0].adopt(log, asStandby: false)
        for name in World.names[1...2] {
            let machine = addMachine(name, founders: nil)
            if options.layout == .adopted { machine.adopt(log, asStandby: true) }
        }
    }
}
