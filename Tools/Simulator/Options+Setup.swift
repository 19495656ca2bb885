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

        init(seed: UInt64) {
            var random = SeededRandom(seed: seed ^ 0x5345_5455_5050)
            self = random.chance(0.25) ? (random.chance(0.5) ? .sites : .clones) : .cluster
        }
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
        guard setup == .sites else { return faults[.cloneMachines] = 2 + faults.values.reduce(0, +) / 2 }
        (hasSecondSite, timelineGap) = (true, random.chance(0.7) ? 0 : 10)
        (members, elsewhere, joiners, tags, zones) = (min(members, 3), 0, 0, [:], [:])
        (lease, replicationRate) = (max(lease, .seconds(2)), max(replicationRate, 10 << 20))
    }
}
