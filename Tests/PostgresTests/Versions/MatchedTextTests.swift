import Glibc
import Platform
import TestSupport
import Testing

@testable import Postgres

/// Checks the messages, wait events, states and process titles that the sources compare with against the
/// version under test. A comparison with a text that PostgreSQL no longer uses would just never match.
@Suite(.serialized) struct MatchedTextTests {
    /// The programs whose messages a source file matches. A file that is not listed matches the server's.
    /// The list is empty if the messages come from pgBackRest, a library, the system or Matriarch itself.
    private static let programs: [String: [String]] = [
        "Adoption.swift": ["pg_controldata"], "ControlData.swift": ["pg_controldata"],
        "UpgradeOutput.swift": ["pg_upgrade"],
        "BaseBackup.swift": ["pg_basebackup"], "TransferProgramRunner.swift": ["pg_basebackup"],
        "UnconnectableStandby.swift": ["pg_waldump"], "Rewind.swift": ["pg_rewind"],
        "ScratchCluster.swift": ["pg_restore", "pg_upgrade"], "PrimaryConnector.swift": ["psql", "libpq"],
        "BackupRun.swift": [], "PgBackRestSystemInfo.swift": [], "ArchivePushScript.swift": [],
        "RepositoryContents.swift": [],
        "PgBouncerControl.swift": [], "Locales.swift": [], "HostDiagnostics.swift": [],
        "AgentRoleComment.swift": [],
        "RepositoryArguments.swift": [], "YAMLReader.swift": [], "CertificateAuthority.swift": [],
        "ProxyTLSKeysFile.swift": [], "ReplacedServerKeys.swift": [], "TLSPolicy.swift": [],
    ]
    /// These phrases are the C library's, or are put together when they are printed.
    private static let otherPhrases: Set = [
        "No such file", "No such file or directory", "No space left", "Connection refused",
        "MESSAGE transactional", "for Tablespace",
    ]
    /// These texts exist only in some versions.
    private static let versions: [String: ClosedRange<Int>] = [
        "RADIUS secret": 14...18, "In database": 15...99, "BufferPin": 14...18, "BufferCleanup": 19...99,
    ]

    private static func isExpected(_ text: String) -> Bool {
        versions[text]?.contains(ChosenPostgres.major) ?? true
    }

