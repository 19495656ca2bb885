import Consensus
import Supervision
import Testing

@Suite struct ClockAgreementTests {
    private func hearing(_ offsets: [Int64]) -> ClockAgreement {
        var agreement = ClockAgreement(own: 0)
        agreement.heard(offsets.enumerated().map { (MemberID("pg\($0)"), $1) }, own: 0, at: .zero)
        return agreement
    }

    @Test func aClockNeedsMostOfThoseThatWereHeard() {
        #expect(ClockAgreement(own: 0).verdict(on: 0) == .unknown)
        #expect(hearing([60, 7200]).verdict(on: 0) == .agreed)
        #expect(hearing([61, 7200]).verdict(on: 0) == .disputed(ahead: -61, of: "pg0"))
        #expect(hearing([-7200]).verdict(on: 0) == .disputed(ahead: 7200, of: "pg0"))
        #expect(hearing([0, 900, 900]).verdict(on: 0) == .disputed(ahead: -900, of: "pg1"))
    }

    @Test func aStepShowsBeforeTheOthersAreAskedAgain() {
        #expect(hearing([0, 0]).verdict(on: 7200) == .disputed(ahead: 7200, of: "pg0"))
    }

    @Test func aMemberThatWasAloneAsksAgainBeforeItJudgesAStep() {
        var agreement = hearing([])
        #expect(agreement.verdict(on: 7200) == .unknown)
        agreement.heard([("pg2", 0)], own: 7200, at: .zero + .seconds(1))
        #expect(agreement.verdict(on: 7200) == .disputed(ahead: 7200, of: "pg2"))
    }

    @Test func aLoneMemberBelievesAStepThatLasts() {
        var agreement = hearing([])
        for seconds in [1000, 1599] {
            agreement.heard([], own: 7200, at: .zero + .seconds(seconds))
            #expect(agreement.verdict(on: 7200) == .stepped(by: 7200) && agreement.verdict(on: 0) == .agreed)
        }
        agreement.heard([], own: 7200, at: .zero + .seconds(1600))
        #expect(agreement.verdict(on: 7200) == .agreed)
    }
}
