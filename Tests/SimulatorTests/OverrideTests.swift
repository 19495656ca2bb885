import Consensus
import Supervision
import Testing

@testable import Simulator

/// Where the rules wait for a person, and what his word does (protocol: Overrides; A new generation).
@Suite("Overrides with consent")
struct OverrideTests {
    private func herd(_ members: Int, _ change: (inout Options) -> Void = { _ in }) -> Herd {
        let herd = Herd(members) { options in
            options.synchronousMode = .quorum
            change(&options)
        }
        expectWhole(herd, within: .seconds(60))
        herd.run(for: .seconds(3))
        return herd
    }

    private func expectNobody(_ herd: Herd, for time: Duration = .seconds(60)) {
        #expect(herd.run(within: .seconds(10)) { $0.primary == nil } != nil)
        #expect(herd.run(within: time) { $0.primary != nil } == nil, "\(herd.traceTail)")
    }

    private func expectPrimary(_ herd: Herd, _ member: MemberID) {
        let took = herd.run(within: .seconds(60)) { $0.primary == member }
        #expect(took != nil, "\(herd.complaint ?? "")\n\(herd.traceTail)")
        let before = herd.acknowledgedWrites
        herd.run(for: .seconds(10))
        #expect(herd.acknowledgedWrites > before, "\(herd.traceTail)")
    }

    // row 40
    @Test func theOtherOfTwoThatMissedWritesLeadsByAWordOnly() throws {
        let herd = herd(3) { $0.witness = true }
        let primary = try #require(herd.primary)
        let other: MemberID = primary == "a" ? "b" : "a"
        herd.crash(other)
        let alone = herd.run(within: .seconds(30)) {
            $0.document?.durability.current.members == [primary]
        }
        #expect(alone != nil)
        herd.run(for: .seconds(5))
        herd.crash(primary)
        herd.boot(other)
        expectNobody(herd)
        herd.forceFailover(at: other)
        expectPrimary(herd, other)
        #expect(herd.document?.overrides.map(\.isPending) == [false])
        #expect(herd.lostWrites > 0)
        herd.boot(primary)
        expectWhole(herd, within: .seconds(90))
        #expect(herd.rewinds == 1)
    }

    // row 41
    @Test func theOtherOfTwoGoesOnWithoutTheOnlyVoter() throws {
        let herd = herd(2)
        let primary = try #require(herd.primary)
        let other: MemberID = primary == "a" ? "b" : "a"
        #expect(herd.document?.voters.current == [primary])
        herd.crash(primary)
        expectNobody(herd)
        herd.forceFailover(at: other)
        expectNobody(herd, for: .seconds(20))
        herd.forceQuorum(at: other)
        expectPrimary(herd, other)
        #expect(herd.document?.members.map(\.id) == [other])
        herd.boot(primary)
        expectWhole(herd, within: .seconds(90))
        #expect(herd.document?.member(primary)?.incarnation == 2)
    }

    // row 31
    @Test func theOneThatRemembersGoesOnAndTakesInThoseThatLostTheirState() throws {
        let herd = herd(3)
        let left = try #require(herd.primary)
        for member in (["a", "b", "c"] as [MemberID]) where member != left { herd.replace(member) }
        expectNobody(herd)
        herd.forceQuorum(at: left)
        expectPrimary(herd, left)
        expectWhole(herd, within: .seconds(90))
        #expect(herd.lostWrites == 0)
    }

    // row 59
    @Test func aRegionLeadsWhenThePrimaryRegionIsGone() throws {
        let herd = herd(3)
        herd.join("d", region: "north")
        herd.join("e", region: "north")
        expectWhole(herd, within: .seconds(60))
        for member in ["a", "b", "c"] as [MemberID] { herd.crash(member) }
        expectNobody(herd)
        herd.forceQuorum(at: "d")
        expectNobody(herd, for: .seconds(20))
        herd.forceQuorum(in: "north", at: "d")
        #expect(herd.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(herd.traceTail)")
        #expect(herd.document?.primaryRegion == "north")
        for member in ["a", "b", "c"] as [MemberID] { herd.boot(member) }
        expectWhole(herd, within: .seconds(120))
        #expect(["d", "e"].contains(herd.primary))
    }

    @Test func anOldMajorityThatLivesIsFencedAndTakenBackWhenItHearsOfTheNewGeneration() throws {
        let herd = herd(3)
        let primary = try #require(herd.primary)
        let alone = try #require((["a", "b", "c"] as [MemberID]).first { $0 != primary })
        herd.isolate(alone)
        herd.run(for: .seconds(30))
        herd.forceQuorum(at: alone)
        let both = herd.run(within: .seconds(60)) { $0.machine(alone).postgres.canAcknowledge }
        #expect(both != nil, "\(herd.traceTail)")
        herd.run(for: .seconds(20))
        #expect(herd.machine(primary).postgres.canAcknowledge, "nobody told it")
        herd.heal()
        expectWhole(herd, within: .seconds(120))
        #expect(herd.primary == alone)
        #expect(herd.rewinds + herd.clones >= 2)
    }

