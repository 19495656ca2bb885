import Consensus
import Testing

@testable import Supervision

/// Which member may clone the primary (protocol: Rejoining).
@Suite struct CloneTurnTests {
    private func primary(
        with asking: [MemberID], copying: [MemberID] = [], far: [MemberID] = []
    ) -> Node {
        let members: [MemberID] = ["a", "b", "c", "d", "e"]
        let document = Founders.document(
            members.map { id in
                var member = Founders.member(id)
                if far.contains(id) { member.region = "west" }
                return member
            })
        let stage = Stage()
        stage.begin(as: "a", with: document, armed: 4)
        guard var node = stage.node else { fatalError("the stage has no node") }
        hear(asking, copying: copying, &node)
        return node
    }

    private func hear(_ asking: [MemberID], copying: [MemberID] = [], _ node: inout Node) {
        for member in ["b", "c", "d", "e"] as [MemberID] {
            var report = MemberReport(
                dataState: asking.contains(member) ? .cloning : .valid, state: .cloning, role: .none,
                streaming: false, frozenTerm: 0,
                agentVersion: "1")
            report.copying = copying.contains(member)
            node.peers.heard(ReceivedMemberReport(member: member, report: report, at: node.now))
        }
    }

    @Test func twoAtATimeInTheOrderOfAsking() {
        var node = primary(with: ["d", "e"])
        #expect(node.shareCloneTurns() == ["d", "e"])
        hear(["b", "c", "d", "e"], &node)
        #expect(node.shareCloneTurns() == ["d", "e"])
        // e is done.
        hear(["b", "c", "d"], copying: ["d"], &node)
        #expect(node.shareCloneTurns() == ["d", "b"])
    }

    @Test func farCopiesKeepNobodyOfThePrimaryRegionWaiting() {
        var node = primary(with: ["d", "e"], copying: ["d", "e"], far: ["c", "d", "e"])
        #expect(node.shareCloneTurns() == ["d", "e"])
        hear(["b", "c", "d", "e"], copying: ["d", "e"], &node)
        #expect(node.shareCloneTurns() == ["d", "e", "b"])
    }

    @Test func whoHasBegunCountsAlsoWhenNobodyHereGaveItATurn() {
        var node = primary(with: ["b", "c", "d"], copying: ["c", "d"])
        #expect(node.shareCloneTurns() == ["c", "d"])
    }

    @Test func aTurnThatIsNotUsedPassesOn() {
        var node = primary(with: ["b", "c", "d"])
        #expect(node.shareCloneTurns() == ["b", "c"])
        _ = node.step(.tick, at: node.now + .seconds(31))
        hear(["b", "c", "d"], copying: ["c"], &node)
        #expect(node.shareCloneTurns() == ["c", "d"])
        _ = node.step(.tick, at: node.now + .seconds(31))
        hear(["b", "c", "d"], copying: ["c"], &node)
        #expect(node.shareCloneTurns() == ["c", "b"])
    }

    @Test func whoseLogWasOutrunHasATurnBeforeItGivesItsDataUp() {
        var node = primary(with: ["b"])
        var heard = node.peers.reports[0]
        heard.report.dataState = .valid
        node.peers.heard(heard)
        #expect(node.shareCloneTurns() == [])
        heard.report.asksToCopy = true
        node.peers.heard(heard)
        #expect(node.shareCloneTurns() == ["b"])
    }

    @Test(
        arguments: [
            (["d", "a"], true), (["d", "c", "a"], false), (["d"], false),
        ] as [([MemberID], Bool)])
    func whoLostItsLogWaitsForNobodyFarAway(_ copiers: [MemberID], _ isNext: Bool) {
        var node = primary(with: [], far: ["d"])
        var beacon = PrimaryAnnouncement(term: node.term, sequence: 1)
        beacon.copiers = copiers
        _ = node.peers.heard(beacon, at: node.now)
        #expect(node.isNextToClone == isNext)
    }

    @Test func aCloneThatWaitsForItsMachineDoesNotKeepItsTurn() throws {
        var node = primary(with: [])
        let document = try #require(node.document)
        let (me, source) = (document.members[0], document.members[1])
        let plan = ClonePlan(
            member: me.id, source: document.upstream(for: me, named: "a", from: source, on: 1),
            systemIdentifier: 7,
            configuration: try #require(node.view.asStandby))
        _ = node.jobs.start(.clone(plan), at: .zero)
        let job = try #require(node.jobs.foreground?.id)
        _ = node.jobs.progressed(job, "the locale de_DE", isWaiting: true, at: .zero)
        #expect(node.ownReport().copying == nil)
        _ = node.jobs.progressed(job, "12 of 40 MB", isWaiting: false, at: .zero)
        #expect(node.ownReport().copying == true)
    }
}
