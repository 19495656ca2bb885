import FoundationEssentials
import Platform
import Supervision
import TestSupport
import Testing

@testable import Backup
@testable import Postgres

/// An archive that is made up, with times that count its segments.
struct MadeUpArchive {
    var history = ""
    var timeline: Timeline = 1
    var segmentBytes: UInt64 = 16 << 20
    var archived: WALPosition?
    var listing = WALArchiveListing()
    var backups: [BackupCatalog.Backup] = []

    func lsn(_ number: UInt64, _ offset: UInt64 = 0) -> LSN { LSN(number * segmentBytes + offset) }

    mutating func add(_ numbers: some Sequence<UInt64>, on timeline: Timeline = 1, suffix: String = "") {
        let checksum = String(repeating: "a", count: 40)
        for number in numbers {
            let name = WALNames.segment(lsn(number), timeline: timeline, segmentBytes: segmentBytes)
            listing.add("\(name.prefix(16))/\(name)\(suffix)-\(checksum).zst")
        }
    }

    mutating func fork(to child: Timeline, in number: UInt64, isArchived: Bool = true) {
        history += "\(timeline)\t\(lsn(number, 0xA0))\tno recovery target specified\n"
        timeline = child
        if isArchived { listing.add(WALNames.history(child)) }
    }

    /// Its label is the number of the segment in which it begins and ends.
    mutating func backUp(in number: UInt64, on timeline: Timeline = 1) {
        let time = Int64(number) * 100
        backups.append(
            .init(
                label: "\(number)", kind: .full, began: time, ended: time + 10, start: lsn(number, 0x28),
                stop: lsn(number, 0x100), timeline: timeline, bytes: 1, storedBytes: 1))
    }

    func catalog() throws -> BackupCatalog {
        let survey = RestorableRangeAnalyzer(
            history: TimelineHistory(parsing: history), timeline: timeline, segmentBytes: segmentBytes,
            segments: listing.segments(ofBytes: segmentBytes), histories: listing.histories,
            archived: archived)
        return try survey.catalog(of: backups) { name in
            WALNames.segment(name, segmentBytes: segmentBytes).map { Int64($0.number + 1) * 100 }
        }
    }
}

@Suite struct CatalogTests {
    private static func recorded(_ name: String) throws -> String {
        try SourceTree.read("\(SourceTree.root)/Tests/PostgresTests/Snapshots/pgbackrest/\(name)")
    }

