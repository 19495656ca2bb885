import Consensus
import Supervision
import Testing

@testable import Simulator

/// Where the rules wait for an operator, and what an override does (protocol: Overrides; A new generation).
@Suite("Overrides with consent")
struct OverrideTests {
    private func cluster(_ members: Int, _ change: (inout Options) -> Void = { _ in }) -> Cluster {
        let cluster = Cluster(members) { options in
            options.synchronousMode = .quorum
            change(&options)
        }
        expectWhole(cluster, within: .seconds(60))
        cluster.run(for: .seconds(3))
        return cluster
    }

    private func expectNobody(_ cluster: Cluster, for time: Duration = .seconds(60)) {
        #expect(cluster.run(within: .seconds(10)) { $0.primary == nil } != nil)
        #expect(cluster.run(within: time) { $0.primary != nil } == nil, "\(cluster.traceTail)")
    }

    private func expectPrimary(_ cluster: Cluster, _ member: MemberID) {
        let took = cluster.run(within: .seconds(60)) { $0.primary == member }
        #expect(took != nil, "\(cluster.complaint ?? "")\n\(cluster.traceTail)")
        let before = cluster.acknowledgedWrites
        cluster.run(for: .seconds(10))
        #expect(cluster.acknowledgedWrites > before, "\(cluster.traceTail)")
    }

