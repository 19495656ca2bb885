import Platform
import Postgres
import Testing

@testable import matriarch

@Suite struct ScheduleTimeTests {
    /// In Berlin in 2026, with summer time from 29 March to 25 October.
    private func read(_ text: String, at now: String = "2026-12-18 14:00Z") throws -> ScheduleTime {
        try ScheduleTime(text, now: try RestoreTime.read(now).time) {
            (1_774_746_000..<1_792_890_000).contains($0) ? (7200, "CEST") : (3600, "CET")
        }
    }

    @Test(arguments: [
        ("in 2h", "2026-12-18 16:00:00+00", false), (" In 1d 30 min\n", "2026-12-19 14:30:00+00", false),
        ("02:00", "2026-12-19 01:00:00+00", true), ("15:00", "2026-12-19 14:00:00+00", true),
        ("15:00:01", "2026-12-18 14:00:01+00", true), ("14:30 UTC", "2026-12-18 14:30:00+00", false),
        ("2:00+14", "2026-12-19 12:00:00+00", false), ("2026-12-24T02:00", "2026-12-24 01:00:00+00", true),
        ("2026-12-24T02:00:00.5-05:00", "2026-12-24 07:00:01+00", false),
    ])
    func aTimeAheadIsRead(text: String, expected: String, isZoneAssumed: Bool) throws {
        let time = try read(text)
        #expect(RestoreTime(seconds: time.seconds).description == expected)
        #expect(time.assumedZone == (isZoneAssumed ? "CET (+01:00)" : nil))
    }

    @Test(arguments: [
        ("2026-12-18 14:59", "in the past"), ("5 min ago", "in the past"), ("in 0s", "in the past"),
        ("2062-12-18 02:00", "more than 366 days"), ("tomorrow", "'in 2h'"), ("in", "'in 2h'"),
        ("in 2", "'in 2h'"), ("in 999999999w", "'in 2h'"), ("25:00", "'in 2h'"), ("2h", "'in 2h'"),
        ("2:00 pm", "time zone is not understood"), ("02:00:61", "no such date or time"),
    ])
    func whatIsNoTimeAheadIsRefused(text: String, reason: String) {
        let error = #expect(throws: Failure.self) { try read(text) }
        #expect(error?.description.contains(reason) == true, "\(error?.description ?? "")")
    }

    @Test func anHourThatTheClocksSkipOrRepeatIsRefusedUntilItIsOver() throws {
        for now in ["2026-03-28 20:00Z", "2026-10-24 20:00Z"] {
            #expect(throws: Failure.self) { try read("02:30", at: now) }
        }
        let next = try read("02:30", at: "2026-03-29 12:00Z")
        #expect(RestoreTime(seconds: next.seconds).description == "2026-03-30 00:30:00+00")
    }
}
