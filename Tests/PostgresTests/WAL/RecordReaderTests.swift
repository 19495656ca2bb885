import Consensus
import Lab
import Platform
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// The reader of WAL records, on WAL that Postgres has written.
@Suite struct RecordReaderTests {
    private static let size: UInt64 = 16 << 20

    @Test(.requiresPostgres) func itAgreesWithWaldumpAndFindsEveryDamagedRecord() async {
        await #expect(processExitsWith: .success) {
            onRealPostgres {
                let primary = try Instance("a")
                try primary.found()
                var random = SeededRandom(seed: 1)
                try RecordReaderTests.writeRecords(on: primary, &random)
                try primary.kill()
                let records = try RecordReaderTests.compareWithWaldump(primary)
                try RecordReaderTests.damage(records, of: primary, &random)
                try RecordReaderTests.reset(primary)
            }
        }
    }

    /// Records of many lengths, so that headers and ends fall on every place of a page, and a WAL switch.
    private static func writeRecords(on primary: Instance, _ random: inout SeededRandom) throws {
        try primary.sql("checkpoint")
        for _ in 0..<2 {
            let lengths = (0..<600).map { _ in
                "\(Int.random(in: 0..<[200, 20_000][random.chance(0.2) ? 1 : 0], using: &random))"
            }
            try primary.sql(
                "select count(pg_logical_emit_message(false, 'test', repeat('x', length))) "
                    + "from unnest(array[\(lengths.joined(separator: ","))]) length")
            try primary.write(1)
        }
    }

    private static func compareWithWaldump(_ primary: Instance) throws -> [WALRecordReader.Record] {
        let (wal, control) = (primary.context.wal, try ControlData.read(primary.postgres))
        let dump = try primary.shell(
            "\(primary.postgres.program("pg_waldump")) -p pg_wal -s \(control.redo) | cut -c -120")
        let starts = dump.matches(of: #/lsn: ([0-9A-F]+/[0-9A-F]+)/#).compactMap { LSN(String($0.1))?.bytes }
        var reader = try wal.reader(on: 1, segmentBytes: size)
        var records = [try #require(try reader.record(at: control.redo.bytes))]
        while let next = try reader.record(after: records[records.count - 1].end) { records.append(next) }
        #expect(records.map(\.start) == starts && starts.count > 1200)
        #expect(try wal.unreplayable(after: control, cancellation: Cancellation()) == nil)
        return records
    }

    /// Any changed bit of a record ends the WAL there, and the later records show that it is damage.
    private static func damage(
        _ records: [WALRecordReader.Record], of primary: Instance, _ random: inout SeededRandom
    ) throws {
        let (wal, control) = (primary.context.wal, try ControlData.read(primary.postgres))
        for _ in 0..<25 {
            let index = Int.random(in: 1..<records.count - 1, using: &random)
            let place = records[index].start + UInt64.random(in: 0..<24, using: &random)
            guard place % 8192 >= 24 else { continue }
            let file = wal.path + "/" + WALNames.segment(LSN(place), timeline: 1, segmentBytes: size)
            let byte = try Files.read(file, at: place % size, count: 1)
            try Files.overwrite(
                file, at: place % size, with: [byte[0] ^ 1 << UInt8.random(in: 0..<8, using: &random)])
            let found = try wal.unreplayable(after: control, cancellation: Cancellation())
            #expect(
                found?.start.lsn.bytes == records[index - 1].end && found?.end.lsn.bytes == records.last?.end)
            if place >= records[index].start + 16, records[index].start % 8192 <= 8192 - 24 {
                var reader = try wal.reader(on: 1, segmentBytes: size)
                #expect(try reader.endOfWrittenRecord(after: records[index - 1].end) == records[index].end)
            }
            try Files.overwrite(file, at: place % size, with: byte)
        }
        let last = records[records.count - 2]
        let name = "pg_wal/" + WALNames.segment(LSN(last.start), timeline: 1, segmentBytes: size)
        try primary.shell("cp \(name) ../whole; truncate -s \(last.start % size - 20_000) \(name)")
        #expect(
            try wal.unreplayable(after: control, cancellation: Cancellation())?.end.lsn.bytes
                == records.last?.end)
        try primary.shell("truncate -s \(size) \(name)")
        let known = LSN(last.end)
        #expect(try wal.unreplayable(after: control, cancellation: Cancellation()) == nil)
        #expect(
            try wal.unreplayable(after: control, knownToReach: known, cancellation: Cancellation())?.end.lsn
                == known)
        try primary.shell("mv ../whole \(name)")
    }

    /// A primary does not start on damaged WAL while it has standbys, and pg_resetwal is recognized, also on
    /// a standby.
    private static func reset(_ primary: Instance) throws {
        let wal = primary.context.wal
        try WALFiles(in: primary.postgres.dataDirectory).damage(at: String(repeating: "x", count: 5000))
        primary.slots = ["matriarch_b"]
        try primary.arm()
        guard case .impossible = primary.attempt(.startPrimary(primary.configuration(asPrimary: true))).result
        else {
            throw OrderFailed(node: "a", reason: "it has started on damaged WAL")
        }
        let end = try ControlData.read(primary.postgres).redo
        #expect(try wal.origin(segmentBytes: size) ?? .zero < end)
        try primary.shell("rm -f postmaster.pid; \(primary.postgres.program("pg_resetwal")) -f .")
        #expect(primary.report.walOrigin ?? .zero > end)
        try primary.perform(.startStandby(primary.configuration(asPrimary: false)))
        _ = try primary.awaitSettled()
        #expect(primary.report.walOrigin ?? .zero > end)
    }
}