    // row 40
    @Test func theOtherOfTwoThatMissedWritesLeadsByAWordOnly() throws {
        let cluster = cluster(3) { $0.witness = true }
        let primary = try #require(cluster.primary)
        let other: MemberID = primary == "a" ? "b" : "a"
        cluster.crash(other)
        let alone = cluster.run(within: .seconds(30)) {
            $0.document?.durability.current.members == [primary]
        }
        #expect(alone != nil)
        cluster.run(for: .seconds(5))
        cluster.crash(primary)
        cluster.boot(other)
        expectNobody(cluster)
        cluster.forceFailover(at: other)
        expectPrimary(cluster, other)
        #expect(cluster.document?.overrides.map(\.isPending) == [false])
        #expect(cluster.lostWrites > 0)
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.rewinds == 1)
    }

    // row 41
    @Test func theOtherOfTwoGoesOnWithoutTheOnlyVoter() throws {
        let cluster = cluster(2)
        let primary = try #require(cluster.primary)
        let other: MemberID = primary == "a" ? "b" : "a"
        #expect(cluster.document?.voters.current == [primary])
        cluster.crash(primary)
        expectNobody(cluster)
        cluster.forceFailover(at: other)
        expectNobody(cluster, for: .seconds(20))
        cluster.forceQuorum(at: other)
        expectPrimary(cluster, other)
        #expect(cluster.document?.members.map(\.id) == [other])
        cluster.boot(primary)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.document?.member(primary)?.incarnation == 2)
    }

    // row 31
    @Test func theOneThatRemembersGoesOnAndTakesInThoseThatLostTheirState() throws {
        let cluster = cluster(3)
        let left = try #require(cluster.primary)
        for member in (["a", "b", "c"] as [MemberID]) where member != left { cluster.replace(member) }
        expectNobody(cluster)
        cluster.forceQuorum(at: left)
        expectPrimary(cluster, left)
        expectWhole(cluster, within: .seconds(90))
        #expect(cluster.lostWrites == 0)
    }

    // row 59
    @Test func aRegionLeadsWhenThePrimaryRegionIsGone() throws {
        let cluster = cluster(3)
        cluster.join("d", region: "north")
        cluster.join("e", region: "north")
        expectWhole(cluster, within: .seconds(60))
        for member in ["a", "b", "c"] as [MemberID] { cluster.crash(member) }
        expectNobody(cluster)
        cluster.forceQuorum(at: "d")
        expectNobody(cluster, for: .seconds(20))
        cluster.forceQuorum(in: "north", at: "d")
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        #expect(cluster.document?.primaryRegion == "north")
        for member in ["a", "b", "c"] as [MemberID] { cluster.boot(member) }
        expectWhole(cluster, within: .seconds(120))
        #expect(["d", "e"].contains(cluster.primary))
    }

    @Test func anOldMajorityThatLivesIsFencedAndTakenBackWhenItHearsOfTheNewGeneration() throws {
        let cluster = cluster(3)
        let primary = try #require(cluster.primary)
        let alone = try #require((["a", "b", "c"] as [MemberID]).first { $0 != primary })
        cluster.isolate(alone)
        cluster.run(for: .seconds(30))
        cluster.forceQuorum(at: alone)
        let both = cluster.run(within: .seconds(60)) { $0.machine(alone).postgres.canAcknowledge }
        #expect(both != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(20))
        #expect(cluster.machine(primary).postgres.canAcknowledge, "nobody told it")
        cluster.heal()
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.primary == alone)
        #expect(cluster.rewinds + cluster.clones >= 2)
    }

    @Test func whoGoesOnAloneWaitsForALongerLeaseThatItHeardOfOnlyAsAWish() throws {
        let cluster = Cluster(3, lease: .seconds(20))
        expectWhole(cluster, within: .seconds(90))
        let old = try #require(cluster.primary)
        let others = (["a", "b", "c"] as [MemberID]).filter { $0 != old }
        let (lost, alone) = (others[0], others[1])
        func want(_ lease: Duration) {
            var change = SettingsChange()
            change.leaseMilliseconds = lease.milliseconds
            cluster.ask(.configure(change), of: old)
        }
        want(.seconds(1))
        #expect(cluster.run(within: .seconds(30)) { $0.document(of: alone)?.lease == .seconds(1) } != nil)
        // What was promised under the longer one ends by then.
        cluster.run(for: .seconds(21))
        want(.seconds(20))
        let heard = cluster.run(within: .seconds(5)) { cluster in
            let accepted = cluster.machine(alone).agent.durable.hard.accepted
            return accepted?.document.wantedLeaseMilliseconds != nil
        }
        #expect(heard != nil, "\(cluster.traceTail)")
        cluster.cutTo(alone)
        #expect(cluster.run(within: .seconds(5)) { $0.document?.lease == .seconds(20) } != nil)
        #expect(cluster.document(of: alone)?.lease == .seconds(1))
        // Until the old primary holds it.
        cluster.run(for: .seconds(1))
        cluster.isolate(old)
        cluster.crash(lost)
        cluster.run(for: .seconds(4))
        cluster.forceQuorum(at: alone)
        let took = cluster.run(within: .seconds(60)) { $0.machine(alone).postgres.canAcknowledge }
        #expect(took != nil, "\(cluster.traceTail)")
        #expect(cluster.primary == alone, "the old one wrote until its lease was over")
        #expect(cluster.violation == nil)
    }

    @Test func askedOnTwoNodesAtOnceTheyBecomeOneCluster() throws {
        let cluster = cluster(5)
        for member in ["a", "b", "c"] as [MemberID] { cluster.crash(member) }
        expectNobody(cluster)
        cluster.forceQuorum(at: "d")
        cluster.forceQuorum(at: "e")
        #expect(cluster.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(20))
        #expect(cluster.document?.members.map(\.id) == ["d", "e"])
        #expect(cluster.document?.generation == 2)
        // Once more changes nothing: somebody leads.
        cluster.forceQuorum(at: "e")
        for member in ["a", "b", "c"] as [MemberID] { cluster.boot(member) }
        expectWhole(cluster, within: .seconds(120))
        #expect(cluster.document?.generation == 2)
        #expect(cluster.lostWrites == 0)
    }

    @Test func whoeverWasForcedAndDiesGoesOnWithItWhenItIsBack() throws {
        let cluster = cluster(3)
        cluster.crash("a")
        cluster.crash("b")
        expectNobody(cluster)
        cluster.forceQuorum(at: "c")
        cluster.run(within: .seconds(5)) {
            $0.machine("c").agent.durable.hard.accepted?.document.generation == 2
        }
        cluster.crash("c")
        cluster.run(for: .seconds(5))
        cluster.boot("c")
        expectPrimary(cluster, "c")
    }

    @Test func whereBothSidesWereForcedTheLaterGenerationStays() throws {
        let cluster = cluster(5)
        cluster.crash("e")
        let sides: [[MemberID]] = [["a", "b"], ["c", "d"]]
        for one in sides[0] {
            for other in sides[1] {
                cluster.cut(one, other)
                cluster.cut(other, one)
            }
        }
        expectNobody(cluster)
        cluster.forceQuorum(at: "a")
        cluster.forceQuorum(at: "d")
        let both = cluster.run(within: .seconds(60)) { cluster in
            cluster.world.machines.count { $0.postgres.canAcknowledge } == 2
        }
        #expect(both != nil, "\(cluster.traceTail)")
        cluster.run(for: .seconds(10))
        let later = cluster.world.machines.filter { $0.postgres.canAcknowledge }
            .max { ($0.agent.node?.term ?? 0) < ($1.agent.node?.term ?? 0) }
        let side = try #require(sides.first { $0.contains(later?.id ?? "") })
        cluster.heal()
        cluster.boot("e")
        expectWhole(cluster, within: .seconds(180))
        #expect(side.contains(try #require(cluster.primary)))
    }
}
