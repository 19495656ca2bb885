import Consensus
import Supervision
import Testing

@testable import Simulator

/// Stories from the catalogues of failures and from the suites of others (Scenarios.md) that
/// no other test here tells.
@Suite("Catalogue")
struct CatalogueTests {
    /// Everyone's term: what an election that leads to nothing raises.
    private func terms(_ cluster: Cluster) -> [Term] {
        cluster.world.machines.map { $0.agent.node?.term ?? 0 }
    }

    /// Every direction of every pair on its own: the other lines carry the majority's messages.
    @Test func noOneWayCutBetweenTwoMembersMovesTheRoleOrRaisesTheTerm() throws {
        let cluster = wholeCluster(3)
        let (primary, before) = (try #require(cluster.primary), terms(cluster))
        for from in ["a", "b", "c"] as [MemberID] {
            for to in ["a", "b", "c"] as [MemberID] where from != to {
                cluster.cut(from, to)
                cluster.run(for: .seconds(30))
                #expect(cluster.primary == primary, "\(from) → \(to): \(cluster.traceTail)")
                cluster.heal()
                expectWhole(cluster, within: .seconds(30))
                #expect(terms(cluster) == before, "\(from) → \(to)")
            }
        }
    }

    @Test func aLineThatFlapsFasterThanTheLeaseMovesNothing() throws {
        let cluster = wholeCluster(3)
        let (primary, before) = (try #require(cluster.primary), terms(cluster))
        for _ in 0..<20 {
            cluster.isolate(primary)
            cluster.run(for: .milliseconds(1500))
            cluster.heal()
            cluster.run(for: .milliseconds(700))
        }
        #expect(cluster.primary == primary)
        #expect(terms(cluster) == before)
        expectWhole(cluster, within: .seconds(30))
    }

    // row 22
    @Test func aThirdOfAllMessagesLostAndTheRestLateWritesGoOn() {
        let cluster = Cluster(3) { options in
            options.weather.loss = 0.3
            options.weather.latency = .milliseconds(200)
        }
        expectWhole(cluster, within: .seconds(120))
        let before = cluster.acknowledgedWrites
        cluster.run(for: .seconds(300))
        #expect(cluster.violation == nil, "\(cluster.traceTail)")
        #expect(cluster.acknowledgedWrites > before + 100)
    }

    // row 38
    @Test func fourInTwoHalvesGoOnWhereTwoOfTheThreeVotersAre() throws {
        let cluster = wholeCluster(4)
        let voters = try #require(cluster.document?.voters.current)
        #expect(voters.count == 3)
        let spare = try #require(cluster.document?.members.map(\.id).first { !voters.contains($0) })
        let primary = try #require(cluster.primary)
        for one in [primary, spare] {
            for other in voters where other != primary {
                cluster.cut(one, other)
                cluster.cut(other, one)
            }
        }
        let moved = cluster.run(within: .seconds(15)) { $0.primary.map { $0 != primary } ?? false }
        #expect(moved != nil, "\(cluster.traceTail)")
        #expect(cluster.primary != spare)
        cluster.heal()
        expectWhole(cluster, within: .seconds(60))
    }

    // rows 41, 42
    @Test func ofTwoTheOneWithoutAVoteIsMissedByNobodyAndLeadsNothingAlone() throws {
        let cluster = wholeCluster(2)
        let voter = try #require(cluster.document?.voters.current.first)
        let other: MemberID = voter == "a" ? "b" : "a"
        let before = cluster.acknowledgedWrites
        cluster.crash(other)
        cluster.run(for: .seconds(30))
        #expect(cluster.primary == voter)
        #expect(cluster.acknowledgedWrites > before)
        cluster.boot(other)
        expectWhole(cluster, within: .seconds(60))
        cluster.crash(voter)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == nil)
        cluster.boot(voter)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.primary == voter)
        #expect(cluster.lostWrites == 0)
    }

