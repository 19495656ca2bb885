import Consensus
import Testing

@testable import Supervision

/// Where sessions that only read are sent.
@Suite struct ReadTests {
    /// As node `me` of the cluster a (the primary), b, c and d; a, b and c are in one region.
    private func node(
        at me: MemberID, _ change: (inout [MemberID: MemberReport], inout ClusterDocument) -> Void
    ) throws -> Node {
        let names: [MemberID] = ["a", "b", "c", "d"]
        var document = Founders.document(names.map(Founders.member))
        document.members[3].region = "far"
        var reports: [MemberID: MemberReport] = [:]
        for name in names {
            reports[name] = MemberReport(
                dataState: .valid, state: .started, role: name == "a" ? .primary : .replica, streaming: true,
                frozenTerm: 0, agentVersion: "1")
            reports[name]?.replayed = LSN(900)
        }
        change(&reports, &document)
        let stage = Stage()
        stage.begin(as: me, with: document, armed: 1)
        var node = try #require(stage.node)
        node.peers.primaryReached(WALPosition(timeline: 1, lsn: LSN(1000)), at: stage.now)
        for (member, report) in reports {
            node.peers.heard(ReceivedMemberReport(member: member, report: report, at: stage.now))
        }
        return node
    }

    private func choice(
        at me: MemberID,
        _ change: (inout [MemberID: MemberReport], inout ClusterDocument) -> Void = { _, _ in }
    ) throws -> MemberID? {
        try node(at: me, change).standbyForReads(within: 100)?.id
    }

    @Test func theNearestStandbyThatKeepsUpIsTaken() throws {
        #expect(try choice(at: "a") == "b")
        // Its own Postgres is not up on this stage.
        #expect(try choice(at: "b") == "c")
        #expect(try choice(at: "c") == "b")
        #expect(try choice(at: "a") { reports, _ in reports["b"]?.replayed = LSN(899) } == "c")
        #expect(try choice(at: "a") { reports, _ in reports["b"]?.state = .joining } == "c")
        #expect(try choice(at: "a") { _, document in document.members[1].tags = ["noloadbalance"] } == "c")
        let lonely = try choice(at: "a") { reports, _ in
            for name: MemberID in ["b", "c"] { reports[name]?.dataState = .cloning }
        }
        #expect(lonely == "d")
        let nobody = try choice(at: "a") { reports, _ in
            for name: MemberID in ["b", "c", "d"] { reports[name] = nil }
        }
        #expect(nobody == nil)
    }

    @Test func anUnknownLagIsWithinNoLimit() throws {
        var node = try self.node(at: "b") { _, _ in }
        var other = try #require(node.peers.report(of: "c"))
        _ = node.step(.tick, at: node.now + .seconds(29))
        #expect(!node.refusesReads(within: 100))
        _ = node.step(.tick, at: node.now + .seconds(2))
        #expect(node.refusesReads(within: 100) && !node.refusesReads(within: 1 << 40))
        other.at = node.now
        other.report.position = WALPosition(timeline: 1, lsn: LSN(1000))
        node.peers.heard(other)
        // A standby that streams has a primary, which may have written anything.
        #expect(node.standbyForReads(within: 100) == nil)
        #expect(node.status(at: node.now).members.allSatisfy { $0.lagBytes == nil })
        other.report.streaming = false
        for member: MemberID in ["c", "d"] {
            other.member = member
            node.peers.heard(other)
        }
        #expect(node.standbyForReads(within: 100)?.id == "c")
    }

    @Test func whoStreamsComesFirstInItsRegion() throws {
        #expect(try choice(at: "a") { reports, _ in reports["b"]?.streaming = false } == "c")
        let inAFailover = try choice(at: "a") { reports, _ in
            for name: MemberID in ["b", "c"] { reports[name]?.streaming = false }
        }
        #expect(inAFailover == "b")
    }

    @Test(arguments: [(UInt64(950), "b"), (951, "c")])
    func nobodyReadsOnABranchThatWasGivenUp(_ end: UInt64, _ expected: String) throws {
        let chosen = try choice(at: "a") { reports, document in
            var second = TimelineRecord(epoch: 2, timeline: 2, parent: 1, member: "a", status: .open)
            second.switchLSN = LSN(950)
            document.append(TimelineRecord(epoch: 1, timeline: 1, parent: nil, member: "b", status: .open))
            document.append(second)
            document.primary = PrimaryRecord(member: "a", epoch: 2, timeline: 2)
            reports["b"]?.position = WALPosition(timeline: 1, lsn: LSN(end))
        }
        #expect(chosen?.name == expected)
    }

    /// Whoever is silent would only keep a cancel waiting.
    @Test func cancelsGoToTheOtherStandbysThatAreHeard() throws {
        let node = try node(at: "a") { reports, document in
            reports["c"] = nil
            document.append(TimelineRecord(epoch: 1, timeline: 1, parent: nil, member: "a", status: .open))
            document.primary = PrimaryRecord(member: "a", epoch: 1, timeline: 1)
        }
        let nearest = node.standbyForReads(within: 100)
        #expect(nearest?.id == "b")
        #expect(node.reachableStandbys(besides: nearest).map(\.id) == ["d"])
    }
}
