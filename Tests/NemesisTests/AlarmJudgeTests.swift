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
