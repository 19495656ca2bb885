import Testing

@testable import Nemesis

/// Histories in which one thing is wrong, and the same without it.
@Suite struct JudgeTests {
    private let rows = [
        ClientOperation("a", .insert, number: 1, .done), ClientOperation("a", .insert, number: 2, .unknown),
        ClientOperation("a", .insert, number: 3, .refused), ClientOperation("b", .insert, number: 4, .done),
    ]

    @Test(arguments: [
        ([1, 4], ""), ([4, 2, 1], ""), ([1, 2], "LOST: insert 4"), ([1, 4, 3], "INVENTED: 3"),
        ([1, 4, 5], "INVENTED: 5"), ([1, 4, 4], "twice"),
    ])
    func rowsAreThereOnceAndOnlyThoseThatWereAskedFor(_ found: [Int], _ complaint: String) {
        expect(Judges.inserts(rows, found: found), complaint)
    }

    @Test func nothingDoneAtAllIsNoProof() {
        expect(Judges.inserts([ClientOperation("a", .insert, number: 1, .unknown)], found: []), "no insert")
    }

    @Test(arguments: [([800], ""), ([790], "MONEY"), ([], "MONEY")])
    func moneyIsOnlyMoved(_ seen: [Int], _ complaint: String) {
        expect(Judges.accounts([ClientOperation("a", .read, seen: seen, .done)], total: 800), complaint)
    }

    private func lists(_ read: [Int], sent: Int, found: [Int]) -> [String] {
        let clientOperations = [
            ClientOperation("a", .append, key: 1, number: 1, seen: [1], .done, sent: 0, answered: 10),
            ClientOperation("b", .append, key: 1, number: 2, seen: [1, 2], .done, sent: 5, answered: 20),
            ClientOperation("c", .append, key: 1, number: 3, .unknown, sent: 5, answered: 40),
            ClientOperation("d", .read, key: 1, seen: read, .done, sent: sent, answered: 50),
        ]
        return Judges.lists(clientOperations, found: [1: found])
    }

    @Test(arguments: [
        ([1, 2], 30, [1, 2], ""), ([1, 2], 30, [1, 2, 3], ""), ([1], 15, [1, 2], ""), ([], 5, [1, 2], ""),
        ([1], 30, [1, 2], "OLD"), ([1, 2, 3], 30, [1, 2], "ORDER"), ([1, 2], 30, [2, 1], "ORDER"),
        ([1], 15, [1], "LOST: append 2"), ([1, 2], 30, [1, 2, 4], "INVENTED: 4"),
    ])
    func aListGrowsAtItsEndAndIsReadAsItIs(_ read: [Int], _ sent: Int, _ found: [Int], _ complaint: String) {
        expect(lists(read, sent: sent, found: found), complaint)
    }

    /// 2 was never acknowledged and is gone, and a reader at pg1 saw what `read` says.
    private func glimpse(
        _ read: [Int], at: Int = 50, next: ClientOperation.Outcome = .unknown, after kills: [PostmasterKill]
    ) -> (complaints: [String], excused: Int) {
        let clientOperations = [
            ClientOperation("a", .append, key: 1, number: 1, seen: [1], .done, sent: 0, answered: 10),
            ClientOperation("a", .append, key: 1, number: 2, .unknown, sent: 20, answered: 40),
            ClientOperation("b", .read, key: 1, seen: read, server: "pg1", .done, sent: 30, answered: at),
            ClientOperation("b", .read, key: 2, next, sent: at + 1, answered: at + 2),
        ]
        let (judged, excused) = DirtyReads.excuse(clientOperations, after: kills)
        return (Judges.lists(judged, found: [1: [1]]), excused)
    }

    /// Only a session that ended with its writer's may have seen it.
    @Test(arguments: [
        ([1, 2], 50, ClientOperation.Outcome.unknown, ""), ([1, 2], 50, .done, "ORDER"),
        ([1, 2], 2_000_000, .unknown, "ORDER"), ([7, 2], 50, .unknown, "ORDER"), ([2], 50, .unknown, "OLD"),
    ])
    func aDyingServerMayShowACommitThatWaited(
        _ read: [Int], _ at: Int, _ next: ClientOperation.Outcome, _ complaint: String
    ) {
        let kill = PostmasterKill(node: "pg1", began: 35, ended: 36)
        expect(glimpse(read, at: at, next: next, after: [kill]).complaints, complaint)
    }

    @Test(arguments: [
        ([PostmasterKill(node: "pg1", began: 35, ended: 36)], 1), ([], 0),
        ([PostmasterKill(node: "pg2", began: 35, ended: 36)], 0),
        ([PostmasterKill(node: "pg1", began: 45, ended: 46)], 0),
        ([PostmasterKill(node: "pg1", began: 60, ended: 61)], 0),
        ([PostmasterKill(node: "pg1", began: -3_000_000, ended: -2_000_000)], 0),
    ])
    func aDirtyReadIsExcusedOnlyAfterAFaultThatKilledThatPostmaster(
        _ kills: [PostmasterKill], _ excused: Int
    ) {
        let verdict = glimpse([1, 2], after: kills)
        #expect(verdict.excused == excused)
        expect(verdict.complaints, excused == 1 ? "" : "ORDER")
    }
}

/// One of the complaints has these words; with no words, there is no complaint.
func expect(_ complaints: [String], _ wanted: String, sourceLocation: SourceLocation = #_sourceLocation) {
    if wanted.isEmpty {
        #expect(complaints == [], sourceLocation: sourceLocation)
    } else {
        #expect(complaints.contains { $0.contains(wanted) }, "\(complaints)", sourceLocation: sourceLocation)
    }
}
