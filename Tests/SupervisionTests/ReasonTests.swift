import Consensus
import FoundationEssentials
import Testing

@testable import Supervision

@Suite struct ReasonTests {
    private func heard(_ unfit: String, _ code: ReasonCode?) -> ReasonCode? {
        var report = MemberReport(
            dataState: .valid, state: .started, role: .replica, streaming: true, frozenTerm: 0,
            agentVersion: "1")
        (report.unfit, report.unfitCode) = (unfit, code)
        var peers = PeerTable(now: .zero)
        peers.heard(ReceivedMemberReport(member: "b", report: report, at: .zero))
        return peers.report(of: "b")?.report.unfitCode
    }

    @Test func onlyASentenceWithoutACodeIsTranslated() {
        #expect(heard("it has just started and waits", nil) == .bootWait)
        #expect(heard("it has not finished cloning", nil) == .temporary)
        #expect(heard("its disk is full", nil) == .other)
        #expect(heard("it has just started to fail", .other) == .other)
        #expect(heard("any words", .bootWait) == .bootWait)
    }

    @Test func anAnswerKeepsItsReleasedFormAndReadsLaterCodes() throws {
        let json = #"{"verdict":"accepted","lines":["warning: a loss","a step"],"reasonCode":"later"}"#
        let answer = try JSONDecoder().decode(CommandAnswer.self, from: Data(json.utf8))
        #expect(answer.content == [.warning("a loss"), .plain("a step")] && answer.reasonCode == .other)
        let again = String(decoding: try JSONEncoder().encode(answer), as: UTF8.self)
        #expect(again.contains(#""lines":["warning: a loss","a step"]"#))
    }
}