    // row 43
    @Test func oneMachineThatCrashesGoesOnWithTheSameHistory() {
        let cluster = wholeCluster(1)
        cluster.crash("a")
        cluster.run(for: .seconds(2))
        cluster.boot("a")
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.timeline("a") == 1)
    }

    // row 69
    @Test func allAgentsKilledAtOnceAndBackInTwoSecondsThePrimaryNeverStopped() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        for member in ["a", "b", "c"] as [MemberID] { cluster.killAgent(member) }
        cluster.run(for: .seconds(2))
        for member in ["a", "b", "c"] as [MemberID] { cluster.startAgent(member) }
        let stopped = cluster.run(within: .seconds(30)) { $0.primary == nil }
        #expect(stopped == nil, "\(cluster.traceTail)")
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.primary == primary)
        #expect(cluster.timeline(primary) == 1)
    }

    // row 68
    @Test func agentsReplacedOneAfterTheOtherNeverStopTheWrites() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        for member in ["a", "b", "c"] as [MemberID] {
            cluster.killAgent(member)
            cluster.run(for: .milliseconds(300))
            cluster.startAgent(member)
            let stopped = cluster.run(within: .seconds(10)) { $0.primary == nil }
            #expect(stopped == nil, "\(member): \(cluster.traceTail)")
        }
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.primary == primary)
    }

    // row 25
    @Test(arguments: [true, false])
    func aMachineStoppedForAMinuteComesBackAsAFollower(_ clockToo: Bool) throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        cluster.machine(primary).pause(clockToo: clockToo)
        let moved = cluster.run(within: .seconds(15)) { $0.document?.primary?.member != primary }
        #expect(moved != nil)
        cluster.run(for: .seconds(45))
        cluster.machine(primary).resume(clockToo: clockToo)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.primary != primary)
    }

    // row 26
    @Test func aMachineMovedWhileItRunsStandsStillForASecondAndAHalfAndKeepsItsRole() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        cluster.machine(primary).pause(clockToo: false)
        cluster.run(for: .milliseconds(1500))
        cluster.machine(primary).resume(clockToo: false)
        cluster.run(for: .seconds(20))
        #expect(cluster.primary == primary)
        expectWhole(cluster, within: .seconds(30))
    }

    // row 49
    @Test(arguments: stride(from: 0, through: 700, by: 100).map { $0 })
    func thePrimarysMachineDiesAnywhereInASwitchover(_ milliseconds: Int) throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        cluster.switchover(to: nil, at: primary)
        cluster.run(for: .milliseconds(milliseconds))
        cluster.crash(primary)
        let taken = cluster.run(within: .seconds(20)) { $0.primary.map { $0 != primary } ?? false }
        #expect(taken != nil, "\(cluster.traceTail)")
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
    }

    /// The member that is about to take over fails in each step on the way there.
    @Test(arguments: stride(from: 4000, through: 6400, by: 100).map { $0 })
    func theLeadersAgentDiesAnywhereInAFailover(_ milliseconds: Int) throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        cluster.crash(primary)
        cluster.run(for: .milliseconds(milliseconds))
        let left = ["a", "b", "c"].map { MemberID($0) }.filter { $0 != primary }
        let struck = left.first { cluster.leads($0) } ?? left[0]
        cluster.killAgent(struck)
        cluster.run(for: .milliseconds(500))
        cluster.startAgent(struck)
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
    }

    @Test(arguments: [true, false])
    func twoPrimariesFailInTurnAndComeBackInEitherOrder(_ firstComesFirst: Bool) throws {
        let cluster = wholeCluster(5)
        let first = try #require(cluster.primary)
        cluster.crash(first)
        #expect(cluster.run(within: .seconds(15)) { $0.primary != nil } != nil)
        let second = try #require(cluster.primary)
        cluster.run(for: .seconds(10))
        cluster.crash(second)
        #expect(cluster.run(within: .seconds(15)) { $0.primary != nil } != nil)
        for member in firstComesFirst ? [first, second] : [second, first] {
            cluster.boot(member)
            #expect(cluster.run(within: .seconds(60)) { $0.follows(member) } != nil, "\(cluster.traceTail)")
        }
        expectWhole(cluster, within: .seconds(60))
    }

    /// Row 24: the lease of a slow clock lasts twice as long as those who promised believe.
    @Test func aClockThatRunsFarTooSlowCostsNoAcknowledgedWrite() throws {
        let cluster = quorumCluster {
            $0.wrongClocks = ["a": -500_000]
            $0.weather.cutsReplication = false
        }
        if let primary = cluster.primary, primary != "a" {
            cluster.switchover(to: "a", at: primary)
            expectWhole(cluster, within: .seconds(30))
            cluster.run(for: .seconds(3))
        }
        #expect(cluster.primary == "a")
        cluster.isolate("a")
        let both = cluster.run(within: .seconds(15)) {
            $0.world.machines.count(where: \.postgres.isWritable) == 2
        }
        #expect(both != nil, "without two of them this shows nothing: \(cluster.traceTail)")
        cluster.run(for: .seconds(20))
        cluster.heal()
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }

    // row 45
    @Test func afterALossOfAllTheLastPrimaryIsWaitedForAWhile() throws {
        let cluster = wholeCluster(3)
        let last = try #require(cluster.primary)
        let others = (["a", "b", "c"] as [MemberID]).filter { $0 != last }
        for member in ["a", "b", "c"] as [MemberID] { cluster.crash(member) }
        for member in others { cluster.boot(member) }
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil } == nil, "\(cluster.traceTail)")
        #expect(cluster.run(within: .seconds(20)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(last)
        expectWhole(cluster, within: .seconds(60))
    }

    /// Row 53: of five it alone got the last writes, and it is absent when the others choose.
    @Test func whoIsAheadOnADeadBranchIsTakenBack() throws {
        let cluster = wholeCluster(5)
        let primary = try #require(cluster.primary)
        let others = (["a", "b", "c", "d", "e"] as [MemberID]).filter { $0 != primary }
        for behind in others.dropFirst() {
            cluster.world.network.cut(
                cluster.machine(primary).index, cluster.machine(behind).index, .replication)
        }
        cluster.run(for: .seconds(2))
        cluster.crash(primary)
        cluster.isolate(others[0])
        #expect(cluster.run(within: .seconds(15)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        let (clones, rewinds) = (cluster.clones, cluster.rewinds)
        cluster.heal()
        #expect(cluster.run(within: .seconds(60)) { $0.follows(others[0]) } != nil, "\(cluster.traceTail)")
        #expect(cluster.clones == clones && cluster.rewinds == rewinds + 1)
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(60))
    }

    // row 55
    @Test func aStandbyThatHangsDoesNotHoldUpAHandOver() throws {
        let cluster = quorumCluster()
        let old = try #require(cluster.primary)
        let others = (["a", "b", "c"] as [MemberID]).filter { $0 != old }
        let hung = cluster.machine(others[0]).postgres.postmaster
        hung.pause()
        cluster.switchover(to: others[1], at: old)
        #expect(cluster.run(within: .seconds(12)) { $0.primary == others[1] } != nil, "\(cluster.traceTail)")
        cluster.world.schedule.resume(hung)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }

    // row 61
    @Test func aStandbyThatIsKeptOutCallsAPersonAndMovesNothing() throws {
        let cluster = quorumCluster()
        let (primary, term) = (try #require(cluster.primary), cluster.highestTerm)
        let standby = try #require((["a", "b", "c"] as [MemberID]).first { $0 != primary })
        let server = cluster.machine(primary).postgres
        let rules = server.directory?.configuration
        server.directory?.configuration?.memberAddresses.removeAll { $0 == "\(standby.name).herd" }
        cluster.forgetGaps()
        cluster.killPostmaster(standby)
        #expect(
            cluster.run(within: .seconds(60)) { $0.traceTail.contains("cut-off") } != nil,
            "\(cluster.traceTail)")
        #expect(!cluster.follows(standby))
        #expect(cluster.primary == primary && cluster.highestTerm == term)
        #expect(cluster.longestGap < .seconds(2))
        server.directory?.configuration = rules
        expectWhole(cluster, within: .seconds(60))
    }

    // row 72
    @Test func inAPausedClusterADeadPrimaryIsReplacedByNobodyBeforeThePauseIsOver() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.ask(.pause(milliseconds: nil, until: nil), of: old)
        #expect(cluster.run(within: .seconds(10)) { $0.document?.pause != nil } != nil)
        cluster.run(for: .seconds(2))
        cluster.crash(old)
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } == nil, "\(cluster.traceTail)")
        let other = try #require((["a", "b", "c"] as [MemberID]).first { $0 != old })
        cluster.ask(.resume, of: other)
        #expect(cluster.run(within: .seconds(30)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(old)
        expectWhole(cluster, within: .seconds(60))
    }
}
