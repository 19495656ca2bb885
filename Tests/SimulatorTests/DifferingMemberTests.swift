import Consensus
import TestSupport
import Testing

@testable import Simulator
@testable import Supervision

/// Members whose collations are not those of the indexes (docs/internals/differences.md).
@Suite("Members that differ")
struct DifferingMemberTests {
    private func cluster(_ mode: SyncQuorum.Mode = .quorum) throws -> (Cluster, primary: MemberID, [MemberID])
    {
        let cluster = Cluster(3) { options in
            options.synchronousMode = mode
            (options.provesReadiness, options.maximumLag) = (true, 64 << 10)
            options.writeBytes = 4000
        }
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(12))
        let primary = try #require(cluster.primary)
        return (cluster, primary, cluster.document?.members.map(\.id).filter { $0 != primary } ?? [])
    }

    /// Loses the primary when `behind` lacks more WAL than `maximum_lag_on_failover`.
    private func expectPromotion(of behind: MemberID, afterLosing primary: MemberID, in cluster: Cluster)
        throws
    {
        cluster.cut(primary, behind)
        let limit = try #require(cluster.document?.maximumLagOnFailover)
        let lack = {
            cluster.machine(behind).postgres.position.lsn.behind(
                cluster.machine(primary).postgres.position.lsn)
        }
        cluster.world.clients.swell(for: .seconds(1), cluster.world)
        try #require(cluster.run(within: .seconds(5)) { _ in lack() > limit * 2 } != nil)
        cluster.run(for: .milliseconds(500))
        cluster.crash(primary)
        cluster.heal()
        #expect(cluster.run(within: .seconds(60)) { ($0.primary ?? primary) != primary } != nil)
        #expect(cluster.primary == behind, "\(cluster.traceTail)")
        #expect(cluster.violation == nil)
    }

    @Test(arguments: [SyncQuorum.Mode.quorum, .off], 0..<2)
    func theEqualStandbyIsPromotedHoweverMuchWALItMustFetch(_ mode: SyncQuorum.Mode, _ other: Int) throws {
        let (cluster, primary, standbys) = try cluster(mode)
        cluster.makeUnready(standbys[other], by: .otherCollations)
        // Any ordinary fault is the lesser evil.
        cluster.makeUnready(standbys[1 - other], by: .brokenSettings)
        cluster.run(for: .seconds(4))
        try expectPromotion(of: standbys[1 - other], afterLosing: primary, in: cluster)
        #expect(mode == .off || cluster.lostWrites == 0)
    }

    @Test(arguments: 0..<2)
    func aStandbyWithNewLibrariesYieldsBeforeItsFirstCheck(_ other: Int) throws {
        let (cluster, primary, standbys) = try cluster()
        cluster.machine(standbys[other]).areCollationsUnchecked = true
        cluster.run(for: .seconds(4))
        try expectPromotion(of: standbys[1 - other], afterLosing: primary, in: cluster)
    }

    @Test func aStandbyThatDiffersIsPromotedWhenNoOtherCanBe() throws {
        let (cluster, primary, standbys) = try cluster()
        for standby in standbys { cluster.makeUnready(standby, by: .otherCollations) }
        cluster.run(for: .seconds(4))
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(30)) { ($0.primary ?? primary) != primary } != nil)
        #expect(cluster.violation == nil && cluster.lostWrites == 0)
    }

    @Test func onlyASwitchoverThatNamesItGoesToAStandbyThatDiffers() throws {
        let (cluster, primary, standbys) = try cluster()
        for standby in standbys { cluster.makeUnready(standby, by: .otherCollations) }
        cluster.run(for: .seconds(4))
        cluster.makeUnready(primary, by: .replacedPrograms)
        cluster.switchover(to: nil, at: primary)
        cluster.run(for: .seconds(30))
        #expect(cluster.primary == primary, "\(cluster.traceTail)")
        #expect(cluster.machine(primary).agent.node?.standbyForReads(within: .max) == nil)
        cluster.switchover(to: standbys[1], at: primary)
        #expect(
            cluster.run(within: .seconds(10)) { $0.primary == standbys[1] } != nil, "\(cluster.traceTail)")
    }

    @Test func eachKnownPropertyIsCompared() {
        let usual = DataProperties(hasChecksums: true, walSegmentBytes: 16 << 20, architecture: "x86_64")
        let other = DataProperties(hasChecksums: false, walSegmentBytes: 64 << 20, architecture: "aarch64")
        #expect(
            other.differences(from: usual).map(\.property) == [.checksums, .walSegmentSize, .architecture])
        #expect(
            other.differences(from: usual).first?.text(on: "b", and: "a")
                == "b has data_checksums off, but a has data_checksums on")
        #expect(DataProperties(hasChecksums: nil, walSegmentBytes: 16 << 20).differences(from: usual).isEmpty)
    }
}
