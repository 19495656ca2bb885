import Consensus
import Simulator
import Supervision
import Testing

@Suite("Switchover")
struct SwitchoverTests {
    private func moved(_ cluster: Cluster, from old: MemberID, to new: MemberID? = nil) -> Duration? {
        cluster.run(within: .seconds(20)) { cluster in
            guard let now = cluster.primary, now != old else { return false }
            return new == nil || now == new
        }
    }

    @Test(arguments: ["a", "b", "c"] as [MemberID])
    func aCommandAtAnyNodeMovesTheRoleAndLosesNothing(_ asked: MemberID) throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        let target: MemberID = old == "c" ? "b" : "c"
        cluster.switchover(to: target, at: asked)
        #expect(moved(cluster, from: old, to: target) != nil, "\(cluster.traceTail)")
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.lostWrites == 0)
    }

    @Test func aSignalOnThePrimaryMovesTheRoleAway() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.ask(.signalSwitchover, of: old)
        #expect(moved(cluster, from: old) != nil, "\(cluster.traceTail)")
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.lostWrites == 0)
    }

    @Test func aSignalOnAStandbyMovesTheRoleThere() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        let target: MemberID = old == "c" ? "b" : "c"
        cluster.ask(.signalSwitchover, of: target)
        #expect(moved(cluster, from: old, to: target) != nil, "\(cluster.traceTail)")
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.lostWrites == 0)
    }

    @Test func aStoppedPrimaryHandsOverFirst() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.ask(.stop, of: old)
        #expect(moved(cluster, from: old).map { $0 < .seconds(3) } == true, "\(cluster.traceTail)")
        #expect(cluster.run(within: .seconds(20)) { !$0.isPostgresAlive(old) } != nil)
        cluster.startAgent(old)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }

    // row 50
    @Test func aTargetThatDiesWhenItIsItsTurnIsReplaced() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        let target: MemberID = old == "c" ? "b" : "c"
        cluster.switchover(to: target, at: old)
        #expect(cluster.run(within: .seconds(20)) { !$0.isPostgresAlive(old) } != nil)
        cluster.crash(target)
        #expect(cluster.run(within: .seconds(20)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(target)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
    }

    // row 52
    @Test func aPromotionThatFailsBurnsItsTimelineAndTheClusterFindsAnother() throws {
        let cluster = wholeCluster(3)
        let old = try #require(cluster.primary)
        cluster.spoilNextPromotion()
        cluster.crash(old)
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.boot(old)
        expectWhole(cluster, within: .seconds(120))
        let burnt = cluster.document?.lineages.filter { $0.status == .burnt } ?? []
        #expect(!burnt.isEmpty)
    }

    @Test func aClusterOfOneGoesOnFromAPromotionThatCrashed() {
        let cluster = wholeCluster(1)
        cluster.spoilNextPromotion()
        for _ in 0..<2 {
            cluster.crash("a")
            cluster.run(for: .seconds(2))
            cluster.boot("a")
            expectWhole(cluster, within: .seconds(120))
        }
        #expect(cluster.lostWrites == 0)
    }
}
