import Consensus
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// What needs no Postgres: names, histories, page borders, texts.
@Suite struct ArithmeticTests {
    private static let segment: UInt64 = 16 << 20

    @Test func aReleaseInWhichACommitMayGoAloneIsRefusedForQuorumDurability() {
        func refusal(_ release: String) -> String? {
            PostgresInstance.refusal(toRelease: "postgres (PostgreSQL) \(release)\n")?.description
        }
        for release in ["14.17", "15.12 (Debian 15.12-0+deb12u2)", "16.8", "17.4"] {
            #expect(refusal(release)?.contains("This is fixed in") == true, "\(release)")
        }
        #expect(refusal("15.12")?.contains("fixed in 15.13") == true)
        for release in ["14.18", "15.13", "15.18 (Debian 15.18-0+deb12u1)", "16.9", "17.5", "18.0"] {
            #expect(refusal(release) == nil, "\(release)")
        }
    }

    @Test func aRecordEndsBehindTheHeadersOfThePagesThatItReaches() {
        let pages = WALPageLayout(segmentBytes: Self.segment)
        func end(_ start: UInt64, _ length: UInt64) -> UInt64 {
            pages.end(ofRecordAt: LSN(start), length: length).bytes
        }
        // A shutdown checkpoint of Postgres 15: 114 bytes, aligned to 120.
        #expect(end(0x7F1B_5078, 114) == 0x7F1B_50F0)
        // Up to the last byte of a page, and one alignment further: the next page's header of 24 lies
        // between.
        #expect(end(0x3000_1F88, 120) == 0x3000_2000)
        #expect(end(0x3000_1F90, 120) == 0x3000_2000 + 24 + 8)
        // Into a new segment, whose first header has 40 bytes.
        #expect(end(0x30FF_FF90, 120) == 0x3100_0000 + 40 + 8)
    }

