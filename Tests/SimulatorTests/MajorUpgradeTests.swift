import Consensus
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// A major upgrade ends in the old cluster or the new one, whole (protocol: Major upgrade).
@Suite struct MajorUpgradeTests {
    private static let begin = UpgradeRequest.begin(major: 18, programs: nil, dryRun: false)

    private func whole(_ members: Int = 3) -> Cluster {
        let cluster = Cluster(members, lease: .seconds(2)) { $0.synchronousMode = .quorum }
        expectWhole(cluster, within: .seconds(30))
        cluster.run(for: .seconds(2))
        return cluster
    }

    private func ask(_ request: UpgradeRequest, _ cluster: Cluster, until phase: MajorUpgrade.Phase) throws {
        cluster.ask(.upgrade(request: request), of: try #require(cluster.primary))
        let time = cluster.run(within: .seconds(30)) { $0.document?.upgrade?.phase == phase }
        try #require(time != nil, "no phase \(phase): \(cluster.traceTail)")
    }

    private func switched(_ cluster: Cluster) throws {
        try ask(Self.begin, cluster, until: .switched)
        try untilWritten(cluster)
    }

    private func untilWritten(_ cluster: Cluster) throws {
        cluster.run(for: .seconds(3))
        let before = cluster.acknowledgedWrites
        let time = cluster.run(within: .seconds(60)) {
            $0.acknowledgedWrites > before + 5 && $0.primary != nil
        }
        try #require(time != nil, "no writes: \(cluster.traceTail)")
    }

    private func expectEnd(_ cluster: Cluster, on major: Int) {
        expectWhole(cluster, within: .seconds(90))
        cluster.run(for: .seconds(10))
        #expect(cluster.world.machines.allSatisfy { $0.postgres.directory?.major == major })
        #expect(cluster.world.machines.allSatisfy { $0.postgres.upgrade == nil }, "files are left")
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
    }

    @Test(arguments: ["xxy", "xyx", "yxx"]) func theReserveLeavesAStandbyInAnotherZone(_ layout: String)
        throws
    {
        let zones = Dictionary(
            uniqueKeysWithValues: zip(["a", "b", "c"] as [MemberID], layout.map(String.init)))
        let cluster = Cluster(3, lease: .seconds(2)) { ($0.synchronousMode, $0.zones) = (.off, zones) }
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(10))
        try switched(cluster)
        let reserve = try #require(cluster.document?.upgrade?.reserve)
        #expect(Set(zones.filter { $0.key != reserve }.values).count == 2)
    }