    @Test func whoGoesOnAloneWaitsForALongerLeaseThatItHeardOfOnlyAsAWish() throws {
        let herd = Herd(3, lease: .seconds(20))
        expectWhole(herd, within: .seconds(90))
        let old = try #require(herd.primary)
        let others = (["a", "b", "c"] as [MemberID]).filter { $0 != old }
        let (lost, alone) = (others[0], others[1])
        func want(_ lease: Duration) {
            var change = SettingsChange()
            change.leaseMilliseconds = lease.milliseconds
            herd.ask(.configure(change), of: old)
        }
        want(.seconds(1))
        #expect(herd.run(within: .seconds(30)) { $0.document(of: alone)?.lease == .seconds(1) } != nil)
        // What was promised under the longer one ends by then.
        herd.run(for: .seconds(21))
        want(.seconds(20))
        let heard = herd.run(within: .seconds(5)) { herd in
            let accepted = herd.machine(alone).agent.durable.hard.accepted
            return accepted?.document.wantedLeaseMilliseconds != nil
        }
        #expect(heard != nil, "\(herd.traceTail)")
        herd.cutTo(alone)
        #expect(herd.run(within: .seconds(5)) { $0.document?.lease == .seconds(20) } != nil)
        #expect(herd.document(of: alone)?.lease == .seconds(1))
        // Until the old primary holds it.
        herd.run(for: .seconds(1))
        herd.isolate(old)
        herd.crash(lost)
        herd.run(for: .seconds(4))
        herd.forceQuorum(at: alone)
        let took = herd.run(within: .seconds(60)) { $0.machine(alone).postgres.canAcknowledge }
        #expect(took != nil, "\(herd.traceTail)")
        #expect(herd.primary == alone, "the old one wrote until its lease was over")
        #expect(herd.violation == nil)
    }

    @Test func askedOnTwoNodesAtOnceTheyBecomeOneHerd() throws {
        let herd = herd(5)
        for member in ["a", "b", "c"] as [MemberID] { herd.crash(member) }
        expectNobody(herd)
        herd.forceQuorum(at: "d")
        herd.forceQuorum(at: "e")
        #expect(herd.run(within: .seconds(60)) { $0.primary != nil } != nil, "\(herd.traceTail)")
        herd.run(for: .seconds(20))
        #expect(herd.document?.members.map(\.id) == ["d", "e"])
        #expect(herd.document?.generation == 2)
        // Once more changes nothing: somebody leads.
        herd.forceQuorum(at: "e")
        for member in ["a", "b", "c"] as [MemberID] { herd.boot(member) }
        expectWhole(herd, within: .seconds(120))
        #expect(herd.document?.generation == 2)
        #expect(herd.lostWrites == 0)
    }

    @Test func whoeverWasForcedAndDiesGoesOnWithItWhenItIsBack() throws {
        let herd = herd(3)
        herd.crash("a")
        herd.crash("b")
        expectNobody(herd)
        herd.forceQuorum(at: "c")
        herd.run(within: .seconds(5)) {
            $0.machine("c").agent.durable.hard.accepted?.document.generation == 2
        }
        herd.crash("c")
        herd.run(for: .seconds(5))
        herd.boot("c")
        expectPrimary(herd, "c")
    }

    @Test func whereBothSidesWereForcedTheLaterGenerationStays() throws {
        let herd = herd(5)
        herd.crash("e")
        let sides: [[MemberID]] = [["a", "b"], ["c", "d"]]
        for one in sides[0] {
            for other in sides[1] {
                herd.cut(one, other)
                herd.cut(other, one)
            }
        }
        expectNobody(herd)
        herd.forceQuorum(at: "a")
        herd.forceQuorum(at: "d")
        let both = herd.run(within: .seconds(60)) { herd in
            herd.world.machines.count { $0.postgres.canAcknowledge } == 2
        }
        #expect(both != nil, "\(herd.traceTail)")
        herd.run(for: .seconds(10))
        let later = herd.world.machines.filter { $0.postgres.canAcknowledge }
            .max { ($0.agent.node?.term ?? 0) < ($1.agent.node?.term ?? 0) }
        let side = try #require(sides.first { $0.contains(later?.id ?? "") })
        herd.heal()
        herd.boot("e")
        expectWhole(herd, within: .seconds(180))
        #expect(side.contains(try #require(herd.primary)))
    }
}
