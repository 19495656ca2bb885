import Testing

@testable import Postgres

@Suite struct RestoreTimeTests {
    /// 2026-12-18 14:00 in UTC.
    private static let now = RestoreTime(seconds: 1_797_602_400)

    /// Berlin in 2026: summer time from 29 March to 25 October, each at 01:00 in UTC.
    private static func read(_ text: String) throws -> (time: RestoreTime, assumedZone: String?) {
        try RestoreTime.read(text, now: now) {
            (1_774_746_000..<1_792_890_000).contains($0) ? (7200, "CEST") : (3600, "CET")
        }
    }

    @Test(arguments: [
        ("2026-12-18T14:00Z", "2026-12-18 14:00:00+00"),
        (" 2026-12-18  14:00:07 UTC\r\n", "2026-12-18 14:00:07+00"),
        ("2026-12-18 14:00:07.012345+01", "2026-12-18 13:00:07.012345+00"),
        ("2026-12-18T14:00:07,500000999-03:30", "2026-12-18 17:30:07.5+00"),
        ("2026-12-18 0:15 +0545", "2026-12-17 18:30:00+00"),
        ("2026-10-25 02:30 CEST", "2026-10-25 00:30:00+00"),
        ("15 min ago", "2026-12-18 13:45:00+00"), ("2 Hours ago", "2026-12-18 12:00:00+00"),
        ("1d 2h30m ago", "2026-12-17 11:30:00+00"),
    ])
    func unambiguous(text: String, expected: String) throws {
        let (time, zone) = try Self.read(text)
        #expect(time.description == expected)
        #expect(zone == nil)
        #expect(try Self.read(expected).time == time)
    }

    @Test(arguments: [
        ("2026-12-18 14:00", "2026-12-18 13:00:00+00", "CET (+01:00)"),
        ("2026-03-29 03:00", "2026-03-29 01:00:00+00", "CEST (+02:00)"),
        ("2026-10-25 03:00", "2026-10-25 02:00:00+00", "CET (+01:00)"),
    ])
    func local(text: String, expected: String, zone: String) throws {
        let read = try Self.read(text)
        #expect(read.time.description == expected)
        #expect(read.assumedZone == zone)
    }

    @Test(arguments: [
        ("2026-10-25 02:30", "Add the UTC offset +02:00 or +01:00"), ("2026-03-29 02:30", "skipped"),
        ("2026-02-29 10:00", "no such date"), ("2026-12-18 24:00", "no such date"),
        ("0001-01-01 00:00", "no such date"), ("2026-12-18 14:00 PST", "zone is not understood"),
        ("2026-12-18 14:00+99", "zone is not understood"), ("2026-12-18 2:00 pm", "zone is not understood"),
        ("2026-12-18", "not a time"), ("18.12.2026 14:00", "not a time"), ("ago", "not a time"),
        ("15 min", "not a time"), ("3 months ago", "not a time"), ("999999999 weeks ago", "not a time"),
    ])
    func refused(text: String, reason: String) {
        let error = #expect(throws: BackupError.self) { try Self.read(text) }
        #expect(error?.description.contains(reason) == true)
    }
}