    @Test(arguments: [1, 2, 3, 5]) func noMemberIsClonedAndNoWriteIsLost(members: Int) throws {
        let cluster = whole(members)
        let (clones, primary, term) = (cluster.clones, cluster.primary, cluster.highestTerm)
        try switched(cluster)
        let reserve = cluster.document?.upgrade?.reserve
        #expect((reserve != nil) == (members > 2))
        if let reserve {
            #expect(
                !cluster.isPostgresAlive(reserve) && cluster.machine(reserve).postgres.directory?.major == 15)
            #expect(cluster.document?.durability.current.members.count == members - 1)
            try ask(.finish(dryRun: false), cluster, until: .finished)
        }
        expectEnd(cluster, on: 18)
        #expect(
            cluster.document?.upgrade?.phase == .finished && cluster.document?.upgrade?.isTended == true)
        #expect(cluster.clones == clones && cluster.lostWrites == 0)
        #expect(cluster.primary == primary && cluster.highestTerm == term)
    }

    @Test func aMemberThatWasAwayIsClonedWhenItReturns() throws {
        let cluster = whole(5)
        let away = try #require(cluster.world.machines.first { $0.id != cluster.primary }).id
        cluster.crash(away)
        cluster.run(for: .seconds(15))
        try switched(cluster)
        try ask(.finish(dryRun: false), cluster, until: .finished)
        let clones = cluster.clones
        cluster.boot(away)
        expectEnd(cluster, on: 18)
        #expect(cluster.clones == clones + 1)
    }

    /// Its own reports still arrive, so it does not count as silent.
    @Test func aStandbyThatDoesNotHearTheLeaderHoldsNoClientForLong() throws {
        let cluster = whole(5)
        let deaf = try #require(cluster.world.machines.first { $0.id != cluster.primary })
        try ask(Self.begin, cluster, until: .converting)
        for other in cluster.world.machines where other.id != deaf.id {
            cluster.world.network.cut(other.index, deaf.index)
        }
        let end = cluster.run(within: .seconds(30)) { $0.document?.upgrade?.phase == .abandoned }
        try #require(end != nil, "\(cluster.document?.upgrade?.summary ?? "")")
        #expect(cluster.document?.upgrade?.failure == "\(deaf.id) does not receive the leader's messages")
        try untilWritten(cluster)
        cluster.heal()
        expectEnd(cluster, on: 15)
        #expect(cluster.lostWrites == 0)
    }

    @Test func clientsGoOnWritingUntilThePrimarysStateFileHasTheUpgrade() throws {
        let cluster = whole()
        let primary = cluster.machine(try #require(cluster.primary))
        primary.diskStalledUntil = cluster.world.now + .seconds(20)
        try ask(Self.begin, cluster, until: .preparing)
        try untilWritten(cluster)
        #expect(cluster.document?.upgrade?.phase == .preparing)
        let end = cluster.run(within: .seconds(40)) { $0.document?.upgrade?.phase == .switched }
        try #require(end != nil, "\(cluster.traceTail)")
        try untilWritten(cluster)
        try ask(.finish(dryRun: false), cluster, until: .finished)
        expectEnd(cluster, on: 18)
    }

    @Test func aStandbyWhoseStateFileMissedTheUpgradeKeepsItsRelinkedData() throws {
        let cluster = whole(5)
        let standby = try #require(cluster.world.machines.first { $0.id != cluster.primary })
        let clones = cluster.clones
        standby.diskStalledUntil = cluster.world.now + .seconds(60)
        try ask(Self.begin, cluster, until: .switched)
        try #require(standby.agent.durable.hard.committed?.document.upgrade == nil)
        let behind = standby.diskCopy
        cluster.crash(standby.id)
        cluster.putBack(standby.id, to: behind, .state)
        cluster.isolate(standby.id)
        standby.repair()
        cluster.run(for: .seconds(10))
        #expect(standby.postgres.upgrade?.stage.step == .relinked)
        cluster.heal()
        try untilWritten(cluster)
        try ask(.finish(dryRun: false), cluster, until: .finished)
        expectEnd(cluster, on: 18)
        #expect(cluster.clones == clones)
    }

    @Test func aPrimaryWhoseStateFileMissedTheSwitchKeepsTheNewData() throws {
        let cluster = whole()
        let (clones, primary) = (cluster.clones, cluster.machine(try #require(cluster.primary)))
        var stored: MajorUpgrade.Phase? { primary.agent.durable.hard.committed?.document.upgrade?.phase }
        try ask(Self.begin, cluster, until: .preparing)
        _ = cluster.run(within: .seconds(5)) { _ in stored == .preparing }
        primary.diskStalledUntil = cluster.world.now + .seconds(60)
        let end = cluster.run(within: .seconds(30)) { $0.document?.upgrade?.phase == .switched }
        try #require(end != nil && stored == .preparing, "\(cluster.traceTail)")
        // A crash lets any number of the stalled writes through; this one lets none.
        let behind = primary.diskCopy
        cluster.crash(primary.id)
        cluster.putBack(primary.id, to: behind, .state)
        cluster.isolate(primary.id)
        primary.repair()
        cluster.run(for: .seconds(10))
        #expect(primary.postgres.upgrade?.stage.step == .converted && !primary.postgres.isAlive)
        cluster.heal()
        try untilWritten(cluster)
        try ask(.finish(dryRun: false), cluster, until: .finished)
        expectEnd(cluster, on: 18)
        #expect(cluster.lostWrites == 0 && cluster.clones == clones)
    }

    @Test func theNewVersionFailsOverWithoutTheReserveAndRollsBackToIt() throws {
        let cluster = whole()
        let system = cluster.document?.systemIdentifier
        try switched(cluster)
        let (first, reserve) = (try #require(cluster.primary), cluster.document?.upgrade?.reserve)
        cluster.crash(first)
        try untilWritten(cluster)
        #expect(cluster.primary != reserve && cluster.lostWrites == 0)
        try ask(.rollBack(dryRun: false), cluster, until: .rolledBack)
        try untilWritten(cluster)
        #expect(cluster.primary == reserve && cluster.document?.systemIdentifier == system)
        cluster.boot(first)
        expectEnd(cluster, on: 15)
        try switched(cluster)
        try ask(.finish(dryRun: false), cluster, until: .finished)
        expectEnd(cluster, on: 18)
    }

    @Test func aQuorumForcedWithoutKnowingOfTheUpgradeLeavesTheUpgradedDataAlone() throws {
        let cluster = whole()
        let primary = try #require(cluster.primary)
        let absent = try #require(cluster.world.machines.last { $0.id != primary }).id
        cluster.isolate(absent)
        cluster.run(for: .seconds(30))
        try ask(Self.begin, cluster, until: .finished)
        let upgraded = cluster.world.machines.filter { $0.id != absent }
        cluster.forceQuorum(at: absent)
        cluster.run(for: .seconds(10))
        cluster.heal()
        cluster.run(for: .seconds(30))
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.primary == absent)
        #expect(upgraded.allSatisfy { $0.postgres.directory?.major == 18 && !$0.postgres.isWritable })
    }

    enum Loss: CaseIterable {
        case primary, agent, guardian, postmaster, links, standby, agentOfStandby, reserve, everything
    }

    /// Brings the loss about, and repairs it after a short or a long time.
    private func suffer(_ loss: Loss, for time: Duration, _ cluster: Cluster) throws {
        let upgrade = try #require(cluster.document?.upgrade)
        let (primary, reserve) = (upgrade.member, try #require(upgrade.reserve))
        let standby = try #require(upgrade.awaited.first { $0 != reserve })
        switch loss {
        case .primary: cluster.crash(primary)
        case .agent: cluster.killAgent(primary)
        case .guardian: cluster.killGuard(primary)
        case .postmaster: cluster.killPostmaster(primary)
        case .links: cluster.isolate(primary)
        case .standby: cluster.crash(standby)
        case .agentOfStandby: cluster.killAgent(standby)
        case .reserve: cluster.crash(reserve)
        case .everything: [primary, standby, reserve].forEach(cluster.crash)
        }
        cluster.run(for: time)
        cluster.heal()
        for machine in cluster.world.machines {
            if !machine.hardware.isAlive { machine.boot() }
            if !machine.agent.process.isAlive { machine.agent.start() }
        }
        cluster.run(for: .seconds(15))
        try untilWritten(cluster)
    }

    @Test(.tags(.sweep), arguments: Loss.allCases)
    func aLossWhileRelinkingEndsInOneWholeCluster(_ loss: Loss) throws {
        try aLossInAnyPhaseEndsInOneWholeCluster(loss, .relinking)
    }

    @Test(
        .tags(.longSweep), arguments: Loss.allCases,
        [MajorUpgrade.Phase.preparing, .stopping, .converting, .switched])
    func aLossInAnyPhaseEndsInOneWholeCluster(_ loss: Loss, _ phase: MajorUpgrade.Phase) throws {
        for (delay, time) in [(0, 300), (40, 15_000)] {
            let cluster = whole()
            try ask(Self.begin, cluster, until: phase)
            cluster.run(for: .milliseconds(delay))
            try suffer(loss, for: .milliseconds(time), cluster)
            let isSwitched = cluster.document?.upgrade?.phase == .switched
            #expect(isSwitched || cluster.document?.upgrade?.phase == .abandoned && phase != .switched)
            if isSwitched { try ask(.finish(dryRun: false), cluster, until: .finished) }
            expectEnd(cluster, on: isSwitched ? 18 : 15)
            #expect(cluster.lostWrites == 0)
        }
    }

    @Test(arguments: [MajorUpgrade.Phase.preparing, .converting, .relinking])
    func aCancelledUpgradeEndsInTheOldCluster(_ phase: MajorUpgrade.Phase) throws {
        let cluster = whole()
        let (clones, primary) = (cluster.clones, try #require(cluster.primary))
        try ask(Self.begin, cluster, until: phase)
        cluster.run(for: .milliseconds(20))
        cluster.ask(.upgrade(request: .cancel), of: primary)
        try untilWritten(cluster)
        #expect(cluster.document?.upgrade?.failure == "an operator cancelled it")
        expectEnd(cluster, on: 15)
        #expect(cluster.lostWrites == 0 && cluster.clones == clones)
    }

    @Test(.tags(.sweep), arguments: Loss.allCases, [MajorUpgrade.Phase.finished, .rollingBack, .rolledBack])
    func soDoesALossWhileItIsFinishedOrRolledBack(_ loss: Loss, _ phase: MajorUpgrade.Phase) throws {
        let cluster = whole()
        try switched(cluster)
        try ask(phase == .finished ? .finish(dryRun: false) : .rollBack(dryRun: false), cluster, until: phase)
        try suffer(loss, for: .seconds(15), cluster)
        if cluster.document?.upgrade?.phase == .switched {
            try ask(.rollBack(dryRun: false), cluster, until: .rolledBack)
        }
        expectEnd(cluster, on: phase == .finished ? 18 : 15)
    }
}
