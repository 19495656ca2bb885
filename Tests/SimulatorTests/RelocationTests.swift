import Consensus
import TestSupport
import Testing

@testable import Simulator
@testable import Supervision

/// Machines that boot with new addresses (protocol: Joining and voters).
@Suite struct RelocationTests {
    private func moved(_ moving: Int, of members: Int, seed: UInt64 = 1) throws -> Cluster {
        let cluster = Cluster(members, lease: .seconds(2), seed: seed)
        try #require(cluster.run(within: .seconds(60)) { $0.isWhole } != nil)
        cluster.run(for: .seconds(2))
        let all = try #require(cluster.document).members.map(\.id)
        all.forEach(cluster.crash)
        for member in all.prefix(moving) { cluster.move(member, to: "\(member.name).new") }
        all.forEach(cluster.boot)
        return cluster
    }

    private func expectWhole(_ cluster: Cluster, moved: Int) {
        let done = cluster.run(within: .seconds(90)) {
            $0.isWhole && $0.document?.members.count { $0.address.hasSuffix(".new") } == moved
        }
        #expect(done != nil, "\(cluster.complaint ?? "") \(cluster.traceTail)")
        #expect(cluster.violation == nil && cluster.lostWrites == 0, "\(cluster.traceTail)")
    }

    @Test(arguments: [(1, 1), (2, 2), (2, 3), (3, 3), (4, 4), (3, 5), (5, 5)])
    func theyGoOnByThemselves(moving: Int, members: Int) throws {
        expectWhole(try moved(moving, of: members), moved: moving)
    }

    enum Phase: CaseIterable { case claimed, bound, agreed, elected, proposed }

    @Test(.tags(.sweep), arguments: Phase.allCases, ["a", "b", "c"] as [MemberID])
    func anyMachineMayBeLostInEachPhase(_ phase: Phase, _ lost: MemberID) throws {
        for moving in 2...3 {
            let cluster = try moved(moving, of: 3, seed: UInt64(moving))
            let reached = cluster.run(within: .seconds(60)) { cluster in
                cluster.world.machines.compactMap(\.agent.node).contains { $0.isIn(phase) }
            }
            try #require(reached != nil)
            cluster.crash(lost)
            cluster.run(for: .seconds(1))
            cluster.boot(lost)
            expectWhole(cluster, moved: moving)
        }
    }

    @Test func aVoterThatStayedGivesNoVoteToAnOriginalAfterItsRestart() throws {
        let cluster = try moved(2, of: 3)
        let told = cluster.run(within: .seconds(60)) {
            $0.machine("a").agent.node?.relocation.claims["c"]?.claim.agents != nil
        }
        try #require(told != nil)
        cluster.isolate("c")
        cluster.crash("c")
        cluster.boot("c")
        cluster.run(for: .seconds(10))
        let node = try #require(cluster.machine("c").agent.node)
        let original = Sender(member: "a", instance: cluster.machine("a").agent.durable.instance, nonce: 1)
        #expect(node.relocation.binding?.includes(original) == false)
        #expect(
            node.peers.links.map(\.host) == ["a.new", "b.new", "c.herd"], "a copy would find its original")
        cluster.heal()
        expectWhole(cluster, moved: 2)
    }

    @Test func withoutOneVoterOnlyAnOperatorGoesOn() throws {
        let cluster = try moved(3, of: 3)
        cluster.crash("c")
        #expect(cluster.run(within: .seconds(30)) { $0.leads("a") || $0.leads("b") } == nil)
        let blockage = try #require(cluster.explanation(by: "a")?.blockages.first)
        #expect(blockage.reason.contains("b is now at b.new") && blockage.reason.contains("c has not"))
        #expect(blockage.remedy?.contains("quorum force") == true)
        cluster.forceQuorum(at: "a")
        let done = cluster.run(within: .seconds(60)) {
            $0.primary != nil && ($0.follows("a") || $0.follows("b"))
        }
        #expect(done != nil && cluster.violation == nil, "\(cluster.traceTail)")
    }
}

extension Node {
    fileprivate func isIn(_ phase: RelocationTests.Phase) -> Bool {
        switch phase {
        case .claimed: !claimants.isEmpty
        case .bound: relocation.binding != nil
        case .agreed: relocation.isAgreed(by: me)
        case .elected: isLeader
        case .proposed: hard.accepted?.document.member("a")?.address == "a.new"
        }
    }
}
