import Consensus
import Simulator
import Supervision
import Testing

/// A cluster that has come up and is whole, with nothing found wrong on the way.
func wholeCluster(_ members: Int, lease: Duration = .seconds(5), seed: UInt64 = 1) -> Cluster {
    let cluster = Cluster(members, lease: lease, seed: seed)
    expectWhole(cluster, within: .seconds(60))
    // Everyone's report has reached the leader when it is asked to judge.
    cluster.run(for: .seconds(3))
    return cluster
}

/// The cluster becomes whole in time and no judge objects.
@discardableResult
func expectWhole(
    _ cluster: Cluster, within limit: Duration, sourceLocation: SourceLocation = #_sourceLocation
) -> Duration? {
    let took = cluster.run(within: limit) { $0.isWhole }
    let story = cluster.violation.map(String.init(describing:)) ?? cluster.complaint ?? ""
    #expect(took != nil, "\(story)\n\(cluster.traceTail)", sourceLocation: sourceLocation)
    return took
}

@Suite("Bootstrap")
struct BootstrapTests {
    @Test func oneMachineBecomesACluster() {
        let cluster = wholeCluster(1)
        #expect(cluster.primary == "a")
        #expect(cluster.timeline("a") == 1)
    }

    @Test func threeMachinesBecomeOneClusterWithOneDatabase() {
        let cluster = wholeCluster(3)
        #expect(Set(["a", "b", "c"].map { cluster.systemIdentifier($0) }).count == 1)
        #expect(cluster.document?.voters.current == ["a", "b", "c"])
    }

    @Test(arguments: [["a", "b", "c"], ["c", "b", "a"], ["b", "a", "c"]] as [[MemberID]])
    func theOrderOfSwitchingOnDoesNotMatter(_ order: [MemberID]) {
        let cluster = Cluster.cold(3)
        for member in order {
            cluster.boot(member)
            cluster.run(for: .seconds(20))
        }
        expectWhole(cluster, within: .seconds(60))
    }

    /// A proposal is binding: a member that has it no longer needs the proposer.
    @Test func aFounderThatDiesAfterItsProposalIsNotWaitedFor() {
        let cluster = Cluster(3)
        #expect(cluster.run(within: .seconds(20)) { $0.hasAgreedToFound("b") } != nil)
        cluster.crash("a")
        #expect(cluster.document == nil)
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot("a")
        expectWhole(cluster, within: .seconds(60))
    }

    @Test func aNewMachineJoinsIsClonedAndCounts() {
        let cluster = wholeCluster(2)
        cluster.join("c")
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.dataState("c") == .valid)
        #expect(cluster.document?.voters.contains("c") == true)
    }

    @Test(arguments: [["a", "b", "c"], ["c", "b", "a"], ["b", "c", "a"]] as [[MemberID]])
    func afterATotalLossOfPowerTheClusterComesBackInAnyOrder(_ order: [MemberID]) {
        let cluster = wholeCluster(3)
        for member in order { cluster.crash(member) }
        cluster.run(for: .seconds(5))
        for member in order {
            cluster.boot(member)
            cluster.run(for: .seconds(7))
        }
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
    }
}

@Suite("Loss")
struct LossTests {
    @Test(arguments: [(Duration.seconds(5), Duration.milliseconds(6700)), (.seconds(1), .milliseconds(1800))])
    func aLostMachineIsReplacedWithinTheLeaseAndALittle(_ lease: Duration, _ limit: Duration) throws {
        let cluster = wholeCluster(3, lease: lease)
        let old = try #require(cluster.primary)
        cluster.crash(old)
        let took = cluster.run(within: .seconds(30)) { $0.primary != nil && $0.primary != old }
        #expect(took.map { $0 < limit } == true, "took \(String(describing: took))\n\(cluster.traceTail)")
        cluster.boot(old)
        expectWhole(cluster, within: .seconds(90))
        cluster.run(for: .seconds(3))
        #expect(cluster.timeline(old) == 2)
    }

