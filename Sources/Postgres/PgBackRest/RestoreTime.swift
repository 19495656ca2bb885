internal import Glibc
internal import Platform

/// The target time of a point-in-time recovery, parsed from an operator's input.
public struct RestoreTime: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// A function that represents a time zone. It takes a time in seconds since 1970, and returns the zone's
    /// offset from UTC in seconds and the zone's abbreviation at that time.
    public typealias Zone = (Int64) -> (offset: Int64, name: String)

    /// The time in microseconds since the start of 1970 in UTC.
    public var microseconds: Int64

    public init(microseconds: Int64) { self.microseconds = microseconds }
    public init(seconds: Int64) { microseconds = seconds * 1_000_000 }

    public static var now: RestoreTime {
        let (seconds, nanoseconds) = WallClock.now()
        return RestoreTime(microseconds: seconds * 1_000_000 + nanoseconds / 1000)
    }

    public static func < (left: Self, right: Self) -> Bool { left.microseconds < right.microseconds }

    /// The time in the form `2026-12-18 14:00:00.25+00`, which both Postgres and the function `read` can
    /// parse.
    public var description: String {
        let whole = BackupTimeFormatter.time(microseconds / 1_000_000)
        var fraction = "." + String(1_000_000 + microseconds % 1_000_000).dropFirst()
        while fraction.last == "0" { fraction.removeLast() }
        return whole + (fraction == "." ? "" : fraction) + "+00"
    }

    /// Returns the UTC offset, in seconds, and the abbreviation of the local time zone at the given time. The
    /// local zone is the one in the environment variable `TZ`, or else the machine's zone.
    public static func localZone(at seconds: Int64) -> (offset: Int64, name: String) {
        var (time, parts) = (time_t(seconds), tm())
        tzset()
        guard localtime_r(&time, &parts) != nil else { return (0, "UTC") }
        return (Int64(parts.tm_gmtoff), parts.tm_zone.map { String(cString: $0) } ?? "")
    }

    /// Parses an absolute time such as `2026-12-18 14:00`, or a relative time such as `15 min ago`.
    ///
    /// - Returns: The time, and a description of the time zone that was assumed. The description is nil
    ///   unless the text is an absolute time without a zone.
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

    /// Converts the fields year, month, day, hour, minute and second to seconds since 1970, treating them as
    /// UTC. It returns nil if there is no such date or time, or if the date is before 2 January 1970.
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

    /// Returns the UTC offset, in seconds, that `zone` has when its clocks show the time `wall`. It throws if
    /// a clock change, such as daylight saving, skips that time or makes it ambiguous.
    ///
    /// - Parameter named: The zone abbreviation that the operator typed, in lower case, or empty if there is
    ///   none. It must match the zone's abbreviation at that time.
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
