import Consensus
import Supervision
import Testing

@testable import Simulator

/// All machines boot at once (protocol: Roll call). The lease is long, so that the boot wait stands out.
@Suite struct RollCallTests {
    private static let lease = Duration.seconds(10)
    private static let all: [MemberID] = ["a", "b", "c"]

    private func cluster(_ mode: SyncQuorum.Mode = .quorum, seed: UInt64 = 1) -> Cluster {
        let cluster = Cluster(3, lease: Self.lease, seed: seed) { $0.synchronousMode = mode }
        expectWhole(cluster, within: .seconds(120))
        cluster.run(for: Self.lease * 2)
        return cluster
    }

    private func reboot(_ members: [MemberID], in cluster: Cluster) {
        for member in members { cluster.crash(member) }
        for member in members { cluster.boot(member) }
    }

    /// Whether writes come back before a boot wait can be over. The cluster must then become whole.
    private func isSpared(_ cluster: Cluster) -> Bool {
        let early = cluster.run(within: Self.lease * 0.9) { $0.primary != nil }
        for member in Self.all { cluster.boot(member) }
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.violation == nil && cluster.lostWrites == 0)
        return early != nil
    }

    @Test(arguments: UInt64(1)...3) func noBootWaitWhenAllAnswer(seed: UInt64) {
        let cluster = cluster(seed: seed)
        reboot(Self.all, in: cluster)
        #expect(isSpared(cluster), "\(cluster.traceTail)")
    }

    @Test func aVoterThatStaysAwayMayHoldALease() throws {
        let cluster = cluster()
        let old = try #require(cluster.primary)
        cluster.crash(old)
        reboot(Self.all.filter { $0 != old }, in: cluster)
        #expect(!isSpared(cluster))
    }

    @Test func aPrimaryThatIsCutOffKeepsItsLeaseThroughTheOthersBoot() throws {
        let cluster = cluster()
        let old = try #require(cluster.primary)
        let term = cluster.highestTerm
        cluster.isolate(old)
        reboot(Self.all.filter { $0 != old }, in: cluster)
        cluster.run(for: Self.lease * 0.9)
        #expect(cluster.highestTerm == term)
        cluster.heal()
        expectWhole(cluster, within: .seconds(120))
    }

    /// The copy says truly that nothing runs on it. The original can commit only where commits wait for no
    /// standby, or where a standby has not booted.
    @Test(arguments: [SyncQuorum.Mode.quorum, .off], [1, 2])
    func aCopyOfARunningPrimaryMakesNoSecondWriter(_ mode: SyncQuorum.Mode, booting count: Int) throws {
        let cluster = cluster(mode)
        let old = try #require(cluster.primary)
        cluster.replaceByCopy(old)
        try #require(cluster.machine(old).original != nil)
        reboot(Array(Self.all.filter { $0 != old }.prefix(count)), in: cluster)
        #expect(isSpared(cluster) == (mode == .quorum && count == 2), "\(cluster.traceTail)")
    }

    @Test func aRestoredMachineIsNoWitness() throws {
        let cluster = cluster()
        let restored = try #require(Self.all.last { $0 != cluster.primary })
        let copy = cluster.machine(restored).diskCopy
        for _ in 1...2 {
            let old = try #require(cluster.primary)
            cluster.switchover(to: Self.all.first { $0 != old && $0 != restored }, at: old)
            try #require(
                cluster.run(within: .seconds(60)) { ($0.primary ?? old) != old && $0.isWhole } != nil)
            cluster.run(for: .seconds(3))
        }
        cluster.crash(restored)
        cluster.putBack(restored, to: copy, .everything)
        reboot(Self.all, in: cluster)
        #expect(!isSpared(cluster))
    }
}
