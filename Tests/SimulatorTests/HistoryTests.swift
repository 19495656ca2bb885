import Consensus
import FoundationEssentials
import Nemesis
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// What the nemesis did to a real herd, done again in the simulator (docs/internals/nemesis.md: A finding).
@Suite struct HistoryTests {
    private static let files = SourceTree.files(below: "Tests/SimulatorTests/Histories")

    @Test(arguments: files, 1...3 as ClosedRange<UInt64>)
    func aHerdComesThrough(_ file: String, seed: UInt64) throws {
        let marks = try SourceTree.read(SourceTree.root + "/" + file).split(separator: "\n").map { line in
            try JSONDecoder().decode(Mark.self, from: Data(line.utf8))
        }
        let first = try #require(marks.first { $0.mark == Mark.whole }, "it must begin with a whole herd")
        var replay = Replay(nodes: first.nodes.count, seed: seed)
        for (mark, next) in zip(marks, marks.dropFirst()) {
            try replay.take(mark)
            if next.mark != Mark.whole { replay.herd.run(for: .microseconds(next.at - mark.at)) }
        }
        if let last = marks.last { try replay.take(last) }
        replay.mend()
        expectWhole(replay.herd, within: Replay.limit)
        #expect(replay.herd.lostWrites == 0)
    }

    @Test func eachStrikeCanBeReplayed() {
        #expect(Set(Replay.strikes.keys) == Set(Nemesis.strikeNames))
        #expect(!Self.files.isEmpty)
    }
}

private struct Replay {
    static let limit = Duration.seconds(120)

    let herd: Herd
    /// Who plays which real node: its primary is the primary here too whenever all are whole.
    private var cast: [String: MemberID] = [:]

    init(nodes: Int, seed: UInt64) {
        herd = Herd(nodes, lease: .seconds(2), seed: seed) { $0.synchronousMode = .quorum }
    }

    mutating func take(_ mark: Mark) throws {
        if mark.mark == Mark.mend { return mend() }
        if mark.mark == Mark.whole {
            expectWhole(herd, within: Self.limit)
            let members = herd.everybody.filter { $0 == herd.primary } + herd.everybody(but: herd.primary)
            cast = Dictionary(uniqueKeysWithValues: zip(mark.nodes, members))
            return
        }
        let strike = try #require(Self.strikes[mark.mark], "there is no strike \(mark.mark)")
        // Where nobody was drawn it is the primary's turn, or everybody's.
        let drawn = try mark.nodes.map { try #require(cast[$0]) }
        strike(herd, drawn.first ?? herd.primary ?? "a", drawn)
    }

    func mend() {
        herd.heal()
        herd.weather()
        for machine in herd.world.machines {
            if herd.document?.wasRemoved(machine.agent.sender) == true { machine.loseState() }
            machine.mend()
        }
        for _ in 0..<60 where herd.document?.pause != nil {
            for member in herd.everybody { herd.ask(.resume, of: member) }
            herd.run(for: .seconds(2))
        }
    }

    typealias Strike = @Sendable (Herd, _ victim: MemberID, _ drawn: [MemberID]) -> Void

    /// Loss and delay strike all cables here, a proxy is no process of its own, and Postgres has no catalogs.
    static let strikes: [String: Strike] = [
        "isolate": { herd, victim, _ in herd.isolate(victim) },
        "deaf": { herd, victim, _ in herd.cutTo(victim) },
        "mute": { herd, victim, _ in herd.cutFrom(victim) },
        "lossy": { herd, _, _ in herd.weather(loss: 0.2) },
        "slow-cable": { herd, _, _ in herd.weather(slower: .milliseconds(100)) },
        "cut-replication": { herd, victim, _ in herd.part([victim], herd.everybody, .replication) },
        "link": { herd, victim, drawn in herd.part([victim], drawn.prefix(2)) },
        "halves": { herd, _, drawn in herd.part(drawn.prefix(2), drawn.dropFirst(2)) },
        "ring": { herd, _, drawn in
            for place in drawn.indices { herd.part([drawn[place]], drawn.dropFirst(place + 2).prefix(2)) }
        },
        "kill-matriarchd": { herd, victim, _ in herd.killAgent(victim) },
        "kill-matriarch-guard": { herd, victim, _ in herd.killGuard(victim) },
        "kill-matriarch-proxy": { _, _, _ in },
        "kill-postgres": { herd, victim, _ in herd.killPostmaster(victim) },
        "kill-matriarchd-matriarch-guard": { herd, victim, _ in
            herd.killAgent(victim)
            herd.machine(victim).guardian.die()
        },
        "stop-matriarchd": { herd, victim, _ in herd.pauseAgent(victim) },
        "stop-matriarch-guard": { herd, victim, _ in herd.machine(victim).guardian.process.pause() },
        "stop-matriarch-proxy": { _, _, _ in },
        "stop-postgres": { herd, victim, _ in herd.hangPostmaster(victim) },
        "power": { herd, victim, _ in herd.crash(victim) },
        "power-of-all": { herd, _, _ in herd.everybody.forEach(herd.crash) },
        "lose-machine": { herd, victim, _ in
            herd.replace(victim)
            herd.crash(victim)
        },
        "stop-machine": { herd, victim, _ in herd.machine(victim).pause(clockToo: false) },
        "full-disk": { herd, victim, _ in herd.fillDisk(victim) },
        "hung-disk": { herd, victim, _ in herd.hangStorage(victim) },
        "read-only-state": { herd, victim, _ in
            herd.machine(victim).doesDiskRefuse = true
            herd.machine(victim).diskStalledUntil = herd.now + limit
        },
        "switchover": { herd, victim, _ in herd.switchover(to: nil, at: victim) },
        "signal": { herd, victim, _ in herd.ask(.signalSwitchover, of: victim) },
        "upgrade": { herd, _, _ in herd.everybody.forEach(herd.restartAgent) },
        "restart-agents": { herd, _, drawn in drawn.forEach(herd.restartAgent) },
        "restart-postgres": { herd, victim, _ in herd.ask(.restartPostgres(victim), of: victim) },
        "archive-outage": { _, _, _ in },
        "archive-outage-and-loss": { herd, victim, _ in
            herd.replace(victim)
            herd.crash(victim)
        },
        "inside-postgres": { _, _, _ in },
        "pause": { herd, victim, _ in herd.ask(.pause(milliseconds: nil, until: nil), of: victim) },
        "remove-member": { herd, victim, _ in herd.ask(.removeMember(victim), of: herd.primary ?? victim) },
    ]
}

extension Herd {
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
