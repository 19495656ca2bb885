import Consensus
import Supervision
import Testing

@testable import Simulator

/// A major upgrade ends in the old cluster or the new one, whole (protocol: Major upgrade).
@Suite struct MajorUpgradeTests {
    private static let begin = UpgradeRequest.begin(major: 18, programs: nil, dryRun: false)

    private func whole(_ members: Int = 3) -> Herd {
        let herd = Herd(members, lease: .seconds(2)) { $0.synchronousMode = .quorum }
        expectWhole(herd, within: .seconds(30))
        herd.run(for: .seconds(2))
        return herd
    }

    private func ask(_ request: UpgradeRequest, _ herd: Herd, until phase: MajorUpgrade.Phase) throws {
        herd.ask(.upgrade(request: request), of: try #require(herd.primary))
        let time = herd.run(within: .seconds(30)) { $0.document?.upgrade?.phase == phase }
        try #require(time != nil, "no phase \(phase): \(herd.traceTail)")
    }

    private func switched(_ herd: Herd) throws {
        try ask(Self.begin, herd, until: .switched)
        try untilWritten(herd)
    }

    private func untilWritten(_ herd: Herd) throws {
        herd.run(for: .seconds(3))
        let before = herd.acknowledgedWrites
        let time = herd.run(within: .seconds(60)) { $0.acknowledgedWrites > before + 5 && $0.primary != nil }
        try #require(time != nil, "no writes: \(herd.traceTail)")
    }

    private func expectEnd(_ herd: Herd, on major: Int) {
        expectWhole(herd, within: .seconds(90))
        herd.run(for: .seconds(10))
        #expect(herd.world.machines.allSatisfy { $0.postgres.directory?.major == major })
        #expect(herd.world.machines.allSatisfy { $0.postgres.upgrade == nil }, "files are left")
        #expect(herd.violation == nil, "\(herd.traceTail)")
    }

    @Test(arguments: [1, 2, 3, 5]) func noMemberIsClonedAndNoWriteIsLost(members: Int) throws {
        let herd = whole(members)
        let (clones, primary, term) = (herd.clones, herd.primary, herd.highestTerm)
        try switched(herd)
        let reserve = herd.document?.upgrade?.reserve
        #expect((reserve != nil) == (members > 2))
        if let reserve {
            #expect(!herd.isPostgresAlive(reserve) && herd.machine(reserve).postgres.directory?.major == 15)
            #expect(herd.document?.durability.current.members.count == members - 1)
            try ask(.finish(dryRun: false), herd, until: .finished)
        }
        expectEnd(herd, on: 18)
        #expect(herd.document?.upgrade?.phase == .finished && herd.document?.upgrade?.isTended == true)
        #expect(herd.clones == clones && herd.lostWrites == 0)
        #expect(herd.primary == primary && herd.highestTerm == term)
    }

    @Test func aMemberThatWasAwayIsClonedWhenItReturns() throws {
        let herd = whole(5)
        let away = try #require(herd.world.machines.first { $0.id != herd.primary }).id
        herd.crash(away)
        herd.run(for: .seconds(15))
        try switched(herd)
        try ask(.finish(dryRun: false), herd, until: .finished)
        let clones = herd.clones
        herd.boot(away)
        expectEnd(herd, on: 18)
        #expect(herd.clones == clones + 1)
    }

    @Test func theNewVersionFailsOverWithoutTheReserveAndRollsBackToIt() throws {
        let herd = whole()
        let system = herd.document?.systemIdentifier
        try switched(herd)
        let (first, reserve) = (try #require(herd.primary), herd.document?.upgrade?.reserve)
        herd.crash(first)
        try untilWritten(herd)
        #expect(herd.primary != reserve && herd.lostWrites == 0)
        try ask(.rollBack(dryRun: false), herd, until: .rolledBack)
        try untilWritten(herd)
        #expect(herd.primary == reserve && herd.document?.systemIdentifier == system)
        herd.boot(first)
        expectEnd(herd, on: 15)
        try switched(herd)
        try ask(.finish(dryRun: false), herd, until: .finished)
        expectEnd(herd, on: 18)
    }

    enum Loss: CaseIterable {
        case primary, agent, guardian, postmaster, links, standby, agentOfStandby, reserve, everything
    }

    /// Brings the loss about, and mends it after a short or a long time.
    private func suffer(_ loss: Loss, for time: Duration, _ herd: Herd) throws {
        let upgrade = try #require(herd.document?.upgrade)
        let (primary, reserve) = (upgrade.member, try #require(upgrade.reserve))
        let standby = try #require(upgrade.awaited.first { $0 != reserve })
        switch loss {
        case .primary: herd.crash(primary)
        case .agent: herd.killAgent(primary)
        case .guardian: herd.killGuard(primary)
        case .postmaster: herd.killPostmaster(primary)
        case .links: herd.isolate(primary)
        case .standby: herd.crash(standby)
        case .agentOfStandby: herd.killAgent(standby)
        case .reserve: herd.crash(reserve)
        case .everything: [primary, standby, reserve].forEach(herd.crash)
        }
        herd.run(for: time)
        herd.heal()
        for machine in herd.world.machines {
            if !machine.hardware.isAlive { machine.boot() }
            if !machine.agent.process.isAlive { machine.agent.start() }
        }
        herd.run(for: .seconds(15))
        try untilWritten(herd)
    }

    @Test(
        arguments: Loss.allCases,
        [MajorUpgrade.Phase.preparing, .stopping, .converting, .relinking, .switched])
    func aLossInAnyPhaseEndsInOneWholeCluster(_ loss: Loss, _ phase: MajorUpgrade.Phase) throws {
        for (delay, time) in [(0, 300), (40, 15_000)] {
            let herd = whole()
            try ask(Self.begin, herd, until: phase)
            herd.run(for: .milliseconds(delay))
            try suffer(loss, for: .milliseconds(time), herd)
            let isSwitched = herd.document?.upgrade?.phase == .switched
            #expect(isSwitched || herd.document?.upgrade?.phase == .abandoned && phase != .switched)
            if isSwitched { try ask(.finish(dryRun: false), herd, until: .finished) }
            expectEnd(herd, on: isSwitched ? 18 : 15)
            #expect(herd.lostWrites == 0)
        }
    }

    @Test(arguments: [MajorUpgrade.Phase.preparing, .converting, .relinking])
    func aCancelledUpgradeEndsInTheOldCluster(_ phase: MajorUpgrade.Phase) throws {
        let herd = whole()
        let (clones, primary) = (herd.clones, try #require(herd.primary))
        try ask(Self.begin, herd, until: phase)
        herd.run(for: .milliseconds(20))
        herd.ask(.upgrade(request: .cancel), of: primary)
        try untilWritten(herd)
        #expect(herd.document?.upgrade?.failure == "an operator cancelled it")
        expectEnd(herd, on: 15)
        #expect(herd.lostWrites == 0 && herd.clones == clones)
    }

    @Test(arguments: Loss.allCases, [MajorUpgrade.Phase.finished, .rollingBack, .rolledBack])
    func soDoesALossWhileItIsFinishedOrRolledBack(_ loss: Loss, _ phase: MajorUpgrade.Phase) throws {
        let herd = whole()
        try switched(herd)
        try ask(phase == .finished ? .finish(dryRun: false) : .rollBack(dryRun: false), herd, until: phase)
        try suffer(loss, for: .seconds(15), herd)
        if herd.document?.upgrade?.phase == .switched {
            try ask(.rollBack(dryRun: false), herd, until: .rolledBack)
        }
        expectEnd(herd, on: phase == .finished ? 18 : 15)
    }
}
