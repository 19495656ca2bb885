import Consensus
import Testing

@testable import Simulator
@testable import Supervision

/// A primary that lives and can't commit (protocol: Health).
@Suite("Hangs")
struct HangTests {
    private func herd(hangFailover: Bool) -> Herd {
        let herd = Herd(3) { $0.hangFailover = hangFailover }
        expectWhole(herd, within: .seconds(60))
        return herd
    }

    /// Row 9.
    @Test func aPrimaryThatLetsNobodyInIsReplacedAfterTenSeconds() throws {
        let herd = herd(hangFailover: true)
        let old = try #require(herd.primary)
        herd.hangPostmaster(old)
        herd.run(for: .seconds(9))
        #expect(herd.primary == old)
        let time = herd.run(within: .seconds(10)) { ($0.primary ?? old) != old }
        #expect(try #require(time) < .seconds(3), "\(herd.traceTail)")
        expectWhole(herd, within: .seconds(30))
        #expect(herd.clones == 2)
        #expect(herd.violation == nil)
    }

    /// A lock on a catalog, say: whoever is promoted gets it with the data.
    @Test func aHangThatEachPrimaryInheritsEndsAtTheThirdAndFailoverComesBackAfterIt() throws {
        let herd = herd(hangFailover: true)
        for _ in 1..<Node.loopLength {
            let old = try #require(herd.primary)
            herd.hangPostmaster(old)
            try #require(herd.run(within: .seconds(30)) { ($0.primary ?? old) != old } != nil)
        }
        let (last, term) = (try #require(herd.primary), herd.highestTerm)
        herd.hangPostmaster(last)
        herd.run(for: .seconds(30))
        #expect(herd.traceTail.contains("hung on 3 primaries in a row"))
        herd.run(for: .seconds(150))
        #expect(herd.primary == last && herd.highestTerm == term)

        herd.machine(last).postgres.hangs = false
        herd.run(for: Node.probation + .seconds(20))
        herd.hangPostmaster(last)
        #expect(herd.run(within: .seconds(30)) { ($0.primary ?? last) != last } != nil)
        #expect(herd.violation == nil)
    }

    @Test func hangsWithAHealthyTimeBetweenThemAreNoLoop() throws {
        let herd = herd(hangFailover: true)
        for _ in 1...Node.loopLength {
            let old = try #require(herd.primary)
            herd.hangPostmaster(old)
            #expect(herd.run(within: .seconds(30)) { ($0.primary ?? old) != old } != nil)
            herd.run(for: Node.probation)
        }
    }

    @Test func withoutLeaveToLoseWritesItOnlyCallsAPerson() throws {
        let herd = herd(hangFailover: false)
        let (old, term) = (try #require(herd.primary), herd.highestTerm)
        herd.hangPostmaster(old)
        herd.run(for: .seconds(60))
        #expect(herd.primary == old)
        #expect(herd.highestTerm == term)
        #expect(herd.traceTail.contains("hang_failover is off"))
    }

    /// Row 10: its processes sit in the kernel. Unless the guard proves them doomed, the lease has to expire.
    @Test(arguments: [true, false])
    func aPrimaryWhoseDiskHangsIsReplacedAndNeverLeadsLikeThis(guardsTellDoom: Bool) throws {
        let herd = Herd(3) { ($0.hangFailover, $0.guardsTellDoom) = (true, guardsTellDoom) }
        expectWhole(herd, within: .seconds(60))
        let old = try #require(herd.primary)
        herd.hangStorage(old)
        let time = herd.run(within: .seconds(60)) { ($0.primary ?? old) != old }
        #expect(try #require(time) < .seconds(guardsTellDoom ? 12 : 20), "\(herd.traceTail)")
        #expect(herd.isPostgresAlive(old), "without a death that is not proven this shows nothing")
        herd.run(for: .seconds(60))
        #expect(herd.lastCause == (guardsTellDoom ? .givenUp : .leaderLost))
        #expect(!herd.leads(old))
        #expect(herd.isPostgresAlive(old))
        herd.hangStorage(old, false)
        expectWhole(herd, within: .seconds(60))
        #expect(herd.violation == nil)
    }

    /// The others can't decide without the one whose disk hangs: nothing is gained by ending it.
    @Test func withOneOtherLeftADiskThatHangsIsWaitedFor() throws {
        let herd = herd(hangFailover: true)
        let old = try #require(herd.primary)
        herd.crash(try #require(["a", "b", "c"].first { $0 != old }))
        herd.run(for: .seconds(10))
        herd.hangStorage(old)
        herd.run(for: .seconds(60))
        #expect(herd.leads(old))
        let before = herd.acknowledgedWrites
        herd.hangStorage(old, false)
        herd.run(for: .seconds(5))
        #expect(herd.acknowledgedWrites > before)
        #expect(herd.primary == old)
    }

    /// Rows 11 and 12.
    @Test func aFullDiskEndsAPrimaryForGoodAndAStandbyUntilThereIsRoom() throws {
        let herd = herd(hangFailover: false)
        let old = try #require(herd.primary)
        herd.fillDisk(old)
        let time = herd.run(within: .seconds(30)) { ($0.primary ?? old) != old }
        #expect(try #require(time) < .seconds(5), "\(herd.traceTail)")
        herd.run(for: .seconds(30))
        #expect(!herd.isPostgresAlive(old))
        #expect(herd.rule(old) == "await-disk")
        let (now, standby) = (try #require(herd.primary), try #require(herd.follower))
        herd.fillDisk(standby)
        herd.run(for: .seconds(20))
        #expect(herd.primary == now)
        #expect(herd.rule(standby) == "await-disk")
        herd.makeRoom(old)
        herd.makeRoom(standby)
        expectWhole(herd, within: .seconds(60))
        #expect(herd.violation == nil)
    }
}

extension Herd {
    fileprivate var follower: MemberID? { (["a", "b", "c"] as [MemberID]).first(where: follows) }
}
