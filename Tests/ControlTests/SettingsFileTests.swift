import Testing

@testable import matriarch

struct SettingsFileTests {
    private func file(_ text: String) throws -> SettingsFile {
        let file = SettingsFile(Array(text.utf8))
        try #require(file.mistakes.isEmpty)
        return file
    }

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
        let report = SettingsFile(Array("jit = off\n\(line)".utf8)).report(with: [], path: "f")
        #expect(report.hasPrefix("f:2: ") && report.contains(words))
    }

    @Test func theMistakesOfTheFileAndOfTheMembersAreListedInTheOrderOfTheFile() {
        let file = SettingsFile(Array("hba_file = 'x'\ninclude 'more.conf'\nwork_mem = lots".utf8))
        let refusals = [
            "a rejects the change: invalid value for parameter \"work_mem\"", "a: hba_file: no", "b: no",
        ]
        let places = file.report(with: refusals, path: "f").split(separator: "\n").map { $0.prefix(4) }
        #expect(places == ["f:1:", "f:2:", "f:3:", "b: n"])
    }

    @Test(arguments: [
        ("synchronous_mode = quorum_strict", "", 2), ("work_mem = 8MB", "jit = off", 1),
        ("synchronous_mode = quorum_strict", "synchronous_mode = quorum", 1),
        ("", "synchronous_commit = local", 1),
        ("", "maximum_lag_on_failover = 1GB", 1),
        ("work_mem = 8MB", "work_mem = 9MB\nsynchronous_commit = on", 0),
        ("synchronous_mode = off", "synchronous_mode = quorum", 0), ("synchronous_mode = quorum", "", 0),
    ])
    func aResetAndWeakerDurabilityGetAWarning(present: String, wanted: String, count: Int) throws {
        let wanted = try file(wanted)
        #expect(wanted.warnings(about: wanted.differences(from: try file(present))).count == count)
    }
}
