import Testing

@testable import Lab
@testable import Nemesis

@Suite struct AlarmJudgeTests {
    private func call(_ kind: String, _ member: String, ends: Bool = false) -> Pager.Call {
        Pager.Call(
            isAlarm: !ends, kind: kind, member: member, id: "\(kind)/\(member)", text: "about \(member)")
    }

    @Test func theTableNamesOnlyFaults() {
        #expect(
            Set(AlarmJudge.table.flatMap(\.faults)).subtracting(Nemesis.faultNames + Nemesis.drillNames) == []
        )
    }

    @Test func theTableOfCausesNamesOnlyFaults() {
        let named = Set(TruthJudge.causesOfFaults.flatMap(\.faults))
        #expect(named.subtracting(Nemesis.faultNames + Nemesis.drillNames) == [])
    }

    @Test func aDiagnosisMustFitTheFaultAndItsVictim() {
        let judge = TruthJudge(fault: "lose-standbys", victims: ["pg2", "pg3"])
        #expect(judge.complaints(about: [call("member-lost", "pg2"), call("no-quorum", "pg1")]) == [])
        for wrong in [
            call("member-lost", "pg1"), call("postgres-hung", "pg2"), call("of-a-later-release", "pg2"),
        ] {
            #expect(judge.complaints(about: [wrong]).count == 1)
        }
    }

    @Test(arguments: [
        ("pg1 is the primary again after 91 s of downtime: pg1 stopped responding", false),
        ("pg1: no commit has completed for 3 s: the disk hangs, or the standbys do not answer", false),
        ("pg2 took over from pg1: Postgres on pg2 has exited", false),
        ("pg1 took over from pg2: pg2 stopped responding", true),
        ("commits are blocked; possible causes: the disk hangs", true),
    ])
    func aTextMayStateOnlyWhatHappened(text: String, isRight: Bool) throws {
        let judge = TruthJudge(fault: "lose-standbys", victims: ["pg2", "pg3"])
        #expect(try judge.complaints(aboutTexts: [text]).isEmpty == isRight)
    }

    @Test(arguments: [
        ("writes commit again, after 1 s", true, false),
        ("writes commit again, after 90 s of downtime", true, true),
        ("pg2 took over from pg1 after at least 3 s of downtime: x", true, false),
        ("pg2 took over from pg1 after at least 3 s of downtime: x", false, true),
        ("clients can write again, after at least 2 min", false, false),
    ])
    func aStatedDurationIsWithinTwoSeconds(text: String, hasWitness: Bool, isRight: Bool) throws {
        let complaint = TruthJudge.complaint(
            about: text, stating: try #require(TruthJudge.downtime(in: text)),
            seen: .seconds(91) ... .seconds(91), hasWitness: hasWitness)
        #expect((complaint == nil) == isRight)
    }

    @Test func onlyTheRightAlarmWillDo() {
        func isWrong(_ fault: String, _ calls: Pager.Call...) -> Bool {
            AlarmJudge.complaint(about: AlarmJudge.due(after: fault), victim: "pg1", calls) != nil
        }
        #expect(!isWrong("power", call("member-lost", "pg1")) && !isWrong("switchover"))
        #expect(isWrong("power") && isWrong("power", call("member-lost", "pg2"), call("failover", "pg1")))
        #expect(isWrong("switchover", call("failover", "pg1")))
    }

    @Test func anAlarmBeginsOnceAndEndsOnce() {
        let (begins, ends) = (call("cut-off", "pg1"), call("cut-off", "pg1", ends: true))
        #expect(AlarmJudge.unpaired([begins, call("failover", "pg2"), ends]) == [])
        for calls in [[begins], [ends], [begins, begins, ends], [begins, ends, begins, ends]] {
            #expect(AlarmJudge.unpaired(calls).count == 1)
        }
    }

    @Test(arguments: [(73, false, true), (4, false, false), (4, true, true), (75, true, false)])
    func aDowntimeIsNearOrALowerBound(told: Int, isLowerBound: Bool, isRight: Bool) {
        let complaint = AlarmJudge.complaint(
            aboutDowntime: .seconds(told), isLowerBound: isLowerBound, seen: .seconds(73.5) ... .seconds(73.9)
        )
        #expect((complaint == nil) == isRight)
    }
}
