import Consensus
import FoundationEssentials
import Nemesis
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// What the nemesis did to a real cluster, done again in the simulator (docs/internals/nemesis.md: A
/// finding).
@Suite struct HistoryTests {
    private static let files = SourceTree.files(below: "Tests/SimulatorTests/Histories")

    @Test(.tags(.longSweep), arguments: files, 1...3 as ClosedRange<UInt64>)
    func aClusterComesThrough(_ file: String, seed: UInt64) throws {
        let marks = try SourceTree.read(SourceTree.root + "/" + file).split(separator: "\n").map { line in
            try JSONDecoder().decode(Mark.self, from: Data(line.utf8))
        }
        let first = try #require(marks.first { $0.mark == Mark.whole }, "it must begin with a whole cluster")
        var replay = Replay(nodes: first.nodes.count, seed: seed)
        for (mark, next) in zip(marks, marks.dropFirst()) {
            try replay.take(mark)
            if next.mark != Mark.whole { replay.cluster.run(for: .microseconds(next.at - mark.at)) }
        }
        if let last = marks.last { try replay.take(last) }
        replay.repair()
        expectWhole(replay.cluster, within: Replay.limit)
        #expect(replay.cluster.lostWrites == 0)
    }

    @Test func eachFaultCanBeReplayed() {
        #expect(Set(Replay.faults.keys) == Set(Nemesis.faultNames))
        #expect(!Self.files.isEmpty)
    }
}

private struct Replay {
    static let limit = Duration.seconds(120)

    let cluster: Cluster
    /// Which member plays which real node: the real primary is the primary here too whenever all are whole.
    private var cast: [String: MemberID] = [:]

    init(nodes: Int, seed: UInt64) {
        cluster = Cluster(nodes, lease: .seconds(2), seed: seed) {
            ($0.synchronousMode, $0.suspendsPrimary) = (.quorum, true)
        }
    }

