import Consensus
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// See docs/internals/suspension.md.
@Suite(.tags(.sweep)) struct SuspensionTests {
    enum Stall: CaseIterable { case network, standbys, primary }

    private struct Scene {
        let cluster: Cluster
        let primary: Machine
        let standbys: [Machine]
        private let postmaster: Int
        private let durability: SyncQuorum?

        init(
            _ members: Int = 3, lease: Int = 5, seed: UInt64 = 1, _ change: (inout Options) -> Void = { _ in }
        )
            throws
        {
            cluster = Cluster(members, lease: .seconds(lease), seed: seed) { options in
                (options.synchronousMode, options.suspendsPrimary) = (.quorum, true)
                change(&options)
            }
            expectWhole(cluster, within: .seconds(90))
            cluster.run(for: .milliseconds(8000 + 97 * seed))
            primary = cluster.machine(try #require(cluster.primary))
            standbys = cluster.world.machines.filter { [primary] in $0 !== primary }
            (postmaster, durability) = (primary.postgres.postmaster.life, cluster.document?.durability)
        }

        var story: Comment { "\(cluster.violation?.description ?? "")\n\(cluster.traceTail)" }
        var hasSamePostmaster: Bool {
            primary.postgres.server != nil && primary.postgres.postmaster.life == postmaster
        }

        func cutEverything() { for machine in cluster.world.machines { cluster.cutFrom(machine.id) } }

        func until(_ holds: @autoclosure () -> Bool, sourceLocation: SourceLocation = #_sourceLocation) throws
        {
            let took = cluster.run(within: .seconds(40)) { _ in holds() }
            try #require(took != nil, story, sourceLocation: sourceLocation)
        }

        func suspend() throws {
            cutEverything()
            try until(primary.guardian.isSuspended)
        }

        /// No proxy drops its sessions, no standby is dropped, and the postmaster lives.
        func runUndisturbed(for time: Duration, sourceLocation: SourceLocation = #_sourceLocation) {
            let disturbed = cluster.run(within: time) { cluster in
                !hasSamePostmaster || cluster.document?.durability != durability
                    || cluster.world.machines.contains { $0.route.epoch == nil }
            }
            #expect(disturbed == nil && cluster.violation == nil, story, sourceLocation: sourceLocation)
        }

        func bear(_ stall: Stall, for length: Duration) {
            let paused = stall == .standbys ? standbys : stall == .primary ? [primary] : []
            if stall == .network { cutEverything() }
            for machine in paused { machine.pause(clockToo: false) }
            runUndisturbed(for: length)
            for machine in paused { machine.resume(clockToo: false) }
            expectEnd(goesOn: true)
        }

        func expectEnd(goesOn: Bool?, sourceLocation: SourceLocation = #_sourceLocation) {
            cluster.heal()
            if goesOn == true { runUndisturbed(for: .seconds(15), sourceLocation: sourceLocation) }
            for machine in cluster.world.machines { machine.repair() }
            cluster.run(for: .seconds(5))
            expectWhole(cluster, within: .seconds(90), sourceLocation: sourceLocation)
            #expect(cluster.lostWrites == 0, story, sourceLocation: sourceLocation)
            guard goesOn == false else { return }
            #expect(
                !hasSamePostmaster && cluster.world.tally.wakings == 0, story, sourceLocation: sourceLocation)
        }
    }

    @Test(arguments: Stall.allCases, 1...5 as ClosedRange<UInt64>)
    func aStallOfFourSecondsIsBorne(_ stall: Stall, seed: UInt64) throws {
        try Scene(seed: seed).bear(stall, for: .seconds(4))
    }

    @Test(arguments: [Stall.network, .standbys], [4500, 4700, 4900, 5100, 5500, 8000, 15_000, 22_000])
    func anOutageInWhichNobodyCanBeElectedIsBorne(_ stall: Stall, milliseconds: Int) throws {
        try Scene().bear(stall, for: .milliseconds(milliseconds))
        try Scene(5, lease: 3, seed: 2).bear(stall, for: .milliseconds(min(milliseconds, 20_000)))
        try Scene(lease: 20, seed: 3) { $0.witness = true }.bear(stall, for: .milliseconds(milliseconds))
    }

    @Test(arguments: Stall.allCases) func withoutSuspendingTheWholeLeaseIsUsed(_ stall: Stall) throws {
        try Scene { $0.suspendsPrimary = false }.bear(stall, for: .milliseconds(3200))
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>, [false, true])
    func standbysThatMeetAgainLetThePrimaryGoFirst(seed: UInt64, haveNewAgents: Bool) throws {
        let scene = try Scene(seed: seed)
        try scene.suspend()
        scene.cluster.run(for: .seconds(5))
        scene.cluster.heal()
        scene.cluster.isolate(scene.primary.id)
        for standby in scene.standbys where haveNewAgents {
            standby.agent.die()
            standby.agent.start()
        }
        scene.runUndisturbed(for: .milliseconds(900))
        scene.expectEnd(goesOn: true)
    }

    @Test(arguments: [1, 2, 5], 1...3 as ClosedRange<UInt64>)
    func aLostMachineIsReplacedAsSoonAsEver(lease: Int, seed: UInt64) throws {
        let scene = try Scene(lease: lease, seed: seed)
        scene.primary.crash()
        let timings = Timings(lease: .seconds(lease))
        let took = scene.cluster.run(within: timings.promise + timings.rankStep * 2 + .milliseconds(50)) {
            cluster in scene.standbys.contains { cluster.leads($0.id) }
        }
        #expect(took != nil, scene.story)
    }

    @Test(arguments: [false, true]) func aReplacedPrimaryAcknowledgesNothing(isContinued: Bool) throws {
        let scene = try Scene { $0.weather.cutsReplication = false }
        scene.cluster.isolate(scene.primary.id)
        try scene.until(scene.standbys.contains { $0.postgres.canAcknowledge })
        #expect(scene.primary.postgres.isHalted)
        if isContinued { scene.primary.guardian.strayContinue() }
        scene.cluster.run(for: .seconds(1))
        #expect(scene.hasSamePostmaster != isContinued)
        scene.expectEnd(goesOn: false)
    }

    @Test(arguments: [false, true]) func aLeaderFreezesTheStandbysAndDies(hasReserved: Bool) throws {
        let scene = try Scene()
        scene.cluster.isolate(scene.primary.id)
        let term = scene.cluster.highestTerm
        try scene.until(scene.standbys.allSatisfy { $0.agent.durable.data.frozenTerm > term })
        if hasReserved { try scene.until(scene.cluster.document?.primary?.member != scene.primary.id) }
        try #require(scene.standbys.first { scene.cluster.leads($0.id) }).crash()
        scene.cluster.run(for: .seconds(6))
        scene.cluster.heal()
        try scene.until(scene.cluster.primary != nil)
        #expect(scene.hasSamePostmaster != hasReserved, scene.story)
        scene.expectEnd(goesOn: hasReserved ? false : nil)
    }

    @Test func anArmThatComesLateWakesNothing() throws {
        let scene = try Scene()
        try scene.suspend()
        scene.primary.guardian.process.pause()
        scene.cluster.heal()
        try scene.until(scene.cluster.rule(scene.primary.id) == "wake")
        scene.primary.agent.die()
        try scene.until(scene.cluster.primary != nil)
        scene.primary.endPauses()
        scene.cluster.run(for: .seconds(1))
        scene.expectEnd(goesOn: false)
    }

    enum Phase: CaseIterable { case suspended, elected, confirmed, woken }
    enum Loss: CaseIterable { case agent, guardian, postmaster, machine, majority }

    @Test(arguments: Phase.allCases, Loss.allCases) func eachPhaseBearsALoss(_ phase: Phase, _ loss: Loss)
        throws
    {
        let scene = try Scene()
        let (cluster, primary, term) = (scene.cluster, scene.primary, scene.cluster.highestTerm)
        try scene.suspend()
        cluster.run(for: .seconds(3))
        cluster.heal()
        switch phase {
        case .suspended: break
        case .elected: try scene.until(cluster.leads(primary.id))
        case .confirmed:
            try scene.until(
                scene.standbys[0].agent.durable.hard.accepted?.document.primary?.epoch ?? 0 > term)
        case .woken: try scene.until(!primary.guardian.isSuspended)
        }
        switch loss {
        case .agent:
            primary.agent.die()
            primary.agent.start()
        case .guardian: cluster.killGuard(primary.id)
        case .postmaster: primary.postgres.kill()
        case .machine: primary.crash()
        case .majority:
            scene.cutEverything()
            scene.runUndisturbed(for: .seconds(8))
        }
        scene.expectEnd(goesOn: loss == .agent || loss == .majority ? true : nil)
    }

    enum End: CaseIterable { case time, stop, forcedQuorum }

    @Test(arguments: End.allCases) func aSuspendedPrimaryIsKilledWithoutRunning(by end: End) throws {
        let scene = try Scene(lease: 2)
        try scene.suspend()
        scene.cluster.run(for: .seconds(10))
        if end == .stop { scene.cluster.ask(.stop, of: scene.primary.id) }
        if end == .forcedQuorum { scene.cluster.forceQuorum(at: scene.primary.id) }
        scene.cluster.run(for: .seconds(end == .time ? 11 : 3))
        #expect(!scene.hasSamePostmaster && scene.cluster.world.tally.wakings == 0, scene.story)
        #expect(scene.cluster.violation == nil)
    }

    enum Obstacle: CaseIterable { case setting, modeOff, modeJustChanged, restart, switchover }

    @Test(arguments: Obstacle.allCases) func otherPrimariesAreNotSuspended(_ obstacle: Obstacle) throws {
        let scene = try Scene { options in
            options.suspendsPrimary = obstacle != .setting
            if obstacle == .modeOff { options.synchronousMode = .off }
        }
        let (cluster, primary) = (scene.cluster, scene.primary)
        var bulk = Bulk()
        switch obstacle {
        case .setting, .modeOff: break
        case .modeJustChanged:
            var change = SettingsChange()
            change.mode = .off
            cluster.ask(.configure(change), of: primary.id)
        case .restart:
            bulk.redoTime = .seconds(30)
            primary.postgres.bulk = bulk
            cluster.ask(.pause(milliseconds: nil, until: nil), of: primary.id)
            cluster.run(for: .seconds(1))
            primary.postgres.kill()
            cluster.run(for: .seconds(6))
        case .switchover:
            bulk.checkpointTime = .seconds(30)
            primary.postgres.bulk = bulk
            cluster.switchover(to: nil, at: primary.id)
            cluster.run(for: .seconds(1))
        }
        scene.cutEverything()
        cluster.run(for: .seconds(6))
        #expect(cluster.world.tally.suspensions == 0 && !scene.hasSamePostmaster, scene.story)
        #expect(cluster.violation == nil)
    }

    @Test func doctorNamesALeaseThatFitsOnceRenewalsAreSlowRepeatedly() throws {
        let scene = try Scene()
        #expect(scene.primary.agent.node?.leaseFinding?.severity == .ok)
        scene.bear(.network, for: .seconds(3))
        let node = try #require(scene.primary.agent.node)
        #expect(node.leaseFinding?.severity == .warning)
        #expect(node.leaseFinding?.remedy?.contains("lease_duration") == false)
        let gaps = node.renewalGaps
        let above = zip(gaps.bounds, gaps.counts).filter { [1, 3, 4].contains($0.0) }.map {
            gaps.count - $0.1
        }
        #expect(above == [1, 1, 0])
        for _ in 2...3 { scene.bear(.network, for: .seconds(3)) }
        let remedy = scene.primary.agent.node?.leaseFinding?.remedy
        #expect(remedy?.hasSuffix("config set lease_duration=8s") == true)
        var change = SettingsChange()
        change.leaseMilliseconds = 8000
        scene.cluster.ask(.configure(change), of: scene.primary.id)
        try scene.until(scene.primary.agent.node?.leaseFinding?.severity == .ok)
    }
}
