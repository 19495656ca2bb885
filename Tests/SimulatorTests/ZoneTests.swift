import Consensus
import Simulator
import Supervision
import Testing

/// Voters and synchronous standbys over zones (protocol: Zones).
@Suite struct ZoneTests {
    private static let names: [MemberID] = ["a", "b", "c", "d", "e", "f", "g"]

    /// - Parameter layout: a letter for each member's zone.
    private func cluster(_ layout: String) -> Cluster {
        let cluster = Cluster(layout.count) {
            $0.zones = Dictionary(uniqueKeysWithValues: zip(Self.names, layout.map(String.init)))
            $0.synchronousMode = .quorum
        }
        expectWhole(cluster, within: .seconds(120))
        cluster.run(for: .seconds(10))
        return cluster
    }

    @Test(arguments: ["xxyyz", "xxxyz", "xxxxyz", "xxxyyz"], ["x", "y", "z"] as [Character])
    func anyZoneMayBeLost(_ layout: String, _ zone: Character) throws {
        let cluster = cluster(layout)
        let told = try #require(cluster.primary.flatMap(cluster.explanation)?.zoneLosses)
        #expect(told.map(\.zone) == ["x", "y", "z"] && told.allSatisfy { $0.outcome != .writesStop })
        let lost = zip(Self.names, layout).filter { $1 == zone }.map(\.0)
        lost.forEach(cluster.crash)
        cluster.run(for: .seconds(1))
        let before = cluster.acknowledgedWrites
        let goesOn = cluster.run(within: .seconds(40)) { $0.acknowledgedWrites > before + 5 }
        #expect(goesOn != nil, "\(cluster.traceTail)")
        lost.forEach(cluster.boot)
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.lostWrites == 0)
    }

    @Test func withTwoZonesCommitsReachBothAndTheWeakOneIsNamed() throws {
        let cluster = cluster("xxxxy")
        let (primary, document) = (try #require(cluster.primary), try #require(cluster.document))
        let set = document.durability.current
        let near = set.members.count { document.member($0)?.zone == document.member(primary)?.zone }
        #expect(near <= set.acknowledgements, "\(set)")
        let stops = cluster.explanation(by: primary)?.zoneLosses?.filter { $0.outcome == .writesStop }
        #expect(stops?.map(\.zone) == ["x"])
    }

    @Test func commitsReachAZoneWhoseOnlyMemberHasNoVote() throws {
        let cluster = cluster("xxxy")
        let primary = try #require(cluster.primary)
        cluster.ask(.demoteVoter("d"), of: primary)
        cluster.run(for: .seconds(10))
        expectWhole(cluster, within: .seconds(60))
        let document = try #require(cluster.document)
        let set = document.durability.current
        #expect(document.voters.current == ["a", "b", "c"])
        #expect(
            set.members.contains("d") && set.members.count { $0 != "d" } <= set.acknowledgements, "\(set)")
        cluster.crash(primary)
        #expect(cluster.run(within: .seconds(40)) { $0.primary != nil && $0.primary != primary } != nil)
        #expect(cluster.lostWrites == 0)
    }

    @Test func commitsReachASynchronousRegionWhenThePrimaryRegionHasOneZone() throws {
        let cluster = Cluster(4) {
            $0.zones = ["a": "x", "b": "x", "c": "x", "d": "x"]
            ($0.elsewhere, $0.countsFarCopies, $0.synchronousMode) = (1, true, .quorum)
        }
        cluster.run(for: .seconds(60))
        expectWhole(cluster, within: .seconds(60))
        let set = try #require(cluster.document).durability.current
        #expect(
            set.members.contains("d") && set.members.count { $0 != "d" } <= set.acknowledgements, "\(set)")
    }

    @Test(arguments: ["b", "c", "d"] as [MemberID])
    func anyMemberCanBeSwitchedTo(_ target: MemberID) throws {
        let cluster = cluster("xxxyz")
        cluster.switchover(to: target, at: try #require(cluster.primary))
        #expect(cluster.run(within: .seconds(60)) { $0.primary == target } != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(20))
        expectWhole(cluster, within: .seconds(60))
        let voters = try #require(cluster.document?.voters.current)
        #expect(voters == [target == "d" ? voters[0] : target, "d", "e"] && cluster.lostWrites == 0)
    }

    @Test func aDelayedStandbyHasNoVote() {
        let cluster = Cluster(5) { $0.tags["b"] = ["delay=1h", "nofailover", "nosync"] }
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.document?.voters.current.count == 3)
        #expect(cluster.document?.voters.contains("b") == false)
    }
}