    mutating func take(_ mark: Mark) throws {
        if mark.mark == Mark.repair { return repair() }
        if mark.mark == Mark.whole {
            expectWhole(cluster, within: Self.limit)
            let members =
                cluster.everybody.filter { $0 == cluster.primary } + cluster.everybody(but: cluster.primary)
            cast = Dictionary(uniqueKeysWithValues: zip(mark.nodes, members))
            return
        }
        let fault = try #require(Self.faults[mark.mark], "there is no strike \(mark.mark)")
        // Where nobody was drawn it is the primary's turn, or everybody's.
        let drawn = try mark.nodes.map { try #require(cast[$0]) }
        fault(cluster, drawn.first ?? cluster.primary ?? "a", drawn)
    }

    func repair() {
        cluster.heal()
        cluster.weather()
        for machine in cluster.world.machines {
            if cluster.document?.wasRemoved(machine.agent.sender) == true { machine.loseState() }
            machine.repair()
            machine.postgres.bulk = nil
        }
        for _ in 0..<60 where cluster.document?.pause != nil {
            for member in cluster.everybody { cluster.ask(.resume, of: member) }
            cluster.run(for: .seconds(2))
        }
    }

    typealias Fault = @Sendable (Cluster, _ victim: MemberID, _ drawn: [MemberID]) -> Void

    private static var slow: Bulk {
        var bulk = Bulk()
        (bulk.redoTime, bulk.checkpointTime) = (.seconds(10), .seconds(10))
        return bulk
    }

    private static let slowSwitchover: Fault = { cluster, victim, _ in
        cluster.machine(victim).postgres.bulk = slow
        cluster.switchover(to: nil, at: victim)
    }

    /// Loss and delay affect all cables here, a proxy is no process of its own, and Postgres has no catalogs.
    static let faults: [String: Fault] = [
        "isolate": { cluster, victim, _ in cluster.isolate(victim) },
        "deaf": { cluster, victim, _ in cluster.cutTo(victim) },
        "mute": { cluster, victim, _ in cluster.cutFrom(victim) },
        "lossy": { cluster, _, _ in cluster.weather(loss: 0.2) },
        "slow-cable": { cluster, _, _ in cluster.weather(slower: .milliseconds(100)) },
        "cut-replication": { cluster, victim, _ in cluster.part([victim], cluster.everybody, .replication) },
        "link": { cluster, victim, drawn in cluster.part([victim], drawn.prefix(2)) },
        "halves": { cluster, _, drawn in cluster.part(drawn.prefix(2), drawn.dropFirst(2)) },
        "ring": { cluster, _, drawn in
            for place in drawn.indices { cluster.part([drawn[place]], drawn.dropFirst(place + 2).prefix(2)) }
        },
        "kill-matriarchd": { cluster, victim, _ in cluster.killAgent(victim) },
        "kill-matriarch-guard": { cluster, victim, _ in cluster.killGuard(victim) },
        "kill-matriarch-proxy": { _, _, _ in },
        "kill-postgres": { cluster, victim, _ in cluster.killPostmaster(victim) },
        "kill-matriarchd-matriarch-guard": { cluster, victim, _ in
            cluster.killAgent(victim)
            cluster.machine(victim).guardian.die()
        },
        "stop-matriarchd": { cluster, victim, _ in cluster.pauseAgent(victim) },
        "stop-matriarch-guard": { cluster, victim, _ in cluster.machine(victim).guardian.process.pause() },
        "stop-matriarch-proxy": { _, _, _ in },
        "stop-postgres": { cluster, victim, _ in cluster.hangPostmaster(victim) },
        "power": { cluster, victim, _ in cluster.crash(victim) },
        "power-of-all": { cluster, _, _ in cluster.everybody.forEach(cluster.crash) },
        "lose-machine": { cluster, victim, _ in
            cluster.replace(victim)
            cluster.crash(victim)
        },
        "stop-machine": { cluster, victim, _ in cluster.machine(victim).pause(clockToo: false) },
        "stall-network": { cluster, _, _ in cluster.everybody.forEach(cluster.cutFrom) },
        "stall-primary": { cluster, victim, _ in cluster.machine(victim).pause(clockToo: false) },
        "stall-standbys": { cluster, victim, _ in
            for member in cluster.everybody(but: victim) { cluster.machine(member).pause(clockToo: false) }
        },
        "full-disk": { cluster, victim, _ in cluster.fillDisk(victim) },
        "hung-disk": { cluster, victim, _ in cluster.hangStorage(victim) },
        "slow-replay": { cluster, victim, _ in
            for member in cluster.everybody { cluster.machine(member).postgres.bulk = slow }
            cluster.crash(victim)
        },
        "slow-checkpoints": slowSwitchover, "slow-disk": slowSwitchover,
        "read-only-state": { cluster, victim, _ in
            cluster.machine(victim).doesDiskRefuse = true
            cluster.machine(victim).diskStalledUntil = cluster.now + limit
        },
        "switchover": { cluster, victim, _ in cluster.switchover(to: nil, at: victim) },
        "signal": { cluster, victim, _ in cluster.ask(.signalSwitchover, of: victim) },
        "upgrade": { cluster, _, _ in cluster.everybody.forEach(cluster.restartAgent) },
        "restart-agents": { cluster, _, drawn in drawn.forEach(cluster.restartAgent) },
        "restart-postgres": { cluster, victim, _ in cluster.ask(.restartPostgres(victim), of: victim) },
        "archive-outage": { _, _, _ in },
        "archive-outage-and-loss": { cluster, victim, _ in
            cluster.replace(victim)
            cluster.crash(victim)
        },
        "inside-postgres": { _, _, _ in },
        "pause": { cluster, victim, _ in cluster.ask(.pause(milliseconds: nil, until: nil), of: victim) },
        "remove-member": { cluster, victim, _ in
            cluster.ask(.removeMember(victim), of: cluster.primary ?? victim)
        },
    ]
}

extension Cluster {
    fileprivate var everybody: [MemberID] { world.machines.map(\.id) }

    fileprivate func everybody(but member: MemberID?) -> [MemberID] { everybody.filter { $0 != member } }

    fileprivate func restartAgent(_ member: MemberID) {
        killAgent(member)
        startAgent(member)
    }

    fileprivate func part(
        _ some: ArraySlice<MemberID>, _ others: some Collection<MemberID>,
        _ traffic: Network.Traffic = .agents
    ) {
        for one in some {
            for other in others where other != one {
                world.network.cut(machine(one).index, machine(other).index, traffic)
                world.network.cut(machine(other).index, machine(one).index, traffic)
            }
        }
    }
}
