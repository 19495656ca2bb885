import FoundationEssentials
import Testing

@testable import Supervision

@Suite struct ReasonTests {
    @Test func anAnswerKeepsItsReleasedFormAndReadsLaterCodes() throws {
        let json = #"{"verdict":"accepted","lines":["warning: a loss","a step"],"reasonCode":"later"}"#
        let answer = try JSONDecoder().decode(CommandAnswer.self, from: Data(json.utf8))
        #expect(answer.content == [.warning("a loss"), .plain("a step")] && answer.reasonCode == .other)
        let again = String(decoding: try JSONEncoder().encode(answer), as: UTF8.self)
        #expect(again.contains(#""lines":["warning: a loss","a step"]"#))
    }
}
