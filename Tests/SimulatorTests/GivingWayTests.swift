import Consensus
import Simulator
import Supervision
import Testing

/// What waits for a new primary to open, and what must not (protocol: Giving way).
@Suite("Giving way")
struct GivingWayTests {
    private struct Cast {
        let cluster: Cluster
        let old: MemberID
        let target: MemberID
        let others: [MemberID]
    }

    private func switchingOver(_ members: Int = 3, _ mode: SyncQuorum.Mode = .quorum) throws -> Cast {
        let cluster = Cluster(members) { $0.synchronousMode = mode }
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(10))
        let old = try #require(cluster.primary)
        let others = try #require(cluster.document).members.map(\.id).filter { $0 != old }
        cluster.switchover(to: others[0], at: old)
        return Cast(cluster: cluster, old: old, target: others[0], others: Array(others.dropFirst()))
    }

    @Test func theFormerPrimaryStartsAfterTheOpening() throws {
        let cast = try switchingOver()
        let cluster = cast.cluster
        try #require(cluster.run(within: .seconds(20)) { $0.rule(cast.old) == "defer-start" } != nil)
        try #require(cluster.run(within: .seconds(20)) { $0.primary == cast.target } != nil)
        #expect(cluster.rule(cast.old) == "defer-start" && !cluster.isPostgresAlive(cast.old))
        expectWhole(cluster, within: .seconds(30))
        #expect(cluster.lostWrites == 0)
    }

    @Test(arguments: [(2, SyncQuorum.Mode.quorum), (3, .off)])
    func aFormerPrimaryThatMayBeNeededStartsAtOnce(_ members: Int, _ mode: SyncQuorum.Mode) throws {
        let cast = try switchingOver(members, mode)
        cast.cluster.run(within: .seconds(20)) {
            $0.rule(cast.old) == "defer-start" || $0.primary == cast.target
        }
        #expect(cast.cluster.primary == cast.target && cast.cluster.rule(cast.old) != "defer-start")
    }

    @Test(arguments: [true, false])
    func aMemberIsLostMeanwhile(_ isTarget: Bool) throws {
        let cast = try switchingOver()
        let cluster = cast.cluster
        try #require(cluster.run(within: .seconds(20)) { $0.rule(cast.old) == "defer-start" } != nil)
        let lost = isTarget ? cast.target : cast.others[0]
        cluster.crash(lost)
        let before = cluster.acknowledgedWrites
        #expect(
            cluster.run(within: .seconds(20)) { $0.acknowledgedWrites > before + 5 } != nil,
            "\(cluster.traceTail)")
        cluster.boot(lost)
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.lostWrites == 0)
    }
}
