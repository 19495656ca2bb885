import Platform
import Postgres

/// Parses the value of `--at`, which schedules a switchover or a restart. The value is a date and time in the
/// syntax of `restore --to-time`, a delay such as `in 2h`, or a time of day such as `02:00`, which means its
/// next occurrence.
struct ScheduleTime: Equatable {

    /// The maximum number of days ahead that a command can be scheduled. A later time is more likely a
    /// mistyped year than intended.
    private static let mostDays: Int64 = 366
    private static let day: Int64 = 86400
    private static let forms =
        "write it like '2026-12-18 02:00', '2026-12-18T02:00+01:00', '02:00' or 'in 2h'"

    /// The scheduled time, in seconds since 1970.
    let seconds: Int64
    /// The time zone that was assumed because the value named none. It is nil if no assumption was needed.
    let assumedZone: String?

    init(_ text: String, now: RestoreTime = .now, zone: RestoreTime.Zone = RestoreTime.localZone)
        throws(Failure)
    {
        let words = text.split(whereSeparator: \.isWhitespace).joined(separator: " ").lowercased()
        let time: RestoreTime
        if words.hasPrefix("in "), let back = try? RestoreTime.read(words.dropFirst(3) + " ago", now: now) {
            (time, assumedZone) = (
                RestoreTime(microseconds: 2 * now.microseconds - back.time.microseconds), nil
            )
        } else if let clock = words.prefixMatch(of: #/([01]?[0-9]|2[0-3]):[0-5][0-9]/#) {
            (time, assumedZone) = try Self.next(words, clock: clock.0, now: now, zone: zone)
        } else {
            (time, assumedZone) = try Self.read(text, now: now, zone: zone)
        }
        guard time > now else { throw Failure("'\(text)' is in the past: it is \(now) now") }
        guard time.microseconds - now.microseconds <= Self.mostDays * Self.day * 1_000_000 else {
            throw Failure("'\(text)' is more than \(Self.mostDays) days ahead")
        }
        seconds = (time.microseconds + 999_999) / 1_000_000
    }

    private static func read(_ text: String, now: RestoreTime, zone: RestoreTime.Zone) throws(Failure)
        -> (time: RestoreTime, assumedZone: String?)
    {
        do { return try RestoreTime.read(text, now: now, zone: zone, forms: forms) } catch {
            throw Failure("\(error)")
        }
    }

    /// Returns the next future occurrence of the time of day in `words`. The search starts with yesterday's
    /// UTC date, because the date in the user's time zone may be a day behind or ahead of UTC.
    private static func next(_ words: String, clock: Substring, now: RestoreTime, zone: RestoreTime.Zone)
        throws(Failure) -> (time: RestoreTime, assumedZone: String?)
    {
        let present = now.microseconds / 1_000_000
        var day = present - Self.day
        while true {
            let date = RestoreTime(seconds: day).description.prefix(10)
            day += Self.day
            do {
                let found = try read("\(date) \(words)", now: now, zone: zone)
                if found.time > now { return found }
            } catch {
                // Parsing fails for a local time that a daylight saving change skips or repeats. The error is
                // ignored if that hour is already in the past, and the search continues with the next day.
                let onWall = try read("\(date) \(clock)Z", now: now, zone: zone).time
                if onWall > RestoreTime(seconds: present + zone(present).offset - 3600) { throw error }
            }
        }
    }
}
