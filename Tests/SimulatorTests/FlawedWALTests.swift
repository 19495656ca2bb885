import Consensus
import Supervision
import TestSupport
import Testing

@testable import Simulator

/// Members whose WAL is not what their position suggests (protocol: WAL that can't be replayed).
@Suite struct FlawedWALTests {
    private func strictCluster() throws -> (Cluster, primary: MemberID, standbys: [MemberID]) {
        let cluster = Cluster(3, lease: .seconds(2)) { $0.synchronousMode = .quorumStrict }
        try #require(cluster.run(within: .seconds(60)) { $0.isWhole } != nil)
        cluster.run(for: .seconds(25))
        let primary = try #require(cluster.primary)
        return (cluster, primary, ["a", "b", "c"].filter { $0 != primary })
    }

    private func expectRecovery(_ cluster: Cluster, sourceLocation: SourceLocation = #_sourceLocation) {
        let time = cluster.run(within: .seconds(120)) { $0.isWhole }
        #expect(
            time != nil && cluster.violation == nil && cluster.lostWrites == 0, "\(cluster.traceTail)",
            sourceLocation: sourceLocation)
    }

    @Test(arguments: [0, 1]) func theStandbyWithIntactWALTakesOver(damaged: Int) throws {
        let (cluster, primary, standbys) = try strictCluster()
        let postgres = cluster.machine(standbys[damaged]).postgres
        postgres.damageWAL(after: postgres.position.lsn, foundAfter: .seconds(6))
        cluster.run(for: .seconds(2))
        cluster.cutTo(primary)
        cluster.run(for: .milliseconds(200))
        cluster.crash(primary)
        #expect(
            cluster.run(within: .seconds(20)) { $0.primary == standbys[1 - damaged] } != nil,
            "\(cluster.traceTail)")
        cluster.heal()
        cluster.boot(primary)
        expectRecovery(cluster)
        #expect(cluster.clones == 2)
    }

    /// The primary is back within its lease, so the standbys still connect to it.
    @Test func aResetPrimaryIsNeitherFollowedNorPromoted() throws {
        let (cluster, primary, _) = try strictCluster()
        cluster.crash(primary)
        let postgres = cluster.machine(primary).postgres
        postgres.resetWAL(at: LSN(postgres.position.lsn.bytes + 8))
        cluster.boot(primary)
        #expect(cluster.run(within: .seconds(20)) { $0.primary != nil } != nil && cluster.primary != primary)
        expectRecovery(cluster)
        #expect(cluster.clones == 3)
    }

    @Test func aStandbyWithoutItsAgentCountsForNothingAfterAPromotion() throws {
        let (cluster, primary, standbys) = try strictCluster()
        cluster.killAgent(standbys[0])
        cluster.machine(standbys[1]).postgres.closeGate()
        cluster.run(for: .milliseconds(500))
        cluster.crash(primary)
        cluster.boot(primary)
        try #require(cluster.run(within: .seconds(30)) { $0.primary == primary } != nil)
        cluster.run(for: .seconds(5))
        #expect(cluster.source(of: standbys[0]) == primary)
        cluster.killPostmaster(standbys[1])
        cluster.machine(standbys[1]).postgres.directory?.isDamaged = true
        cluster.run(for: .seconds(1))
        let before = cluster.acknowledgedWrites
        cluster.run(for: .seconds(10))
        #expect(cluster.acknowledgedWrites == before)
        cluster.startAgent(standbys[0])
        #expect(
            cluster.run(within: .seconds(20)) { $0.acknowledgedWrites > before } != nil
                && cluster.violation == nil)
    }
}
