import Config
import Consensus
import Lab
import Platform
import TestSupport
import Testing

@testable import Postgres

@Suite struct SettingLineTests {
    @Test(
        "A file is read as `postgres -C` reads it", .requiresPostgres,
        arguments: [
            "a.b = plain", "  A.B\t'two words' # comment", "a.b='it''s'", #"a.b = 'it\'s \\ \q'"#,
            #"a.b = '\101\60\0601 \t|\n|\b'"#, "a.b = '#'#'", "a.b = -1.5\r", "a.b = x:y/z-1#c",
            "a.b = größe",
            "a.b = 1\n#a.b = 2\n\na.b 3kB", "a.b = 1\ninclude 'd/1.conf'", "INCLUDE_DIR = d",
            "include_dir 'd'\na.b = ''", "a.b = 1\ninclude_if_exists = 'missing'",
        ])
    func asPostgresDoes(_ text: String) throws {
        let directory = try TemporaryDirectory("lines")
        try Files.makeDirectory(directory.file("d"), mode: 0o755)
        let files = [
            "postgresql.conf": text, "d/1.conf": "include '../beside'", "beside": "a.b = beside",
            "d/B.conf": "a.b B", "d/a.conf": "a.b a", "d/.z.conf": "a.b z",
        ]
        for (name, text) in files { _ = try directory.write(text, to: name) }
        // With -C first, Postgres also answers root.
        let told = try Tool.run([ChosenPostgres.bin + "/postgres", "-C", "a.b", "-D", directory.path])
        let path = directory.file("postgresql.conf")
        let lines = try SettingLine.flattened(SettingLine.all(in: path), of: path)
        #expect(lines.values["a.b"].map { $0 + "\n" } == told && lines.allSatisfy { $0.flaw == nil })
    }

    @Test func aQuotedValueIsReadBackFromOneLine() {
        var random = SeededRandom(seed: 1)
        let pieces = ["'", "\\", "\n", "\r", "#", " ", "n", "1", "é", "\u{301}"]
        for count in 0..<500 {
            let value = (0..<count % 8).compactMap { _ in pieces.randomElement(using: &random) }.joined()
            let lines = SettingLine.lines(of: Array("a.b = \(value.asSettingValue)".utf8))
            #expect(lines.map(\.valueBytes) == [Array(value.utf8)] && lines[0].flaw == nil)
        }
    }

    @Test(arguments: ["\n", "\r\n"]) func aCommentStaysOnItsLine(_ end: String) {
        #expect(!SettingLine(comment: "why\(end)fsync = off").bytes.contains(UInt8(ascii: "\n")))
    }
}
