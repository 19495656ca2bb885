import Testing

@testable import matriarch

struct SettingsFileTests {
    private func file(_ text: String) throws -> SettingsFile { try SettingsFile(Array(text.utf8), path: "f") }

    @Test func anExportReadsBackAsItIs() throws {
        let first = try file(#"app.text = ' it''s \\ # = é '"# + "\nsearch_path = ''\ntls_names = 'a, b'")
        #expect(first.values["app.text"] == #" it's \ # = é "#)
        #expect(try file(first.lines.joined(separator: "\n")).values == first.values)
    }

    @Test func onlyWhatDiffersIsChangedAndTheRestIsReset() throws {
        let present = try file("synchronous_mode = quorum\nwork_mem = 8MB\ntuning = off\njit = off")
        let wanted = try file("lease_duration = 5000ms\ntls = true\nWork_Mem 1MB\nwork_mem = '9MB'")
        #expect(
            wanted.differences(from: present).map(\.text) == [
                "jit: 'off' → not set", "tuning: 'off' → 'auto'", "work_mem: '8MB' → '9MB'",
            ])
    }

    @Test(arguments: [
        ("http_port = 1", "set for each node"), ("lease_duration = soon", "soon"),
        ("include 'more.conf'", "is not supported here"), (#"app.x = 'a\nfsync=off'"#, "line break"),
        ("work_mem = 8 MB", "after the value"),
    ])
    func aMistakeIsNamedWithItsLine(_ line: String, _ words: String) {
        #expect { try file("jit = off\n" + line) } throws: {
            "\($0)".hasPrefix("f:2: ") && "\($0)".contains(words)
        }
    }
}
