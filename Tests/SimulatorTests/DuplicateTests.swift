import Consensus
import Testing

@testable import Simulator
@testable import Supervision

/// Snapshots of running machines that boot at other addresses (protocol: Duplicate machines).
@Suite struct DuplicateTests {
    private func expectUndisturbed(_ cluster: Cluster, beside clones: World) {
        let (primary, term) = (cluster.primary, cluster.highestTerm)
        for clone in clones.machines { clone.boot() }
        let disturbed = cluster.run(within: .seconds(60)) { $0.primary != primary || $0.highestTerm != term }
        #expect(disturbed == nil && cluster.violation == nil && cluster.isWhole, "\(cluster.traceTail)")
        for clone in clones.machines {
            #expect(clone.agent.node?.decision.rule == "duplicate-machine" && !clone.postgres.isAlive)
            #expect(cluster.world.hasProblem(.duplicateMachine, naming: clone.address))
        }
    }

    @Test(arguments: [1, 2, 3, 5], [false, true]) func clonesOfAllMembersAreRefused(
        _ members: Int, _ keepsAddress: Bool
    ) {
        let cluster = wholeCluster(members)
        let clones = cluster.world.clone(cluster.world.machines, keepsAddress: keepsAddress)
        expectUndisturbed(cluster, beside: clones)
        for clone in clones.machines { clone.crash() }
        cluster.run(for: .seconds(30))
        #expect(!cluster.world.hasProblem(.duplicateMachine, naming: ""))
    }

    @Test func aCloneThatCannotReachItsOriginalIsToldByAnotherMember() throws {
        let cluster = wholeCluster(2)
        let original = cluster.machine(try #require(cluster.primary))
        let clones = cluster.world.clone([original])
        cluster.world.network.separate(clones.machines, from: [original])
        expectUndisturbed(cluster, beside: clones)
    }

    @Test func aSoleVotersCloneThatHasLedAloneIsRefusedWhenItMeetsAMember() throws {
        let cluster = wholeCluster(2)
        let clones = cluster.world.clone([cluster.machine(try #require(cluster.primary))])
        cluster.world.network.separate(clones.machines, from: cluster.world.machines)
        clones.machines[0].boot()
        try #require(cluster.run(within: .seconds(120)) { _ in clones.openPrimary != nil } != nil)
        cluster.run(for: .seconds(20))
        cluster.heal()
        expectUndisturbed(cluster, beside: clones)
    }

    @Test(arguments: [false, true]) func aRefusedCloneDoesNotTakeOverWhileItsOriginalIsDown(
        _ keepsAddress: Bool
    ) throws {
        let cluster = wholeCluster(2)
        let primary = try #require(cluster.primary)
        let clones = cluster.world.clone([cluster.machine(primary)], keepsAddress: keepsAddress)
        expectUndisturbed(cluster, beside: clones)
        for machine in cluster.world.machines + clones.machines {
            machine.crash()
            if machine !== cluster.machine(primary) { machine.boot() }
        }
        #expect(cluster.run(within: .seconds(60)) { _ in clones.machines[0].postgres.isAlive } == nil)
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }

    @Test func aCloneThatBootsDuringItsOriginalsRestartDoesNotFenceIt() throws {
        let cluster = wholeCluster(3)
        let standby = try #require(cluster.world.machines.first { $0.id != cluster.primary })
        let clones = cluster.world.clone([standby])
        var ahead = standby.agent.durable
        ahead.sequence += 100
        clones.machines[0].agent.install(ahead)
        standby.agent.die()
        clones.machines[0].boot()
        cluster.run(for: .seconds(3))
        standby.agent.start()
        cluster.run(for: .seconds(30))
        expectWhole(cluster, within: .seconds(30))
        #expect(clones.machines[0].agent.node?.decision.rule == "duplicate-machine")
    }

    @Test(arguments: [1, 3]) func oldMachinesThatBootAfterAMoveRaiseAnAlarm(_ members: Int) throws {
        let cluster = wholeCluster(members)
        let moved = cluster.world.clone(cluster.world.machines, findsClones: true)
        cluster.world.network.separate(moved.machines, from: cluster.world.machines)
        for machine in moved.machines { machine.boot() }
        try #require(cluster.run(within: .seconds(120)) { _ in moved.openPrimary != nil } != nil)
        cluster.run(for: .seconds(20))
        cluster.heal()
        cluster.run(for: .seconds(20))
        #expect(cluster.world.hasProblem(.duplicateMachine, naming: moved.machines[0].address))
        #expect(moved.hasProblem(.duplicateMachine, naming: "a.herd"), "\(cluster.traceTail)")
        #expect(cluster.isWhole && moved.openPrimary != nil && cluster.violation == nil)
    }

    /// Release 0.5 stored the sequences of the clones, so each member finds the others rolled back.
    @Test(arguments: ["a", "b", "c"] as [MemberID])
    func aForcedQuorumEndsMutualVerdictsWithoutALoss(_ forcing: MemberID) throws {
        let cluster = Cluster(3) { $0.synchronousMode = .quorum }
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(10))
        for machine in cluster.world.machines {
            machine.crash()
            var state = machine.agent.durable
            state.witnesses = state.witnesses.map {
                ObservedStateSequence(
                    member: $0.member, instance: $0.instance, nonce: 1, reached: $0.reached + 100)
            }
            machine.agent.install(state)
            machine.boot()
        }
        cluster.run(for: .seconds(40))
        try #require(cluster.primary == nil && cluster.rule(forcing) == "rolled-back")
        #expect(cluster.explanation(by: forcing)?.blockages.first?.remedy?.contains("quorum force") == true)
        // One member has started too recently to give up on a leader of its own accord.
        let late: MemberID = forcing == "c" ? "a" : "c"
        cluster.crash(late)
        cluster.boot(late)
        cluster.run(for: .seconds(2))
        cluster.forceQuorum(at: forcing)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.document?.removed.isEmpty == true && cluster.lostWrites == 0)
    }
}
