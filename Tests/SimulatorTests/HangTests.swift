import Consensus
import Testing

@testable import Simulator
@testable import Supervision

/// A primary that lives and can't commit (protocol: Health).
@Suite("Hangs")
struct HangTests {
    private func cluster(hangFailover: Bool) -> Cluster {
        let cluster = Cluster(3) { $0.hangFailover = hangFailover }
        expectWhole(cluster, within: .seconds(60))
        return cluster
    }

    /// Row 9.
    @Test func aPrimaryThatLetsNobodyInIsReplacedAfterTenSeconds() throws {
        let cluster = cluster(hangFailover: true)
        let old = try #require(cluster.primary)
        cluster.hangPostmaster(old)
        cluster.run(for: .seconds(9))
        #expect(cluster.primary == old)
        let time = cluster.run(within: .seconds(10)) { ($0.primary ?? old) != old }
        #expect(try #require(time) < .seconds(3), "\(cluster.traceTail)")
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.clones == 2)
        #expect(cluster.violation == nil)
    }

    /// A lock on a catalog, say: whoever is promoted gets it with the data.
    @Test func aHangThatEachPrimaryInheritsEndsAtTheThirdAndFailoverComesBackAfterIt() throws {
        let cluster = cluster(hangFailover: true)
        for _ in 1..<Node.loopLength {
            let old = try #require(cluster.primary)
            cluster.hangPostmaster(old)
            try #require(cluster.run(within: .seconds(30)) { ($0.primary ?? old) != old } != nil)
        }
        let (last, term) = (try #require(cluster.primary), cluster.highestTerm)
        cluster.hangPostmaster(last)
        cluster.run(for: .seconds(30))
        #expect(cluster.traceTail.contains("hung on 3 primaries in a row"))
        cluster.run(for: .seconds(150))
        #expect(cluster.primary == last && cluster.highestTerm == term)

        cluster.machine(last).postgres.hangs = false
        cluster.run(for: Node.probation + .seconds(20))
        cluster.hangPostmaster(last)
        #expect(cluster.run(within: .seconds(30)) { ($0.primary ?? last) != last } != nil)
        #expect(cluster.violation == nil)
    }

    @Test func aNewTermDoesNotEndTheProtectionOfALoop() throws {
        let cluster = Cluster(3) { ($0.synchronousMode, $0.suspendsPrimary) = (.automatic, true) }
        for _ in 1...Node.loopLength {
            expectWhole(cluster, within: .seconds(60))
            cluster.hangPostmaster(try #require(cluster.primary))
            cluster.run(for: .seconds(25))
        }
        let (third, term) = (try #require(cluster.primary), cluster.highestTerm)
        cluster.machine(third).postgres.hangs = false
        for machine in cluster.world.machines { cluster.isolate(machine.id) }
        cluster.run(for: .seconds(8))
        cluster.heal()
        cluster.run(for: .seconds(10))
        try #require(cluster.primary == third && cluster.highestTerm > term)
        cluster.hangPostmaster(third)
        cluster.run(for: .seconds(30))
        #expect(cluster.primary == third)
    }

    @Test func hangsWithAHealthyTimeBetweenThemAreNoLoop() throws {
        let cluster = cluster(hangFailover: true)
        for _ in 1...Node.loopLength {
            let old = try #require(cluster.primary)
            cluster.hangPostmaster(old)
            #expect(cluster.run(within: .seconds(30)) { ($0.primary ?? old) != old } != nil)
            cluster.run(for: Node.probation)
        }
    }

    @Test func withoutLeaveToLoseWritesItOnlyCallsAPerson() throws {
        let cluster = cluster(hangFailover: false)
        let (old, term) = (try #require(cluster.primary), cluster.highestTerm)
        cluster.hangPostmaster(old)
        cluster.run(for: .seconds(60))
        #expect(cluster.primary == old)
        #expect(cluster.highestTerm == term)
        #expect(cluster.traceTail.contains("hang_failover is off"))
    }

    /// Row 10: its processes sit in the kernel, and the guard proves that they can't run again.
    @Test func aPrimaryWhoseDiskHangsIsReplacedAndNeverLeadsLikeThis() throws {
        let cluster = Cluster(3) { $0.hangFailover = true }
        expectWhole(cluster, within: .seconds(60))
        let old = try #require(cluster.primary)
        cluster.hangStorage(old)
        let time = cluster.run(within: .seconds(60)) { ($0.primary ?? old) != old }
        #expect(try #require(time) < .seconds(12), "\(cluster.traceTail)")
        #expect(cluster.isPostgresAlive(old), "without a death that is not proven this shows nothing")
        cluster.run(for: .seconds(60))
        #expect(cluster.lastCause == .givenUp)
        #expect(!cluster.leads(old))
        #expect(cluster.isPostgresAlive(old))
        cluster.hangStorage(old, false)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.violation == nil)
    }

    /// The others can't decide without the one whose disk hangs: nothing is gained by ending it.
    @Test func withOneOtherLeftADiskThatHangsIsWaitedFor() throws {
        let cluster = cluster(hangFailover: true)
        let old = try #require(cluster.primary)
        cluster.crash(try #require(["a", "b", "c"].first { $0 != old }))
        cluster.run(for: .seconds(10))
        cluster.hangStorage(old)
        cluster.run(for: .seconds(60))
        #expect(cluster.leads(old))
        let before = cluster.acknowledgedWrites
        cluster.hangStorage(old, false)
        cluster.run(for: .seconds(5))
        #expect(cluster.acknowledgedWrites > before)
        #expect(cluster.primary == old)
    }

    /// Rows 11 and 12.
    @Test func aFullDiskEndsAPrimaryForGoodAndAStandbyUntilThereIsRoom() throws {
        let cluster = cluster(hangFailover: false)
        let old = try #require(cluster.primary)
        cluster.fillDisk(old)
        let time = cluster.run(within: .seconds(30)) { ($0.primary ?? old) != old }
        #expect(try #require(time) < .seconds(5), "\(cluster.traceTail)")
        cluster.run(for: .seconds(30))
        #expect(!cluster.isPostgresAlive(old))
        #expect(cluster.rule(old) == "await-disk")
        let (now, standby) = (try #require(cluster.primary), try #require(cluster.follower))
        cluster.fillDisk(standby)
        cluster.run(for: .seconds(20))
        #expect(cluster.primary == now)
        #expect(cluster.rule(standby) == "await-disk")
        cluster.makeRoom(old)
        cluster.makeRoom(standby)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.violation == nil)
    }
}

extension Cluster {
    fileprivate var follower: MemberID? { (["a", "b", "c"] as [MemberID]).first(where: follows) }
}