    @Test(.requiresPostgres) func everyMatchedMessageIsInTheProgramThatPrintsIt() throws {
        let calls = ["contains(", "hasPrefix(", "hasSuffix(", "Range(of:", "Match(of:", "matches(of:"]
        var (binaries, checked) = (Binaries(), 0)
        for literal in try SourceLiteral.readAll()
        where (calls + ["pattern="]).contains(where: literal.before.hasSuffix) {
            let programs = Self.programs[literal.file] ?? ["postgres"]
            let phrases = literal.text { _ in "|" }.matches(of: #/[A-Za-z_']+(?: [A-Za-z_']+)+/#)
            for phrase in phrases.map({ String($0.0) })
            where !programs.isEmpty && !Self.otherPhrases.contains(phrase) && Self.isExpected(phrase) {
                let isFound = try programs.contains { try binaries.contains(phrase, in: $0) }
                #expect(isFound, "\(literal.file) matches \"\(phrase)\", which is not in \(programs)")
                checked += 1
            }
        }
        #expect(checked > 30, "the scan of the sources misses messages")
    }

    @Test(.requiresPostgres) func everyStateThatAQueryComparesWithIsInTheServer() throws {
        let comparison = #/(?:wait_event|_type|state|status) (?:=|<>|like|from|in|not in|is distinct from) /#
        let values = #/\(?'([^']*(?:',\s+'[^']*)*)'/#
        var (binaries, checked) = (Binaries(), 0)
        for literal in try SourceLiteral.readAll() where literal.text.utf8.contains(UInt8(ascii: "'")) {
            let text = literal.text { _ in "" }
            for range in text.ranges(of: comparison) {
                let list = text[range.upperBound...].prefixMatch(of: values)?.1 ?? ""
                for value in list.split(separator: #/',\s+'/#) {
                    let wanted = value.hasSuffix("%") ? String(value.dropLast()) : value + "\0"
                    let isFound = try binaries.contains(wanted, in: "postgres")
                    #expect(isFound, "\(literal.file) compares with '\(value)'")
                    checked += 1
                }
            }
        }
        #expect(checked > 30, "the scan of the sources misses comparisons")
    }

    /// The scan can't tell these words from the agent's own, because Swift code compares with them.
    @Test(.requiresPostgres) func everyStateThatTheCodeComparesWithIsInItsProgram() throws {
        let states = [
            "postgres": [
                "streaming", "active", "lost", "not paused", "initializing", "authentication", "logical",
                "minimal",
            ],
            "pg_controldata": ["shut down", "shut down in recovery", "in archive recovery", "in production"],
            "pg_waldump": ["XLOG", "Standby", "Heap2", "Transaction"],
        ]
        let texts = Set(try SourceLiteral.readAll().map(\.text))
        var binaries = Binaries()
        for (program, words) in states {
            for word in words {
                let (isUsed, isFound) = (
                    texts.contains(word), try binaries.contains(word + "\0", in: program)
                )
                #expect(isUsed, "the sources no longer use \"\(word)\"")
                #expect(isFound, "\"\(word)\" is not in \(program)")
            }
        }
    }

    @Test(.requiresPostgres, arguments: WaitEvent.allCases)
    func theServerHasTheWaitEvent(_ event: WaitEvent) throws {
        var binaries = Binaries()
        let isFound = try binaries.contains(event.rawValue + "\0", in: "postgres")
        #expect(isFound || !Self.isExpected(event.rawValue))
    }

    /// From 17 on the server lists its wait events, so a new kind of conflict is noticed too.
    @Test(.requiresPostgres) func theAgentKnowsEveryConflictThatTheServerLists() async {
        guard ChosenPostgres.major >= 17 else { return }
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let a = try Instance("a")
                try a.found()
                let query = """
                    select string_agg(name, ' ' order by name) from pg_wait_events
                    where name like 'RecoveryConflict%' or description like '%exclusive pin%'
                    """
                let known = WaitEvent.replayConflicts.map(\.rawValue).filter(Self.isExpected).sorted()
                #expect(try a.sql(query) == known.joined(separator: " "))
            }
        }
    }

    @Test(.requiresPostgres) func processesHaveTheTitlesThatTheAgentLooksFor() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let (a, b) = try Instance.withStandby()
                try a.write(1)
                try a.write(2)
                let standby = try #require(Postmaster.find(b.postgres))
                #expect(try standby.walReceivers().count == 1 && standby.checkpointer() != nil)
                let startup = try #require(try standby.startup())
                _ = try waitFor("the startup process shows a segment") {
                    ReplayWatch.segment(of: startup.pid)
                }
                for (type, title) in [("walsender", " streaming "), ("archiver", "")] {
                    let query = "select pid from pg_stat_activity where backend_type = '\(type)'"
                    _ = try waitFor("the \(type) shows its title") {
                        try a.sql(query).flatMap { Int32($0) }.map(ProcessTable.title).flatMap {
                            $0.hasPrefix("postgres: herd: \(type)") && $0.contains(title) ? true : nil
                        }
                    }
                }
            }
        }
    }
}

/// Searches the programs of the version under test, and reads each of them only once.
private struct Binaries {
    private var contents: [String: [UInt8]] = [:]

    mutating func contains(_ text: String, in program: String) throws -> Bool {
        let bytes = try contents[program] ?? Files.readAll(Self.path(program), limit: 1 << 28)
        contents[program] = bytes
        // The standard library's search takes seconds for each text in a debug build.
        let wanted = Array(text.utf8)
        return bytes.withUnsafeBytes { all in
            guard var start = all.baseAddress else { return false }
            let end = start + all.count - wanted.count + 1
            while let found = memchr(start, Int32(wanted[0]), end - start) {
                if memcmp(found, wanted, wanted.count) == 0 { return true }
                start = UnsafeRawPointer(found) + 1
            }
            return false
        }
    }

    /// The agent uses the system's libpq with every version of the server, and so does this process.
    private static func path(_ program: String) throws -> String {
        guard program == "libpq" else { return Programs.binaries + "/" + program }
        _ = try? Connection.open(["host": "/nonexistent"], until: .after(.seconds(5)))
        let mapped = try Files.readText("/proc/self/maps").split(whereSeparator: \.isWhitespace)
        return String(try #require(mapped.first { $0.contains("/libpq.so") }))
    }
}