    @Test func aKilledPostmasterComesBackWhereItWas() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.killPostmaster(old)
        #expect(cluster.run(within: .seconds(5)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        #expect(cluster.primary == old)
        #expect(cluster.timeline(old) == 1)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }

    // row 3
    @Test func anAgentThatIsKilledAndStartedAgainChangesNothingForClients() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        cluster.killAgent(primary)
        cluster.run(for: .milliseconds(1500))
        cluster.startAgent(primary)
        for _ in 0..<100 {
            cluster.run(for: .milliseconds(100))
            #expect(cluster.primary == primary)
        }
        #expect(cluster.timeline(primary) == 1)
        expectWhole(cluster, within: .seconds(30))
    }

    // row 7
    @Test func aFrozenAgentLosesItsPrimaryAtTheDeadlineAndNeverTwoWrite() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.pauseAgent(old)
        cluster.run(for: .seconds(30))
        let new = try #require(cluster.primary)
        #expect(new != old)
        #expect(!cluster.isPostgresAlive(old))
        cluster.continueAgent(old)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.primary == new)
    }

    // row 5
    @Test func aGuardThatDiesTakesItsPostgresAlongAndTheClusterGoesOn() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.killGuard(old)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
    }

    /// I30.
    @Test func aLostStandbyCostsClientsNothing() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        let standby: MemberID = primary == "c" ? "b" : "c"
        cluster.crash(standby)
        for _ in 0..<200 {
            cluster.run(for: .milliseconds(100))
            #expect(cluster.primary == primary)
        }
        cluster.boot(standby)
        expectWhole(cluster, within: .seconds(60))
    }
}

@Suite("Cut lines")
struct CutTests {
    @Test func anIsolatedPrimaryIsEndedAndFollowsOnceItIsBack() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.isolate(old)
        #expect(cluster.run(within: .seconds(8)) { $0.primary != nil && $0.primary != old } != nil)
        #expect(!cluster.isPostgresAlive(old) || cluster.primary != old)
        cluster.heal()
        expectWhole(cluster, within: .seconds(90))
    }

    // row 20
    @Test func aPrimaryThatIsNotHeardIsReplaced() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.cutFrom(old)
        #expect(cluster.run(within: .seconds(20)) { $0.primary != nil && $0.primary != old } != nil)
        cluster.heal()
        expectWhole(cluster, within: .seconds(90))
    }

    // row 19
    @Test func aPrimaryThatHearsNobodyIsReplaced() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.cutTo(old)
        #expect(cluster.run(within: .seconds(20)) { $0.primary != nil && $0.primary != old } != nil)
        cluster.heal()
        expectWhole(cluster, within: .seconds(90))
    }

    // row 17
    @Test func anIsolatedStandbyDisturbsNobody() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        let standby: MemberID = primary == "c" ? "b" : "c"
        cluster.isolate(standby)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == primary)
        cluster.heal()
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.primary == primary)
        #expect(cluster.timeline(primary) == 1)
    }

    // row 18
    @Test func oneCutLineBetweenPrimaryAndStandbyMovesNothing() throws {
        let cluster = wholeCluster(3)
        let primary = try #require(cluster.primary)
        let standby: MemberID = primary == "c" ? "b" : "c"
        cluster.cut(primary, standby)
        cluster.cut(standby, primary)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == primary)
        cluster.heal()
        expectWhole(cluster, within: .seconds(60))
    }

    // row 51
    @Test func messagesThatComeTwiceAndAMinuteLateDoNoHarm() throws {
        let cluster = wholeCluster(3)
        cluster.duplicateMessages(late: .seconds(70))
        for member: MemberID in ["b", "c", "a"] {
            cluster.switchover(to: member, at: try #require(cluster.primary))
            cluster.run(for: .seconds(30))
        }
        cluster.crash(try #require(cluster.primary))
        cluster.run(for: .seconds(120))
        #expect(cluster.primary != nil)
        #expect(cluster.violation == nil)
    }
}
