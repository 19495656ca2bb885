import Consensus
import Supervision
import Testing

@testable import Simulator

/// The tag `replicatefrom` (protocol: Relays).
@Suite struct CascadeTests {
    private func cascading(_ mode: SyncQuorum.Mode) -> Cluster {
        let cluster = Cluster(3, lease: .seconds(2)) {
            ($0.synchronousMode, $0.tags["c"]) = (mode, ["replicatefrom=b"])
        }
        expectWhole(cluster, within: .seconds(30))
        cluster.run(for: .seconds(2))
        if cluster.primary != "a" { cluster.switchover(to: "a", at: "a") }
        expect(cluster, "c", streamsFrom: "b")
        cluster.run(for: .seconds(2))
        return cluster
    }

    private func expect(_ cluster: Cluster, _ member: MemberID, streamsFrom source: MemberID) {
        let reached = cluster.run(within: .seconds(60)) { $0.source(of: member) == source && $0.isWhole }
        #expect(reached != nil && cluster.violation == nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
    }

    @Test(arguments: [SyncQuorum.Mode.off, .automatic, .quorum, .quorumStrict])
    func theStandbyGoesToThePrimaryWhileItsSourceIsAway(_ mode: SyncQuorum.Mode) {
        let cluster = cascading(mode)
        #expect(cluster.document?.durability.isQuorum == (mode != .off))
        cluster.crash("b")
        expect(cluster, "c", streamsFrom: "a")
        cluster.run(for: .seconds(5))
        let written = cluster.acknowledgedWrites
        cluster.run(for: .seconds(1))
        #expect(cluster.acknowledgedWrites > written, "\(cluster.traceTail)")
        #expect(mode == .off || cluster.document?.durability.counts("c") == true)
        cluster.boot("b")
        expect(cluster, "c", streamsFrom: "b")
        #expect(cluster.clones == 2)
    }

    @Test func aFailoverLosesNothing() {
        let cluster = cascading(.quorum)
        cluster.crash("a")
        #expect(cluster.run(within: .seconds(20)) { $0.primary == "b" } != nil, "\(cluster.traceTail)")
        cluster.boot("a")
        expect(cluster, "c", streamsFrom: "b")
        #expect(cluster.lostWrites == 0 && cluster.document?.durability.target.members.contains("c") == true)
    }

    @Test(arguments: [SyncQuorum.Mode.off, .quorum])
    func theStandbyCanBeTheTargetOfASwitchover(_ mode: SyncQuorum.Mode) {
        let cluster = cascading(mode)
        cluster.switchover(to: "c", at: "a")
        #expect(cluster.run(within: .seconds(20)) { $0.primary == "c" } != nil, "\(cluster.traceTail)")
        expect(cluster, "a", streamsFrom: "c")
        #expect(cluster.lostWrites == 0 && cluster.rewinds == 0)
    }

    @Test func aSourceThatCannotBeReachedIsGivenUp() {
        let cluster = cascading(.quorum)
        cluster.world.network.cut(cluster.machine("c").index, cluster.machine("b").index, .replication)
        expect(cluster, "c", streamsFrom: "a")
        cluster.run(for: .seconds(40))
        #expect(cluster.source(of: "c") == "a")
    }

    @Test func theOnlyStandbyThatCommitsCanWaitForStaysWithThePrimary() {
        let cluster = Cluster(3, lease: .seconds(2)) {
            $0.synchronousMode = .quorum
            $0.tags = ["b": ["nosync"], "c": ["replicatefrom=b"]]
        }
        cluster.run(for: .seconds(60))
        #expect(cluster.source(of: "c") == "a", "\(cluster.traceTail)")
        #expect(cluster.document?.durability.counts("c") == true)
    }

    @Test func twoThatNameEachOtherStreamFromThePrimary() throws {
        let cluster = Cluster(3, lease: .seconds(2)) {
            $0.tags = ["b": ["replicatefrom=c", "nofailover"], "c": ["replicatefrom=b", "nofailover"]]
        }
        cluster.run(for: .seconds(40))
        #expect(cluster.source(of: "b") == "a" && cluster.source(of: "c") == "a", "\(cluster.traceTail)")
    }
}
