import Consensus

/// Parses and formats durations and sizes with units, in the syntax of postgresql.conf, such as `5s` or
/// `16MB`.
public enum UnitValueFormat {
    private struct Unit {
        let name: String
        let factor: Int64
        /// The smallest number that is formatted with this unit. A smaller amount uses the next smaller unit,
        /// so that a timeout is shown as `60s` and not as `1min`.
        var from: Int64 = 1
    }

    /// The units of time, largest first. Their factors are in milliseconds.
    private static let times = [
        Unit(name: "d", factor: 86_400_000, from: 2), Unit(name: "h", factor: 3_600_000, from: 2),
        Unit(name: "min", factor: 60_000, from: 2), Unit(name: "s", factor: 1000),
        Unit(name: "ms", factor: 1),
    ]

    /// The units of size, largest first. Their factors are in bytes.
    private static let sizes = [
        Unit(name: "TB", factor: 1 << 40), Unit(name: "GB", factor: 1 << 30),
        Unit(name: "MB", factor: 1 << 20),
        Unit(name: "kB", factor: 1 << 10), Unit(name: "B", factor: 1),
    ]

    /// The longest duration that `parsed` accepts, about ten years. A longer one is assumed to be a typing
    /// error. Each setting has its own, lower limit.
    public static let longest = Duration.seconds(3650 * 86_400)

    /// Parses a duration from the command line, such as `2h`. Returns nil if `text` is not a valid duration,
    /// or is longer than `longest`.
    public static func parsed(_ text: String) -> Duration? {
        (try? duration(text)).flatMap { $0 <= longest ? $0 : nil }
    }

    static func duration(_ text: String) throws(InvalidSettingValue) -> Duration {
        .milliseconds(try amount(text, in: times, example: "5s"))
    }

    static func bytes(_ text: String) throws(InvalidSettingValue) -> UInt64 {
        UInt64(try amount(text, in: sizes, example: "16MB"))
    }

    public static func text(_ duration: Duration) -> String { text(duration.milliseconds, in: times) }

    public static func text(bytes: some BinaryInteger) -> String { text(Int64(clamping: bytes), in: sizes) }

    /// Formats `amount` in the largest unit that gives a whole number which is at least the unit's `from`.
    private static func text(_ amount: Int64, in units: [Unit]) -> String {
        guard amount != 0 else { return "0" }
        let fitting = units.first { amount % $0.factor == 0 && amount / $0.factor >= $0.from }
        let unit = fitting ?? units[units.count - 1]
        return "\(amount / unit.factor)\(unit.name)"
    }

    /// Parses a number with a unit, and returns the amount in the smallest unit. A number other than 0 must
    /// have a unit: `lease_duration = 5` could mean seconds or milliseconds, and a wrong guess would make a
    /// timeout a thousand times too short or too long.
    private static func amount(_ text: String, in units: [Unit], example: String) throws(InvalidSettingValue)
        -> Int64
    {
        let number = text.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
        let name = text.dropFirst(number.count).drop { $0 == " " }
        let names = units.reversed().map(\.name).joined(separator: ", ")
        guard !number.isEmpty, let value = Double(number) else {
            throw .bad("the value is not a number with a unit; write for example \(example)")
        }
        if name.isEmpty, value == 0 { return 0 }
        guard !name.isEmpty else {
            throw .bad("the value has no unit; write for example \(example) (the units are \(names))")
        }
        guard let unit = units.first(where: { $0.name == name }) else {
            throw .bad("unknown unit '\(name)'; the units are \(names) (case-sensitive)")
        }
        let amount = value * Double(unit.factor)
        // The limit is about 2^62. It is far above the maximum of any setting, and low enough that the
        // conversion to Int64 cannot overflow.
        guard amount < 4.6e18 else { throw .bad("the value is too large") }
        return Int64(amount.rounded())
    }
}