    @Test func segmentsAndHistoriesAreNamedAsPostgresDoes() {
        #expect(
            WALNames.segment(LSN(0x1_2345_6789), timeline: 26, segmentBytes: Self.segment)
                == "0000001A0000000100000023")
        #expect(WALNames.history(26) == "0000001A.history")
        #expect(WALNames.timeline(ofHistory: "0000001A.history") == 26)
        #expect(WALNames.timeline(ofHistory: "0000001A0000000100000023") == nil)
        #expect(WALNames.timeline(ofHistory: "0000001A.history.new") == nil)
    }

    @Test func aHistoryIsReadAndAPlaceholderHasNone() {
        let history = TimelineHistory(
            parsing:
                "1\t0/5000148\tno recovery target specified\n\n3\t0/6000000\tno recovery target specified\n")
        #expect(history.start == LSN(0x600_0000))
        #expect(history.left(1) == LSN(0x500_0148))
        #expect(history.left(2) == nil)
        #expect(TimelineHistory(parsing: WALDirectory.placeholder).branches.isEmpty)
    }

    @Test func aLongWaitIsLookedAtLessOften() {
        let bounds = Duration.milliseconds(10)...(.milliseconds(500))
        let now = BootClock.now()
        #expect(Deadline.growingPollInterval(since: .never, within: bounds) == .milliseconds(10))
        let afterTwo = Deadline.growingPollInterval(since: now - .seconds(2), within: bounds)
        #expect(afterTwo >= .milliseconds(200) && afterTwo <= .milliseconds(200) + now.elapsed)
        #expect(Deadline.growingPollInterval(since: now - .seconds(60), within: bounds) == .milliseconds(500))
    }

    @Test func theEndIsOnTheNewestTimelineThatHasBegunThere() throws {
        let directory = try TemporaryDirectory("wal")
        let name = { (timeline: Timeline, lsn: UInt64) in
            WALNames.segment(LSN(lsn), timeline: timeline, segmentBytes: Self.segment)
        }
        try directory.write("1\t0/5000148\tx\n", to: "pg_wal/00000002.history")
        try directory.write("", to: "pg_wal/" + name(1, 0x500_0000))
        let wal = WALDirectory(directory.path)
        func timeline(_ end: UInt64) throws -> Timeline {
            try wal.timeline(atEnd: LSN(end), segmentBytes: Self.segment, knownToBe: 1)
        }
        // The history alone is no WAL.
        #expect(try timeline(0x500_0200) == 1)
        try directory.write("", to: "pg_wal/" + name(2, 0x500_0000))
        #expect(try timeline(0x500_0200) == 2)
        // Before the branch the bytes are the parent's, whatever file they lie in.
        #expect(try timeline(0x500_0100) == 1)
        // A placeholder never counts.
        try directory.write(WALDirectory.placeholder, to: "pg_wal/00000003.history")
        try directory.write("", to: "pg_wal/" + name(3, 0x500_0000))
        #expect(try timeline(0x500_0200) == 2)
    }

    private func control(_ state: String, timeline: Timeline, checkpoint: String) throws -> ControlData {
        try ControlData(
            parsing: """
                Database system identifier:           7123
                Database cluster state:               \(state)
                Latest checkpoint location:           \(checkpoint)
                Latest checkpoint's TimeLineID:       \(timeline)
                Minimum recovery ending location:     0/0
                Min recovery ending loc's timeline:   0
                Bytes per WAL segment:                16777216
                Latest checkpoint's REDO location:    0/28
                Data page checksum version:           1
                max_connections setting:              100
                max_worker_processes setting:         8
                max_wal_senders setting:              20
                max_prepared_xacts setting:           0
                max_locks_per_xact setting:           64
                """)
    }

    @Test func aStartFollowsOnlyHistoriesOfItsOwnLog() throws {
        let directory = try TemporaryDirectory("wal")
        let wal = WALDirectory(directory.path)
        func left(_ control: ControlData, limit: Timeline?) throws -> [Timeline] {
            try directory.write("1\t0/5000148\tx\n", to: "pg_wal/00000002.history")
            try directory.write(WALDirectory.placeholder, to: "pg_wal/00000003.history")
            try directory.write("1\t0/5000148\tx\n2\t0/6000000\ty\n", to: "pg_wal/00000004.history")
            try directory.write(WALDirectory.placeholder, to: "pg_wal/00000005.history")
            _ = try wal.sanitize(for: control, limit: limit)
            return try wal.historyTimelines()
        }
        let standby = try control("in archive recovery", timeline: 1, checkpoint: "0/4000000")
        // 5 leads nowhere; 3 keeps the row unbroken, without which Postgres would not find 4.
        #expect(try left(standby, limit: 5) == [2, 3, 4])
        #expect(try left(standby, limit: 2) == [2])
        #expect(try left(standby, limit: nil) == [2, 3, 4])
        // A checkpoint past the branch: not our history.
        let ahead = try control("in archive recovery", timeline: 1, checkpoint: "0/5000200")
        #expect(try left(ahead, limit: 5) == [])
        // One that was writing replays its own WAL first, to show what it wrote past the branch.
        let primary = try control("in production", timeline: 1, checkpoint: "0/4000000")
        #expect(try left(primary, limit: 5) == [])
    }

    // row 54
    @Test func aBranchThatTheDocumentDoesNotKnowIsLeftAsANumberOnly() throws {
        let directory = try TemporaryDirectory("wal")
        let wal = WALDirectory(directory.path)
        let standby = try control("in archive recovery", timeline: 1, checkpoint: "0/4000000")
        // 2 was promoted here or there and burnt; 4 is what the cluster went on with; 5 is burnt as well.
        for (name, parent) in [("2", "0/5000148"), ("4", "0/5000148"), ("5", "0/5000200")] {
            try directory.write("1\t\(parent)\tx\n", to: "pg_wal/0000000\(name).history")
        }
        try directory.write(WALDirectory.placeholder, to: "pg_wal/00000003.history")
        #expect(try wal.sanitize(for: standby, limit: 5, history: [4, 1]) == [2, 5])
        #expect(try wal.historyTimelines() == [2, 3, 4])
        #expect(try wal.history(2)?.branches.isEmpty == true)
        #expect(try wal.history(4)?.start == LSN(0x500_0148))
        // Without a limit from the cluster nothing is known to be wrong with it.
        #expect(try wal.sanitize(for: standby, limit: nil) == [])
    }

    @Test func aHistoryFileThatCannotBeReadStopsTheStartAndIsKept() throws {
        let directory = try TemporaryDirectory("wal")
        let (wal, file) = (WALDirectory(directory.path), directory.file("pg_wal/00000002.history"))
        let standby = try control("in archive recovery", timeline: 1, checkpoint: "0/4000000")
        for damaged in ["", "1\t0/", "\0\0\0\0"] {
            try directory.write(damaged, to: "pg_wal/00000002.history")
            #expect(throws: SystemError.self) { try wal.sanitize(for: standby, limit: 2) }
            #expect(try Files.readText(file) == damaged)
        }
        // A link to itself fails to open, as a file on a bad sector does.
        try Files.replaceLink(file, to: file)
        #expect(throws: SystemError.self) { try wal.sanitize(for: standby, limit: 2) }
        #expect(try wal.historyTimelines() == [2])
    }

    @Test func aHistoryFileThatPostgresMustNotSeeIsKeptUnderAnotherName() throws {
        let directory = try TemporaryDirectory("wal")
        let wal = WALDirectory(directory.path)
        let texts = ["1\t0/5000148\tx\n", "1\t0/5000148\tx\n", "1\t0/6000000\tx\n", WALDirectory.placeholder]
        for text in texts {
            try directory.write(text, to: "pg_wal/00000002.history")
            #expect(try wal.setHistoriesAside { $0 > 1 } == [2])
        }
        let kept = try Files.list(wal.path).sorted()
        #expect(kept == ["00000002.history.set-aside", "00000002.history.set-aside.2"])
        #expect(try kept.map { try Files.readText("\(wal.path)/\($0)") } == [texts[0], texts[2]])
    }

    @Test func aStartKeepsTheWALThatArrivedWhileTheAgentWasDown() throws {
        let directory = try TemporaryDirectory("wal")
        let wal = WALDirectory(directory.path)
        let standby = try control("in archive recovery", timeline: 1, checkpoint: "0/4000000")
        // Postgres has followed to timeline 3 by way of 2. Of timeline 4 it has only the history file.
        var history = ""
        for timeline: Timeline in 2...4 {
            history += "\(timeline - 1)\t0/5000\(timeline)00\tx\n"
            try directory.write(history, to: "pg_wal/" + WALNames.history(timeline))
        }
        let segment = WALNames.segment(LSN(0x500_0000), timeline: 3, segmentBytes: Self.segment)
        try directory.write("WAL", to: "pg_wal/" + segment)
        #expect(try wal.sanitize(for: standby, limit: 1, history: [1]) == [4])
        #expect(try wal.history(2)?.start == LSN(0x500_0200) && wal.history(3)?.start == LSN(0x500_0300))
        #expect(try wal.sanitize(for: standby, limit: 2, history: [2, 1], abandoned: [3]) == [3])
    }

    @Test func aBranchThatHoldsLessOfItsParentThanTheParentItselfIsNotFollowed() throws {
        let directory = try TemporaryDirectory("wal")
        let wal = WALDirectory(directory.path)
        let standby = try control("in archive recovery", timeline: 1, checkpoint: "0/4000000")
        func left(_ branch: String, parent: String?) throws -> [Timeline] {
            try directory.write("1\t0/5000008\tx\n", to: "pg_wal/00000002.history")
            let names = [1, 2].map { timeline in
                "pg_wal/" + WALNames.segment(LSN(0x500_0000), timeline: timeline, segmentBytes: 16 << 20)
            }
            try directory.write(branch, to: names[1])
            if let parent {
                try directory.write(parent, to: names[0])
                try Files.overwrite(directory.file(names[0]), at: Self.segment - 1, with: [0])
                for page: UInt64 in [0x500_0000, 0x500_2000] {
                    try markPage(page, in: directory.file(names[0]))
                }
            }
            _ = try wal.sanitize(for: standby, limit: 2)
            return try wal.historyTimelines()
        }
        #expect(try left("short", parent: nil) == [2])
        #expect(try left("12345678 and its own", parent: "12345678 and more") == [2])
        #expect(try left("1234567\0", parent: "12345678") == [])
        #expect(try left("1234", parent: "12345678") == [])
    }

    @Test func aFetchedFirstSegmentIsFollowedIfItHoldsMoreThanTheParentsFile() throws {
        let standby = try control("in archive recovery", timeline: 1, checkpoint: "0/4000000")
        /// Both segment files begin with the given text, and have the given number of written pages.
        func isFollowed(parent: (String, UInt64), child: (String, UInt64)) throws -> Bool {
            let directory = try TemporaryDirectory("wal")
            try directory.write("1\t0/5008000\tx\n", to: "pg_wal/00000002.history")
            for (timeline, (text, pages)) in [(Timeline(1), parent), (2, child)] {
                let name =
                    "pg_wal/"
                    + WALNames.segment(LSN(0x500_0000), timeline: timeline, segmentBytes: Self.segment)
                try directory.write(text, to: name)
                try Files.overwrite(directory.file(name), at: Self.segment - 1, with: [0])
                for page in 0..<pages { try markPage(0x500_0000 + page * 8192, in: directory.file(name)) }
            }
            return try WALDirectory(directory.path).sanitize(for: standby, limit: 2).isEmpty
        }
        #expect(try isFollowed(parent: ("same", 2), child: ("same", 5)))
        #expect(try isFollowed(parent: ("old", 0), child: ("new", 5)))
        #expect(try !isFollowed(parent: ("same", 4), child: ("same", 2)))
        #expect(try !isFollowed(parent: ("one", 2), child: ("two", 5)))
    }

    /// Makes a page of a segment file count as written, by storing its address in `xlp_pageaddr`.
    private func markPage(_ address: UInt64, in file: String) throws {
        let bytes = withUnsafeBytes(of: address.littleEndian) { Array($0) }
        try Files.overwrite(file, at: address % Self.segment + 8, with: bytes)
    }

    /// - Parameter isCut: timeline 11 holds less of timeline 10 than that does.
    @Test(.enabled(if: Files.exists(Self.readCounts), "the kernel does not count"), arguments: [false, true])
    func aStartReadsEachBranchOnceHoweverManyTimelinesThereAre(isCut: Bool) throws {
        let directory = try TemporaryDirectory("wal")
        let wal = WALDirectory(directory.path)
        let (newest, shared): (Timeline, Int) = (20, 100_000)
        let fork = LSN(0x500_0000 + UInt64(shared))
        var history = ""
        for timeline in 1...newest {
            let content = String(repeating: isCut && timeline > 10 ? "y" : "x", count: shared)
            let name = WALNames.segment(fork, timeline: timeline, segmentBytes: Self.segment)
            try directory.write(content, to: "pg_wal/" + name)
            try Files.overwrite(directory.file("pg_wal/" + name), at: Self.segment - 1, with: [0])
            for page in 0..<UInt64(14) {
                try markPage(0x500_0000 + page * 8192, in: directory.file("pg_wal/" + name))
            }
            if timeline > 1 { try directory.write(history, to: "pg_wal/" + WALNames.history(timeline)) }
            history += "\(timeline)\t\(fork)\tx\n"
        }
        let standby = try control("in archive recovery", timeline: 1, checkpoint: "0/4000000")
        let before = try bytesRead()
        _ = try wal.sanitize(for: standby, limit: newest)
        #expect(try bytesRead() - before < 2 * shared * Int(newest))
        #expect(try wal.historyTimelines() == Array(2...(isCut ? 10 : newest)))
    }

    private static let readCounts = "/proc/thread-self/io"

    private func bytesRead() throws -> Int {
        try #require(try Files.readText(Self.readCounts).firstMatch(of: /rchar: (\d+)/).flatMap { Int($0.1) })
    }

    @Test func aReservationFillsTheNumbersBelowAndFreesTheOneMeant() throws {
        let directory = try TemporaryDirectory("wal")
        let wal = WALDirectory(directory.path)
        try directory.write("1\t0/5000148\tx\n", to: "pg_wal/00000002.history")
        try directory.write("1\t0/5000148\tx\n", to: "pg_wal/00000006.history")
        try wal.reserve(5, from: 1)
        #expect(try wal.historyTimelines() == [2, 3, 4])
        #expect(try wal.history(2)?.start == LSN(0x500_0148))
        #expect(try wal.history(3)?.branches.isEmpty == true)
    }

    @Test func accessIsWrittenAsReviewed() throws {
        let configuration = ManagedConfiguration(
            synchronousStandbys: .placeholder,
            memberAddresses: ["10.0.0.1", "127.0.0.2", "fd00::1", "pg3.internal"], slots: [],
            credentials: Instance.credentials, lease: .seconds(5), isPrimary: false, timeline: 1)
        let instance = PostgresInstance(
            dataDirectory: "", binDirectory: "", runtimeDirectory: "", socketDirectory: "", port: 5433,
            listenAddresses: "", clusterName: "", adminRole: "")
        let login = ReplicationLogin(configuration, instance)
        try expectSnapshot(AccessFileGenerator.hbaText(configuration, login), at: "../Snapshots/pg_hba.conf")
    }

    @Test func applicationNameAndProgressAreRead() {
        let shown = "user=repluser channel_binding=prefer application_name=matriarch:pg1:2 port=5433"
        #expect(ServerStatusRow.applicationName(shown) == "matriarch:pg1:2")
        #expect(
            TransferProgramRunner.progress("23456/40960 kB (57%), 0/1 tablespace\n")?.description
                == "22.9 MB of 40 MB copied")
        #expect(TransferProgramRunner.progress("waiting for checkpoint") == nil)
    }
}
