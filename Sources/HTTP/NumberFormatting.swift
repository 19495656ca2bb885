internal import Platform

/// Formats numbers and durations for health checks and metrics. The formats match those of other programs, so
/// that scripts and people can compare the output.
enum NumberFormatting {
    /// Formats `value` with exactly `places` decimal places. For example, `fixed(0.5, 2)` returns "0.50".
    static func fixed(_ value: Double, _ places: Int) -> String {
        let scale = places == 0 ? 1 : (0..<places).reduce(1) { product, _ in product * 10 }
        let scaled = Int64((abs(value) * Double(scale)).rounded())
        let sign = value < 0 && scaled != 0 ? "-" : ""
        guard places > 0 else { return sign + String(scaled) }
        let fraction = String(scaled % Int64(scale))
        let zeros = String(repeating: "0", count: places - fraction.count)
        return "\(sign)\(scaled / Int64(scale)).\(zeros)\(fraction)"
    }

    /// Formats `value` with at most two decimal places and no trailing zeros, such as "860.8" or "12".
    static func short(_ value: Double) -> String {
        var text = fixed(value, 2)
        while text.hasSuffix("0") { text.removeLast() }
        if text.hasSuffix(".") { text.removeLast() }
        return text
    }

    /// Formats a duration in the style of the Go language, such as "950ns", "157.2µs", "6.3ms" or "1.25s".
    static func duration(_ length: Duration) -> String {
        let value = Double(max(0, length.nanoseconds))
        switch value {
        case 0: return "0s"
        case ..<1e3: return short(value) + "ns"
        case ..<1e6: return short(value / 1e3) + "µs"
        case ..<1e9: return short(value / 1e6) + "ms"
        default: return short(value / 1e9) + "s"
        }
    }

}
