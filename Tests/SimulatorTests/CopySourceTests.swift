import Consensus
import Simulator
import Supervision
import Testing

/// Base backups taken from a standby that is offered for them (protocol: Rejoining).
@Suite struct CopySourceTests {
    /// A leads, b is offered for clones, d is cloning it.
    private func copying() throws -> Cluster {
        let cluster = Cluster(3) {
            $0.tags["b"] = ["clonefrom"]
            $0.cloneTime = .seconds(8)
        }
        expectWhole(cluster, within: .seconds(120))
        cluster.run(for: .seconds(3))
        if let primary = cluster.primary, primary != "a" {
            cluster.switchover(to: "a", at: primary)
            #expect(cluster.run(within: .seconds(30)) { $0.primary == "a" && $0.isWhole } != nil)
        }
        cluster.join("d")
        let begun = cluster.run(within: .seconds(20)) {
            $0.dataState("d") == .cloning && $0.rule("d") == "order-running"
        }
        #expect(begun != nil)
        return cluster
    }

    @Test func theOfferedStandbyIsCopiedAndThePrimaryFollowed() throws {
        let cluster = try copying()
        let before = cluster.clonesOfStandbys
        expectWhole(cluster, within: .seconds(60))
        #expect(cluster.clonesOfStandbys == before + 1)
        #expect(cluster.follows("d"))
    }

    @Test func aSourceThatIsLostIsReplacedByThePrimary() throws {
        let cluster = try copying()
        let before = cluster.clonesOfStandbys
        cluster.crash("b")
        #expect(cluster.run(within: .seconds(90)) { $0.follows("d") } != nil, "\(cluster.traceTail)")
        #expect(cluster.clonesOfStandbys == before)
        cluster.boot("b")
        expectWhole(cluster, within: .seconds(60))
    }

    // row 48
    @Test(arguments: ["b", "c"] as [MemberID])
    func aChangeOfThePrimaryBeginsTheCopyAnew(_ target: MemberID) throws {
        let cluster = try copying()
        cluster.switchover(to: target, at: "a")
        #expect(cluster.run(within: .seconds(30)) { $0.primary == target } != nil, "\(cluster.traceTail)")
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.follows("d"))
    }

    @Test func aSourceWhoseOwnDataHasDivergedSpoilsNothing() throws {
        let cluster = try copying()
        // B is alone with the primary and then leads by itself: what d copies may be of no history.
        cluster.isolate("a")
        cluster.run(for: .seconds(1))
        cluster.crash("a")
        cluster.heal()
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil)
        cluster.boot("a")
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.follows("d"))
    }
}
