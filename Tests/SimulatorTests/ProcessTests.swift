import Consensus
import Supervision
import Testing

@testable import Simulator

/// Agents, guards and servers that end, stand still or do not come up.
@Suite("Processes")
struct ProcessTests {
    private func others(_ cluster: Cluster, than member: MemberID) -> [MemberID] {
        cluster.world.machines.map(\.id).filter { $0 != member }
    }

    // row 4
    @Test func anAgentThatStaysDeadCostsItsPrimaryTheRoleWhenTheLeaseEnds() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.killAgent(old)
        cluster.run(for: .seconds(3))
        #expect(cluster.primary == old, "the lease has not ended")
        #expect(cluster.run(within: .seconds(2)) { !$0.isPostgresAlive(old) } != nil, "\(cluster.traceTail)")
        #expect(cluster.primary == nil, "another wrote before the first was gone")
        #expect(cluster.run(within: .seconds(5)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.startAgent(old)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.primary != old)
    }

    // row 6
    @Test func agentAndGuardKilledTogetherLeaveNothingBehindThatAcknowledges() throws {
        let cluster = quorumCluster()
        let old = try #require(cluster.primary)
        cluster.killAgent(old)
        cluster.killGuard(old)
        #expect(
            cluster.run(within: .seconds(10)) { ($0.primary ?? old) != old } != nil, "\(cluster.traceTail)")
        cluster.startAgent(old)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }

    /// Row 8: the old primary goes on for as long as nobody ends it, and clients are told nothing by it.
    @Test func aPrimaryThatNobodyIsLeftToEndAcknowledgesNothingMore() throws {
        let cluster = quorumCluster()
        let old = try #require(cluster.primary)
        let machine = cluster.machine(old)
        machine.isExcused = true
        let keepers = [machine.agent.process, machine.guardian.process]
        for keeper in keepers { keeper.pause() }
        let both = cluster.run(within: .seconds(10)) {
            $0.world.machines.count(where: \.postgres.isWritable) == 2
        }
        #expect(both != nil, "\(cluster.traceTail)")
        let before = cluster.acknowledgedWrites
        cluster.run(for: .seconds(30))
        #expect(cluster.acknowledgedWrites > before)
        #expect(machine.postgres.server?.waiters.isEmpty == false, "somebody wrote there")
        for keeper in keepers { cluster.world.schedule.resume(keeper) }
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.primary != old)
        #expect(cluster.lostWrites == 0)
    }

    // row 15
    @Test func aStandbyWhoseServerCrashesIsBackAsItWas() throws {
        let cluster = quorumCluster()
        let (primary, clones) = (try #require(cluster.primary), cluster.clones)
        let standby = others(cluster, than: primary)[0]
        cluster.forgetGaps()
        cluster.killPostmaster(standby)
        #expect(cluster.run(within: .seconds(10)) { $0.follows(standby) } != nil, "\(cluster.traceTail)")
        #expect(cluster.primary == primary && cluster.clones == clones)
        #expect(cluster.document?.durability.current.members.count == 3)
        #expect(cluster.longestGap < .seconds(2))
    }

    /// Row 66: it takes the number that the next failover is given, and that disturbs nobody.
    @Test func aStandbyThatIsPromotedByHandAcknowledgesNothingAndIsCopiedAnew() throws {
        let cluster = wholeCluster(3)
        let (primary, clones) = (try #require(cluster.primary), cluster.clones)
        let rogue = others(cluster, than: primary)[0]
        let server = cluster.machine(rogue).postgres
        server.beginPromotion(skipping: [])
        #expect(cluster.run(within: .seconds(1)) { _ in server.isWritable } != nil)
        #expect(
            cluster.run(within: .seconds(1)) { !$0.isPostgresAlive(rogue) } != nil, "\(cluster.traceTail)")
        #expect(cluster.primary == primary)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.clones == clones + 1)
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(15)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(60))
    }

    // row 70
    @Test(arguments: [SyncQuorum.Mode.off, .quorum])
    func aPrimaryThatDoesNotComeUpAgainMakesWay(_ mode: SyncQuorum.Mode) throws {
        let cluster = quorumCluster(mode)
        let old = try #require(cluster.primary)
        cluster.machine(old).postgres.directory?.isDamaged = true
        cluster.killPostmaster(old)
        #expect(
            cluster.run(within: .seconds(20)) { ($0.primary ?? old) != old } != nil, "\(cluster.traceTail)")
        let (new, term) = (try #require(cluster.primary), cluster.highestTerm)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == new && cluster.highestTerm == term, "the role does not go to and fro")
        cluster.ask(.reinitialize(old), of: new)
        expectWhole(cluster, within: .seconds(60))
        #expect(mode == .off || cluster.lostWrites == 0)
    }

    // row 2: without synchronous copies the role's move would cost writes, a start on its own data none.
    @Test func aPrimaryThatComesUpAgainKeepsTheRoleHoweverOftenItCrashes() throws {
        let cluster = quorumCluster(.off)
        let (primary, term) = (try #require(cluster.primary), cluster.highestTerm)
        for _ in 1...4 {
            cluster.killPostmaster(primary)
            #expect(cluster.run(within: .seconds(10)) { $0.primary == nil } != nil)
            #expect(cluster.run(within: .seconds(10)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
            cluster.run(for: .seconds(2))
        }
        #expect(cluster.primary == primary && cluster.highestTerm == term)
        #expect(cluster.lostWrites == 0)
    }

    // row 74
    @Test func aStandbyThatDoesNotComeUpCostsNothingAndIsWellWithANewCopy() throws {
        let cluster = quorumCluster()
        let (primary, term) = (try #require(cluster.primary), cluster.highestTerm)
        let standby = others(cluster, than: primary)[0]
        cluster.forgetGaps()
        cluster.machine(standby).postgres.directory?.isDamaged = true
        cluster.killPostmaster(standby)
        cluster.run(for: .seconds(60))
        #expect(!cluster.follows(standby))
        #expect(cluster.primary == primary && cluster.highestTerm == term)
        #expect(cluster.longestGap < .seconds(2))
        cluster.ask(.reinitialize(standby), of: primary)
        expectWhole(cluster, within: .seconds(60))
    }
}

/// A whole cluster of three in which acknowledged writes count on standbys.
func quorumCluster(_ mode: SyncQuorum.Mode = .quorum, _ change: (inout Options) -> Void = { _ in }) -> Cluster
{
    let cluster = Cluster(3) { options in
        options.synchronousMode = mode
        change(&options)
    }
    expectWhole(cluster, within: .seconds(60))
    cluster.run(for: .seconds(3))
    return cluster
}

/// What a member has written down is gone, or can't be written.
@Suite("State files")
struct StateFileTests {
    // rows 29, 30
    @Test func whoLosesItsStateComesBackWithoutAVoteAndKeepsItsData() throws {
        let cluster = quorumCluster()
        let primary = try #require(cluster.primary)
        for victim in [try #require(cluster.world.machines.map(\.id).first { $0 != primary }), primary] {
            let clones = cluster.clones
            cluster.machine(victim).loseState()
            cluster.run(for: .seconds(1))
            cluster.boot(victim)
            expectWhole(cluster, within: .seconds(90))
            #expect(cluster.document?.member(victim)?.incarnation == 2)
            #expect(cluster.document?.voters.current.count == 3)
            #expect(cluster.clones == clones, "what it holds is looked at, not copied")
        }
        #expect(cluster.lostWrites == 0)
    }

    /// Row 31: the members left are no majority of those that could have voted, and know it.
    @Test func withTheStateOfAMajorityGoneNobodyLeadsByItself() throws {
        let cluster = quorumCluster()
        let victims = cluster.world.machines.map(\.id).filter { $0 != cluster.primary }
        for victim in victims { cluster.machine(victim).loseState() }
        for victim in victims { cluster.boot(victim) }
        #expect(cluster.run(within: .seconds(10)) { $0.primary == nil } != nil)
        #expect(cluster.run(within: .seconds(120)) { $0.primary != nil } == nil, "\(cluster.traceTail)")
        #expect(cluster.violation == nil)
    }

    // row 13
    @Test func whoseStateCanNotBeWrittenGivesTheRoleAway() throws {
        let cluster = quorumCluster()
        let old = try #require(cluster.primary)
        let machine = cluster.machine(old)
        machine.doesDiskRefuse = true
        machine.diskStalledUntil = cluster.now + .seconds(60)
        // Nobody notices before there is something to write.
        cluster.ask(.pause(milliseconds: 1000, until: nil), of: old)
        #expect(
            cluster.run(within: .seconds(30)) { ($0.primary ?? old) != old } != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(60))
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }
}
