import Testing

@testable import Config

struct ConfigurationFileTests {
    @Test(arguments: [
        ("zone\u{A0}= 'a'", "U+A0"), ("zone =\u{A0}'a'", "U+A0"),
    ])
    func aCharacterThatCannotBeSeenIsNamed(text: String, named: String) throws {
        let line = try #require(ConfigurationFileParser.parse(Array(text.utf8)).first)
        let problem = #expect(throws: ConfigurationFileParser.Problem.self) { try line.get() }
        #expect(problem?.text.contains(named) == true)
    }

    @Test(arguments: ["\n", "\r\n"]) func eachLineEndCounts(_ end: String) throws {
        let text = ["# the node", "zone = 'a' # first", "", "region = b", ""].joined(separator: end)
        let lines = try ConfigurationFileParser.parse(Array(text.utf8)).map { try $0.get() }
        #expect(
            lines == [.init(number: 2, key: "zone", value: "a"), .init(number: 4, key: "region", value: "b")])
    }

    @Test func theRecordOfAnAgentKeepsEachValue() {
        var changed = Configuration.standard
        for setting in Setting.all where setting.key != "standby_source" {
            if let example = setting.example { #expect(changed.take(example, for: setting) == nil) }
        }
        for (running, filed) in [(changed, Configuration.standard), (.standard, changed)] {
            #expect(filed.withValues(ofRecord: running.record + "later set 1\n").changes(to: running) == [])
        }
    }
}
