import Consensus
import Supervision
import Testing

@testable import Simulator

/// One member of each other region streams from the primary, the others there from it (protocol: Relays).
@Suite struct RelayTests {
    private static let far: [MemberID] = ["d", "e", "f"]

    private func relay(in cluster: Cluster) -> MemberID? {
        guard let primary = cluster.primary else { return nil }
        let first = Self.far.filter { cluster.source(of: $0) == primary }
        guard let relay = first.first, first.count == 1,
            Self.far.allSatisfy({ $0 == relay || cluster.source(of: $0) == relay })
        else { return nil }
        return relay
    }

    private func tale(of cluster: Cluster) -> Comment {
        "\(cluster.violation?.description ?? cluster.complaint ?? "") \(cluster.traceTail)"
    }

    private func relayed(_ mode: SyncQuorum.Mode = .quorum) throws -> (Cluster, MemberID) {
        let cluster = Cluster(6, lease: .seconds(2)) { ($0.elsewhere, $0.synchronousMode) = (3, mode) }
        let isReady = cluster.run(within: .seconds(90)) { $0.isWhole && relay(in: $0) != nil }
        #expect(isReady != nil, tale(of: cluster))
        return (cluster, try #require(relay(in: cluster)))
    }

    @Test func theLogCrossesTheDistanceOnce() throws {
        let (cluster, relay) = try relayed()
        let before = cluster.acknowledgedWrites
        cluster.run(for: .seconds(120))
        #expect(self.relay(in: cluster) == relay)
        #expect(cluster.isWhole, "\(cluster.complaint ?? "")")
        #expect(cluster.acknowledgedWrites > before)
        #expect(cluster.clones == 5)
        #expect(cluster.violation == nil, tale(of: cluster))
    }

    @Test func withoutCascadeAllStreamFromThePrimary() throws {
        let cluster = Cluster(6, lease: .seconds(2)) { ($0.elsewhere, $0.hasRelays) = (3, false) }
        cluster.run(for: .seconds(120))
        let primary = try #require(cluster.primary)
        #expect(Self.far.allSatisfy { cluster.source(of: $0) == primary }, tale(of: cluster))
    }

    enum Loss: CaseIterable { case machine, disk, link }

    @Test(arguments: Loss.allCases)
    func whenARelayIsLostTheOthersStreamFromThePrimaryAndThenFromANewOne(_ loss: Loss) throws {
        let (cluster, old) = try relayed()
        let primary = try #require(cluster.primary)
        switch loss {
        case .machine: cluster.crash(old)
        case .disk: cluster.hangStorage(old)
        case .link: cluster.isolate(old)
        }
        let others = Self.far.filter { $0 != old }
        let direct = cluster.run(within: .seconds(60)) { cluster in
            others.allSatisfy { cluster.source(of: $0) == primary }
        }
        #expect(direct != nil, tale(of: cluster))
        let again = cluster.run(within: .seconds(40)) { cluster in
            others.contains { one in others.allSatisfy { $0 == one || cluster.source(of: $0) == one } }
        }
        #expect(again != nil, tale(of: cluster))
        #expect(cluster.clones == 5)
        #expect(cluster.violation == nil, tale(of: cluster))
    }

    /// The far members reach the primary and not each other.
    @Test func aRelayThatOneOfThemCannotReachIsGivenUp() throws {
        let (cluster, relay) = try relayed()
        let cutOff = try #require(Self.far.first { $0 != relay })
        cluster.world.network.cut(cluster.machine(cutOff).index, cluster.machine(relay).index, .replication)
        let direct = cluster.run(within: .seconds(90)) { cluster in
            Self.far.allSatisfy { cluster.source(of: $0) == cluster.primary }
        }
        #expect(direct != nil, tale(of: cluster))
        cluster.run(for: .seconds(60))
        #expect(Self.far.allSatisfy { cluster.source(of: $0) == cluster.primary }, "not named again")
        #expect(cluster.violation == nil, tale(of: cluster))
    }

    @Test func aFailoverLeavesTheFarRegionStreamingWithoutACopy() throws {
        let (cluster, _) = try relayed()
        let old = try #require(cluster.primary)
        cluster.crash(old)
        let there = cluster.run(within: .seconds(40)) { cluster in
            cluster.primary != nil && cluster.primary != old && Self.far.allSatisfy(cluster.follows)
        }
        #expect(there != nil, tale(of: cluster))
        #expect(cluster.run(within: .seconds(40)) { relay(in: $0) != nil } != nil, tale(of: cluster))
        cluster.boot(old)
        #expect(cluster.run(within: .seconds(60)) { $0.isWhole } != nil, "\(cluster.complaint ?? "")")
        #expect(cluster.clones == 5)
        #expect(cluster.violation == nil, tale(of: cluster))
    }

    /// The successor of a primary that was lost on the way goes on with the move, though the far region
    /// has yet to connect to it.
    @Test(arguments: [SyncQuorum.Mode.off, .quorum])
    func theNextPrimaryGoesOnWithTheMove(_ mode: SyncQuorum.Mode) throws {
        let (cluster, _) = try relayed(mode)
        let old = try #require(cluster.primary)
        cluster.moveLeadership(to: "north", at: old)
        #expect(cluster.run(within: .seconds(20)) { $0.document(of: old)?.switchover != nil } != nil)
        cluster.run(for: .milliseconds(20))
        cluster.crash(old)
        let done = cluster.run(within: .seconds(60)) { cluster in
            cluster.document?.primaryRegion == "north" && cluster.primary != nil
        }
        #expect(done != nil, tale(of: cluster))
        #expect(cluster.violation == nil, tale(of: cluster))
    }

    @Test func aRegionThatTakesTheLeadershipStreamsFromThePrimaryFirst() throws {
        let (cluster, _) = try relayed()
        cluster.moveLeadership(to: "north", at: "a")
        let done = cluster.run(within: .seconds(30)) { $0.isWhole && $0.document?.primaryRegion == "north" }
        #expect(done != nil, tale(of: cluster))
        // Now the old region is the far one.
        let relayed = cluster.run(within: .seconds(40)) { cluster in
            ["a", "b", "c"].filter { cluster.source(of: $0) == cluster.primary }.count == 1 && cluster.isWhole
        }
        #expect(relayed != nil, tale(of: cluster))
        #expect(cluster.lostWrites == 0)
        #expect(cluster.violation == nil, tale(of: cluster))
    }
}
