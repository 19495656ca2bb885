internal import Glibc
internal import Platform

/// A moment to restore to, read from what people type.
public struct RestoreTime: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// Says how a time zone stands to UTC at a moment, given in seconds since 1970.
    public typealias Zone = (Int64) -> (offset: Int64, name: String)

    /// Since 1970, in UTC.
    public var microseconds: Int64

    public init(microseconds: Int64) { self.microseconds = microseconds }
    public init(seconds: Int64) { microseconds = seconds * 1_000_000 }

    public static var now: RestoreTime {
        let (seconds, nanoseconds) = WallClock.now()
        return RestoreTime(microseconds: seconds * 1_000_000 + nanoseconds / 1000)
    }

    public static func < (left: Self, right: Self) -> Bool { left.microseconds < right.microseconds }

    /// `2026-12-18 14:00:00.25+00`, which Postgres and `read` both understand.
    public var description: String {
        let whole = BackupText.time(microseconds / 1_000_000)
        var fraction = "." + String(1_000_000 + microseconds % 1_000_000).dropFirst()
        while fraction.last == "0" { fraction.removeLast() }
        return whole + (fraction == "." ? "" : fraction) + "+00"
    }

    /// The zone of this process: `TZ`, or else the machine's.
    public static func localZone(at seconds: Int64) -> (offset: Int64, name: String) {
        var (time, parts) = (time_t(seconds), tm())
        tzset()
        guard localtime_r(&time, &parts) != nil else { return (0, "UTC") }
        return (Int64(parts.tm_gmtoff), parts.tm_zone.map { String(cString: $0) } ?? "")
    }

    /// - Returns: the time, and the zone that was assumed if the text has none.
    public static func read(
        _ text: String, now: RestoreTime = .now, zone: Zone = localZone,
        forms: String = "write it like '2026-12-18 14:00', '2026-12-18T14:00:05+01:00' or '15 min ago'"
    ) throws(BackupError) -> (time: RestoreTime, assumedZone: String?) {
        let words = text.split(whereSeparator: \.isWhitespace).joined(separator: " ").lowercased()
        if let ago = secondsAgo(words), ago < now.microseconds / 1_000_000 {
            return (RestoreTime(microseconds: now.microseconds - ago * 1_000_000), nil)
        }
        let date = #/([0-9]{4})-([0-9]{1,2})-([0-9]{1,2})[ t]/#
        let clock = #/([0-9]{1,2}):([0-9]{2})(?::([0-9]{2})(?:[.,]([0-9]{1,9}))?)? ?/#
        guard let day = words.prefixMatch(of: date),
            let time = words[day.range.upperBound...].prefixMatch(of: clock)
        else { throw BackupError("'\(text)' is not a time: \(forms)") }
        let fields = [day.1, day.2, day.3, time.1, time.2, time.3 ?? "0"].compactMap { Int32($0) }
        guard let wall = seconds(fields) else {
            throw BackupError("'\(text)': there is no such date or time")
        }
        let fraction = Int64(((time.4 ?? "") + "000000").prefix(6)) ?? 0
        let named = words[time.range.upperBound...]
        let offset: Int64
        if let given = Self.offset(named) {
            offset = given
        } else {
            offset = try localOffset(at: wall, named: named, in: zone, text)
        }
        let assumed = named.isEmpty ? "\(zone(wall - offset).name) (\(Self.text(offset: offset)))" : nil
        return (RestoreTime(microseconds: (wall - offset) * 1_000_000 + fraction), assumed)
    }

    private static func secondsAgo(_ words: String) -> Int64? {
        let units: [(names: [Substring], seconds: Int64)] = [
            (["s", "sec", "secs", "second", "seconds"], 1), (["m", "min", "mins", "minute", "minutes"], 60),
            (["h", "hr", "hrs", "hour", "hours"], 3600), (["d", "day", "days"], 86400),
            (["w", "week", "weeks"], 7 * 86400),
        ]
        var (rest, sum) = (words[...], Int64(0))
        while let part = rest.prefixMatch(of: #/([0-9]{1,9}) ?([a-z]+) ?/#), sum < 1 << 40 {
            guard let unit = units.first(where: { $0.names.contains(part.2) }) else { return nil }
            sum += (Int64(part.1) ?? 0) * unit.seconds
            rest = rest[part.range.upperBound...]
        }
        return rest == "ago" && words != "ago" ? sum : nil
    }

    /// Year, month, day, hour, minute and second as if they were in UTC; nil unless the calendar has them.
    private static func seconds(_ fields: [Int32]) -> Int64? {
        var parts = tm()
        (parts.tm_year, parts.tm_mon, parts.tm_mday) = (fields[0] - 1900, fields[1] - 1, fields[2])
        (parts.tm_hour, parts.tm_min, parts.tm_sec) = (fields[3], fields[4], fields[5])
        let seconds = Int64(timegm(&parts))
        let normal =
            [parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday]
            + [parts.tm_hour, parts.tm_min, parts.tm_sec]
        return normal == fields && seconds >= 86400 ? seconds : nil
    }

    private static func offset(_ zone: Substring) -> Int64? {
        if ["z", "utc", "gmt"].contains(zone) { return 0 }
        guard let match = zone.wholeMatch(of: #/([+-])([0-9]{1,2})(?::?([0-5][0-9]))?/#),
            let hours = Int64(match.2), hours <= 15, let minutes = Int64(match.3 ?? "0")
        else { return nil }
        return (match.1 == "-" ? -1 : 1) * (hours * 3600 + minutes * 60)
    }

    /// - Parameter named: empty, or the zone's abbreviation at that time.
    private static func localOffset(
        at wall: Int64, named: Substring, in zone: Zone, _ text: String
    ) throws(BackupError) -> Int64 {
        let near = Set([wall - 86400, wall + 86400].map { zone($0).offset }).sorted(by: >)
        let fitting = near.filter {
            let there = zone(wall - $0)
            return there.offset == $0 && (named.isEmpty || there.name.lowercased() == named)
        }
        if fitting.count == 1 { return fitting[0] }
        guard named.isEmpty else {
            throw BackupError(
                "'\(text)': the time zone is not understood: write Z, UTC or an offset such as +01:00")
        }
        let what = fitting.isEmpty ? "skipped this time" : "showed this time twice"
        let offsets = near.map { Self.text(offset: $0) }.joined(separator: " or ")
        throw BackupError(
            "'\(text)': the clocks in this machine's time zone \(what) (daylight saving or another clock "
                + "change). Add the UTC offset \(offsets)")
    }

    private static func text(offset: Int64) -> String {
        let parts = [abs(offset) / 3600, abs(offset) / 60 % 60].map { String(100 + $0).dropFirst() }
        return (offset < 0 ? "-" : "+") + parts.joined(separator: ":")
    }
}
