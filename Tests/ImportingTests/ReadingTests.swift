import Testing

@testable import Importing

@Suite struct ReadingTests {
    @Test func mergesAndRepeatedKeysAreReadAsByPyYAML() throws {
        let reader = YAMLReader(
            """
            a: &a {x: 1, y: 1}
            b: &b {y: 2, z: 2}
            c: {x: 0, <<: [*a, *b]}
            d: {gone: 1}
            d: |
              one
              two
            """, path: "/p")
        let entries = try #require(try reader.document().entries)
        #expect(entries["c"]?.entries?.mapValues(\.integer) == ["x": 0, "y": 1, "z": 2])
        #expect(entries["d"]?.text == "one\ntwo" && reader.repeatedKeys == [5])
    }

    @Test(arguments: [
        ("name: a\nb:\n\tc: SECRET", "/p:3:1: this is not YAML"), ("a: 'SECRET\n", "begins in line 1"),
        ("name: *SECRET", "/p:1:7: this value begins with *"), ("name: !SECRET", "Patroni does not support"),
        ("a: &a [*a]", "no anchor"), ("name: {{ host }}", "template"),
        ("name: a\n---\nb: 1", "/p:2:1: a second"),
        ("a: {<<: 1}", "<< must be"), ("name: a\nb: \u{1}", "/p:2:4:"), ("# nothing", "it is empty"),
        ("node_id=1", "key: value"), ("services: {}", "no scope"), ("a\0", "not UTF-8 text"),
    ])
    func aMistakeIsNamedWithItsPlace(text: String, words: String) {
        let said = refusal { try Disk(["/p": text]).patroni() }
        #expect(said.contains(words), "\(said)")
    }

    @Test func depthAndAliasesHaveLimits() {
        func said(_ text: String) -> String { refusal { try Disk(["/p": text]).patroni() } }
        #expect(said("a: " + String(repeating: "[", count: 100_000)).contains("32 levels deep"))
        let chain = (1...40).map { "a\($0): &a\($0) [*a\($0 - 1)]\n" }.joined()
        #expect(said("a0: &a0 x\n" + chain).contains("32 levels deep"))
        let doubling = (1...20).map { "a\($0): &a\($0) [*a\($0 - 1), *a\($0 - 1)]\n" }.joined()
        #expect(said("a0: &a0 x\n" + doubling).contains("aliases are expanded"))
    }

    @Test(arguments: ["patroni.yml", "repmgr.conf"])
    func aFileAsPeopleSaveItReadsLikeACleanOne(name: String) throws {
        let clean = try Disk.sample(name)
        func text(_ bytes: [UInt8]) throws -> String {
            var disk = Disk([:])
            disk.bytes["/f"] = bytes
            return try (name == "patroni.yml" ? disk.patroni("/f") : disk.repmgr("/f")).text
        }
        let windows = "\u{FEFF}" + clean.replacing("\n", with: "\r\n")
        let little: [UInt8] = windows.utf16.flatMap { [UInt8($0 & 255), UInt8($0 >> 8)] }
        let latin: [UInt8] = [0x23, 0xE4, 0x0A] + clean.utf8
        let mac = Array(clean.replacing("\n", with: "\r").utf8)
        let expected = try text(Array(clean.utf8))
        for bytes in [Array(windows.utf8), Array(clean.utf8.dropLast())] {
            #expect(try text(bytes) == expected)
        }
        for bytes in [little, latin, mac] {
            let refusal = #expect(throws: ImportError.self) { try text(bytes) }
            #expect(String(describing: refusal).contains("save the file"))
        }
    }
}