    @Test("pgBackRest's own output, with a promotion between two backups", arguments: ["2.45", "2.55"])
    func realOutput(version: String) throws {
        let info = try #require(
            try PgBackRestSystemInfo.all(parsing: try Self.recorded("info-\(version).json")).last)
        #expect(info.systemIdentifier == 7_723_754_599_987_847_842 && info.archive.name == "15-1")
        var archive = MadeUpArchive(history: "1\t0/30000A0\tno recovery target specified\n", timeline: 2)
        for line in try Self.recorded("archive.txt").split(separator: "\n") {
            archive.listing.add(String(line))
        }
        archive.backups = info.backups
        #expect(archive.listing.possibleSegmentBytes(info.samples) == [16 << 20])
        #expect(archive.listing.segments(ofBytes: 16 << 20) == [1: [1..<3], 2: [3..<7]])
        let catalog = try archive.catalog()
        #expect(catalog.backups.prefix(2).map(\.kind) == [.full, .differential])
        #expect(catalog.backups.allSatisfy { $0.isRestorable } && catalog.gaps.isEmpty)
        #expect(
            catalog.spans.map { "\($0.from.lsn) \($0.to.lsn) \($0.timeline)" } == ["0/2000100 0/7000000 2"])

        let labels = info.backups.map(\.label)
        #expect(info.unfinished(among: labels + ["backup.info", "latest", "20261225-000000F"]) == nil)
        #expect(info.unfinished(among: labels + ["20261226-231236F_20261227-000000D"]) == .differential)
        #expect(info.backups(among: labels) == info.backups)
        #expect(info.backups(among: Array(labels.dropFirst())).isEmpty)
    }

    @Test("A repository that can't be read is an error, although pgBackRest exits with 0")
    func unreadable() {
        let status = #"{"code":99,"message":"[PathOpenError] unable to list\n  file info"}"#
        let json = #"[{"archive":[],"backup":[],"db":[],"repo":[{"status":\#(status)}],"status":\#(status)}]"#
        for (text, said) in [(json, "unable to list file info"), ("[]", "no stanza"), ("{", "can't be read")]
        {
            let error = #expect(throws: BackupError.self) { try PgBackRestSystemInfo.all(parsing: text) }
            #expect(error?.description.contains(said) == true)
        }
    }

    @Test("A missing segment ends a span, and the next backup begins one")
    func hole() throws {
        var archive = MadeUpArchive()
        archive.add([1, 3, 4, 5, 8, 9, 10])
        archive.backUp(in: 3)
        archive.backUp(in: 4)
        var catalog = try archive.catalog()
        #expect(catalog.gaps.count == 1)
        #expect(
            catalog.failure == "the WAL archive lacks 000000010000000000000006 to 000000010000000000000007, "
                + "so a restore can't replay beyond 0/6000000")
        archive.backUp(in: 9)
        catalog = try archive.catalog()
        #expect(catalog.failure == nil && catalog.gaps.count == 1)
        #expect(catalog.spans.map { $0.from.time...$0.to.time } == [311...600, 911...1100])
        let places = [archive.lsn(3, 0xFF), archive.lsn(4, 0xFF), archive.lsn(4, 0x100), archive.lsn(8, 8)]
        #expect(places.map { catalog.choice(forLSN: $0)?.backup.label } == [nil, "3", "4", nil])
        #expect(catalog.latestChoice?.backup.label == "9")
    }

    @Test("A refused restore names a gap only if that gap is in the way")
    func refusal() throws {
        var archive = MadeUpArchive()
        archive.add([3, 4, 6, 7, 9, 10])
        for number: UInt64 in [3, 6, 9] { archive.backUp(in: number) }
        let catalog = try archive.catalog()
        let source = try JSONDecoder().decode(
            RestoreSource.self, from: Data(#"{"location":"/backups","stanza":"main","forks":[]}"#.utf8))
        let cases: [(segment: UInt64, missing: String?)] = [
            (1, nil), (5, "000000010000000000000005"), (8, "000000010000000000000008"), (12, nil),
        ]
        for (segment, missing) in cases {
            let time = RestoreTime(seconds: Int64(segment) * 100 + 50)
            for target in [RestoreTarget.time(time), .position(archive.lsn(segment, 8))] {
                let error = try #require(throws: BackupError.self) {
                    try RestorePlan(to: target, from: source, in: catalog)
                }
                let named = error.description.firstMatch(of: #/lacks (\w+)/#).map { String($0.1) }
                #expect(named == missing, "\(error)")
            }
        }
    }

    @Test("WAL that the primary has archived must be there, and so must a backup's own")
    func end() throws {
        var archive = MadeUpArchive()
        archive.add(2...4)
        archive.backUp(in: 2)
        archive.archived = WALPosition(timeline: 1, lsn: archive.lsn(5))
        #expect(try archive.catalog().gaps.isEmpty)
        archive.archived = WALPosition(timeline: 1, lsn: archive.lsn(6))
        #expect(try archive.catalog().openGap?.firstFile == "000000010000000000000005")
        archive.archived = nil
        archive.backUp(in: 5)
        let catalog = try archive.catalog()
        #expect(catalog.newest?.label == "2" && catalog.openGap?.from == archive.lsn(5))
    }

    @Test("A segment that a parallel push has overtaken is no gap until the primary has passed it")
    func parallelPush() throws {
        var archive = MadeUpArchive()
        archive.add([2, 3, 4, 6, 7])
        archive.backUp(in: 2)
        for (number, isGap) in [(4, false), (5, false), (6, true)] {
            archive.archived = WALPosition(timeline: 1, lsn: archive.lsn(UInt64(number)))
            #expect(try (archive.catalog().failure != nil) == isGap, "archived to \(number)")
        }
    }

    @Test("The fork's segment counts on the new timeline only, and a dead branch not at all")
    func fork() throws {
        var archive = MadeUpArchive()
        archive.add(2...7)
        archive.add([5], suffix: ".partial")
        archive.backUp(in: 2)
        archive.backUp(in: 6)
        archive.fork(to: 3, in: 5)
        archive.add(5...9, on: 2)
        archive.add(6...7, on: 3)
        var catalog = try archive.catalog()
        #expect(catalog.backups.map(\.isOnHistory) == [true, false])
        #expect(catalog.openGap?.firstFile == "000000030000000000000005")
        #expect(catalog.spans.map(\.timeline) == [1] && catalog.spans.first?.to.lsn == archive.lsn(5))
        archive.add([5], on: 3)
        catalog = try archive.catalog()
        let choice = try #require(catalog.latestChoice)
        #expect(catalog.gaps.isEmpty && choice.backup.label == "2" && choice.span.to.lsn == archive.lsn(8))
        #expect(choice.span.timeline == 3 && choice.backup.timeline != 3)
    }

    @Test("WAL before a fork is missing only when the new primary has passed it")
    func afterFailover() throws {
        var archive = MadeUpArchive()
        archive.add(2...3)
        archive.backUp(in: 2)
        archive.fork(to: 2, in: 6)
        archive.add(6...7, on: 2)
        for (timeline, number, isGap) in [
            (1, 4, false), (2, 4, false), (2, 5, true), (2, 8, true), (1, 9, true),
        ] {
            archive.archived = WALPosition(timeline: Timeline(timeline), lsn: archive.lsn(UInt64(number)))
            #expect(try archive.catalog().gaps.isEmpty != isGap, "archived to \(number) on \(timeline)")
        }
    }

    @Test("A history file is needed to reach a timeline, and not to stay on it")
    func historyFile() throws {
        var archive = MadeUpArchive()
        archive.add(2...3)
        archive.backUp(in: 2)
        archive.fork(to: 2, in: 4, isArchived: false)
        archive.add(4...6, on: 2)
        #expect(try archive.catalog().openGap?.firstFile == "00000002.history")
        archive.backUp(in: 5, on: 2)
        let choice = try #require(try archive.catalog().latestChoice)
        #expect(choice.span.timeline == 2 && choice.backup.timeline == 2)
        #expect(try archive.catalog().failure == nil)
        archive.fork(to: 3, in: 7)
        #expect(try archive.catalog().spans.map(\.timeline) == [3])
    }

    @Test("Every segment size is told from the names, also across 4 GB", arguments: [20, 24, 30])
    func sizes(shift: Int) throws {
        var archive = MadeUpArchive(segmentBytes: 1 << shift)
        let first = UInt64(1) << (32 - shift)
        archive.add(first - 2...first + 1)
        archive.backUp(in: first - 2)
        #expect(try archive.catalog().spans.map(\.to.lsn) == [archive.lsn(first + 2)])
        let sample = ("000000010000000100000000", archive.lsn(first, 0x28))
        #expect(archive.listing.possibleSegmentBytes([sample]) == [archive.segmentBytes])
    }

    @Test("One missing segment is found among 50 000")
    func many() throws {
        var archive = MadeUpArchive()
        archive.add((1...50_000).lazy.filter { $0 != 33_333 })
        archive.backUp(in: 1)
        #expect(try archive.catalog().gaps.map(\.from) == [archive.lsn(33_333)])
        #expect(archive.listing.segments(ofBytes: archive.segmentBytes)[1]?.count == 197)
    }

    @Test("Progress is read from pgBackRest's log")
    func progress() {
        var progress = BackupProgress(.starting)
        let lines = [
            "P00   INFO: execute non-exclusive backup start: backup begins after the requested immediate",
            "P00   INFO: backup start archive = 000000020000000000000006, lsn = 0/6000028",
            "P01 DETAIL: backup file /d/base/1/1259 (bundle 1/23, 112KB, 25.42%) checksum fcc122abb723f95a5",
            "P00   INFO: execute non-exclusive backup stop and wait for all WAL segments to archive",
            "P00   INFO: new backup label = 20261226-231236F",
        ]
        let told = lines.map { line in
            progress.handleLogLine(line)
            return "\(progress.stage) \(progress.percent)"
        }
        #expect(told == ["starting 0", "copying 0", "copying 25", "finishing 100", "finishing 100"])
        #expect(progress.label == "20261226-231236F")
        #expect([0, 1023, 1536, 22_992_568].map(\.byteSize) == ["0 B", "1023 B", "1.5 kB", "21.9 MB"])
    }
}
