import Testing

@testable import Config

struct ConfigurationFileTests {
    @Test(arguments: [
        ("zone\u{A0}= 'a'", "U+A0"), ("zone =\u{A0}'a'", "U+A0"), ("zone = 'a'\rregion = 'b'\r", "CR alone"),
    ])
    func aCharacterThatCannotBeSeenIsNamed(text: String, named: String) throws {
        let line = try #require(ConfigurationFile.parse(Array(text.utf8)).first)
        let problem = #expect(throws: ConfigurationFile.Problem.self) { try line.get() }
        #expect(problem?.text.contains(named) == true)
    }
}
