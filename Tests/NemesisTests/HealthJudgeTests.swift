import Testing

@testable import Nemesis

/// Histories in which the cluster says something untrue of its health, and the same without it.
@Suite struct HealthJudgeTests {
    private static let second = 1_000_000
    private let edit = Fact.unannounced(what: "an edit", ended: 10 * second)

    private func look(at seconds: Int, isGreen: Bool = true, isOvertaken: Bool = false) -> Fact {
        .look(
            Fact.Look(
                node: "pg1", at: seconds * Self.second, isGreen: isGreen, failures: ["refused"],
                wasOvertaken: isOvertaken))
    }

    private func loss(at seconds: Int = 30, wasGreen: Bool = true, writes: Bool, hasStandby: Bool) -> Fact {
        .loss(
            Fact.Loss(
                node: "pg1", at: seconds * Self.second, promise: "pg2 takes over", owesStandby: wasGreen,
                failures: writes ? [] : ["refused"], hasSynchronousStandby: hasStandby))
    }

    private func order(isBad: Bool = false, refusal: String? = nil, isGreen: Bool = false) -> Fact {
        .order(
            Fact.Order(
                words: "config set a=b", at: 20 * Self.second, isBad: isBad, refusal: refusal,
                isGreenAfterwards: isGreen))
    }

    /// The first words of each complaint.
    private func verdicts(_ facts: Fact...) -> [String] {
        HealthJudge.complaints(facts).map { complaint in String(complaint.prefix { $0 != ":" }) }
    }

    @Test func aGreenClusterLetsNewClientsWrite() {
        #expect(verdicts(.look(Fact.Look(node: "pg1", at: 0, isGreen: true))).isEmpty)
        #expect(verdicts(look(at: 1)) == ["FALSE HEALTH"])
        #expect(verdicts(look(at: 1, isGreen: false)).isEmpty)
        #expect(verdicts(look(at: 1, isOvertaken: true)).isEmpty)
    }

    @Test func anUnannouncedChangeHasFifteenSecondsAndACommandHasNone() {
        #expect(verdicts(edit, look(at: 24)).isEmpty)
        #expect(verdicts(edit, look(at: 25)) == ["FALSE HEALTH"])
        #expect(verdicts(order(), look(at: 20)) == ["FALSE HEALTH"])
    }

    @Test func checkingAtOnceEndsTheGraceOfEarlierChangesOnly() {
        #expect(verdicts(edit, .checked(began: 11 * Self.second), look(at: 12)) == ["FALSE HEALTH"])
        #expect(verdicts(.checked(began: 9 * Self.second), edit, look(at: 12)).isEmpty)
        #expect(verdicts(edit, .checked(began: 40 * Self.second), look(at: 41)) == ["FALSE HEALTH"])
    }

    @Test func oneComplaintStandsForTheLooksOfARound() {
        let recovery = Fact.recovery(Fact.Recovery(at: 3 * Self.second))
        #expect(verdicts(look(at: 1), look(at: 2), recovery, look(at: 4)).count == 2)
    }

    @Test func aPromisedLossIsBorneWithASynchronousStandby() {
        #expect(verdicts(loss(writes: true, hasStandby: true)).isEmpty)
        #expect(verdicts(loss(writes: false, hasStandby: false)) == ["NOT BORNE"])
        #expect(verdicts(loss(writes: true, hasStandby: false)) == ["ONE COPY"])
        #expect(verdicts(edit, loss(at: 12, writes: false, hasStandby: false)).isEmpty)
    }

    @Test func aClusterThatIsNotGreenPromisesWritesAndNoStandby() {
        #expect(verdicts(loss(wasGreen: false, writes: true, hasStandby: false)).isEmpty)
        #expect(verdicts(loss(wasGreen: false, writes: false, hasStandby: false)) == ["NOT BORNE"])
    }

    @Test func aBadCommandIsRefusedOrReported() {
        #expect(verdicts(order(isBad: true, refusal: "no")).isEmpty)
        #expect(verdicts(order(isBad: true, isGreen: false)).isEmpty)
        #expect(verdicts(order(isBad: true, isGreen: true)) == ["ACCEPTED"])
    }

    @Test func aGoodCommandIsRefusedOnlyByAHarmedCluster() {
        let (refused, recovery) = (order(refusal: "no"), Fact.recovery(Fact.Recovery(at: 15 * Self.second)))
        #expect(verdicts(refused) == ["REFUSED"])
        #expect(verdicts(edit, refused).isEmpty)
        #expect(verdicts(order(isBad: true), refused).isEmpty)
        #expect(verdicts(order(isBad: true, refusal: "no"), refused) == ["REFUSED"])
        #expect(verdicts(edit, recovery, refused) == ["REFUSED"])
    }

    @Test func aMendedClusterIsGreenAgain() {
        #expect(verdicts(.recovery(Fact.Recovery(at: 1))).isEmpty)
        #expect(
            verdicts(edit, .recovery(Fact.Recovery(at: 1, failures: ["pg2 is not ready"]))) == ["NOT GREEN"])
    }

    /// 1 is from before an upgrade, 2 from during it, 3 from the new version, and 4 from a later upgrade.
    @Test(arguments: [
        ([1, 2, 4], ""), ([1, 4], "LOST: insert 2"), ([1, 2], "LOST: insert 4"),
        ([1, 2, 3, 4], "INVENTED: 3"),
    ])
    func aRollbackDiscardsTheWritesOfTheNewVersionAndNoOthers(_ found: [Int], _ complaint: String) {
        let clientOperations = zip(1..., [15, 15, 18, 18]).map { number, major in
            var operation = ClientOperation("a", .insert, number: number, .done, sent: number * 10)
            operation.major = major
            return operation
        }
        let survivors = Rollback.survivors(
            of: clientOperations, after: [Rollback(major: 18, began: 15, ended: 35)])
        expect(Judges.inserts(survivors, found: found), complaint)
    }

    @Test(arguments: [([1], ""), ([1, 2, 3, 4], ""), ([2, 3], "LOST: insert 1")])
    func aRestoredCopyHasWhatWasAcknowledgedBefore(_ found: [Int], _ complaint: String) {
        let clientOperations = [
            ClientOperation("a", .insert, number: 1, .done, answered: 5),
            ClientOperation("a", .insert, number: 2, .unknown),
            ClientOperation("a", .insert, number: 3, .done, answered: 15),
        ]
        expect(Judges.restore(clientOperations, began: 10, found: found), complaint)
    }

    @Test(arguments: [([1], ""), ([1, 2], ""), ([2], "LOST: insert 1"), ([1, 3], "INVENTED: 3")])
    func aCopyOfAMomentHasWhatCameBeforeAndNothingLater(_ found: [Int], _ complaint: String) {
        let clientOperations = [
            ClientOperation("a", .insert, number: 1, .done, sent: 0, answered: 50_000),
            ClientOperation("a", .insert, number: 2, .done, sent: 90_000, answered: 120_000),
            ClientOperation("a", .insert, number: 3, .done, sent: 130_000, answered: 140_000),
        ]
        expect(Judges.restore(clientOperations, to: 100_000, found: found), complaint)
    }

    @Test func noOperationHasTheNameOfAnotherOrOfAFault() {
        let names = Nemesis.faultNames + Nemesis.operationNames
        #expect(Set(names).count == names.count)
    }
}
