import Testing

@testable import Lab
@testable import Nemesis

@Suite struct ScarcityJudgeTests {
    private func alarm(_ id: String) -> [Pager.Call] {
        [Pager.Call(isAlarm: true, kind: "resource-exhausted", member: "pg1", id: id, text: "")]
    }

    @Test func aShortageOfProcessesMustCostNeitherThePrimaryNorItsSessions() {
        let judge = ScarcityJudge(resource: .processes, victim: "pg1", wasPrimary: true)
        let named = alarm("resource-exhausted/pg1/processes")
        #expect(judge.complaints(named, downtime: .seconds(1), primary: "pg1") == [])
        #expect(judge.complaints(named, downtime: .seconds(5), primary: "pg1").count == 1)
        #expect(judge.complaints(named, downtime: .seconds(1), primary: "pg2").count == 1)
        let wrong = alarm("resource-exhausted/pg1/memory")
        #expect(judge.complaints(wrong, downtime: .seconds(1), primary: "pg1").count == 1)
    }

    @Test func onlyAPrimaryMayTakeTheTimeOfAFailover() {
        let named = alarm("resource-exhausted/pg1/packet-size")
        let primary = ScarcityJudge(resource: .packetSize, victim: "pg1", wasPrimary: true)
        #expect(primary.complaints(named, downtime: .seconds(5), primary: "pg2") == [])
        #expect(primary.complaints(named, downtime: .seconds(7), primary: "pg1").count == 2)
        let standby = ScarcityJudge(resource: .packetSize, victim: "pg1", wasPrimary: false)
        #expect(standby.complaints(named, downtime: .seconds(5), primary: "pg2").count == 1)
    }
}
