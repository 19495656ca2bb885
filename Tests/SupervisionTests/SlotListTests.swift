import Consensus
import FoundationEssentials
import Testing

@testable import Supervision

@Suite struct SlotListTests {
    private func slot(_ name: String, at place: UInt64 = 100, isFailover: Bool = false) -> LogicalSlot {
        var slot = LogicalSlot(
            name: name, database: "shop", plugin: "p", confirmed: LSN(place), catalogXmin: TransactionID(7))
        (slot.isTwoPhase, slot.isFailover, slot.copy) = (false, isFailover, SlotCopyState(provenIn: "e1"))
        return slot
    }

    private func told(_ slots: [LogicalSlot]) throws -> SlotReport {
        var telling = SlotListPublisher()
        telling.tell(SlotReport(era: "e1", logical: slots), term: 3)
        return try #require(telling.report)
    }

    @Test func slotsPastTheLimitAreNamedAndTheMessageStaysBounded() throws {
        let names = (1000..<6000).map { String(repeating: "s", count: 59) + String($0) }
        let few = try told(names.prefix(PrimarySlotList.limit + 2).map { slot($0) })
        #expect(few.logical.count == PrimarySlotList.limit)
        #expect(few.uncarried == Array(names[PrimarySlotList.limit..<PrimarySlotList.limit + 2]))
        let many = try told(names.map { slot($0) })
        let rest = try #require(many.uncarried)
        #expect(rest.last == "(\(names.count - PrimarySlotList.limit - rest.count + 1) more)")
        #expect(try JSONEncoder().encode(many).count < 80_000)
    }

    @Test func onlyANewSlotMakesASwitchoverWaitForTheStandbysWord() {
        var telling = SlotListPublisher()
        telling.tell(SlotReport(era: "e1", logical: [slot("a"), slot("b")]), term: 3)
        let first = telling.revision
        telling.tell(SlotReport(era: "e1", logical: [slot("a"), slot("b")]), term: 3)
        #expect(telling.revision == first)
        telling.tell(SlotReport(era: "e1", logical: [slot("a", at: 200)]), term: 3)
        #expect((telling.revision, telling.requiredRevision) == (first + 1, first))
        telling.tell(SlotReport(era: "e1", logical: [slot("a", at: 200, isFailover: true)]), term: 3)
        #expect(telling.requiredRevision == first + 2)
    }

    @Test func theFinalListMovesNoSlotBack() {
        var telling = SlotListPublisher()
        telling.tell(SlotReport(era: "e1", logical: [slot("a", at: 300), slot("b")]), term: 3)
        telling.publishFinal(SlotReport(era: "e1", logical: [slot("a"), slot("b", at: 200)]), term: 3)
        #expect(telling.report?.logical.map(\.confirmed) == [LSN(300), LSN(200)])
    }

    @Test func heartbeatsCarryTheListOnlyUntilEveryMemberHasIt() throws {
        let stage = Stage()
        let members: [MemberID] = ["a", "b", "c"]
        stage.begin(as: "a", with: Founders.document(members.map(Founders.member)), armed: 4)
        var node = try #require(stage.node)
        let found = SlotReport(era: "e1", logical: (0..<100).map { slot("s\($0)") })
        node.slots.roundEnded(finding: found, begun: node.now, term: node.term, at: node.now)
        func told(when heard: [UInt64?]) throws -> SlotReport {
            for (member, revision) in zip(members.dropFirst(), heard) {
                var report = node.ownReport()
                report.heardSlots = revision
                node.peers.heard(ReceivedMemberReport(member: member, report: report, at: node.now))
            }
            return try #require(node.slotReportForHeartbeat)
        }
        let revision = node.slots.telling.revision
        #expect(try told(when: [revision, 0]).logical.count == 100)
        let brief = try told(when: [revision, revision])
        #expect(brief.logical.isEmpty && brief.era == nil && brief.revision == revision)
    }

    @Test func theSeparateFailoverSlotsOfRelease06AreListed() throws {
        var report = try told([slot("a")])
        report.failover = [slot("f", at: 200, isFailover: true)]
        let copies = [slot("a"), slot("f", isFailover: true)]
        let plan = PrimarySlotList(report, timeline: 1).care(atPromotionOf: copies)
        #expect(plan.advance.map(\.slot) == ["f"] && plan.drop.isEmpty)
    }

    @Test func aPromotionDropsCopiesOfOtherSlotsAndLeavesAUsersOwn() throws {
        var (twoPhase, own) = (slot("b"), slot("own"))
        twoPhase.isTwoPhase = true
        own.copy = nil
        let list = PrimarySlotList(try told([slot("a"), twoPhase]), timeline: 1)
        let care = list.care(atPromotionOf: [slot("a"), slot("b"), slot("gone"), own])
        #expect(care.drop == ["b", "gone"])
        #expect(care.advance.isEmpty)
    }
}
