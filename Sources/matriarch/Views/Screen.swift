import Config
import Platform

/// Where an answer is shown: how wide it may be, and whether colours are understood there.
struct Screen {
    enum Colour: String {
        case good = "32m"
        case warning = "33m"
        case bad = "31m"
        case faint = "2m"
        case strong = "1m"
    }

    let hasColours: Bool
    /// The width in characters; nil when lines may have any length.
    let width: Int?

    /// The program's standard output. It has colours only on a terminal, and not with `NO_COLOR`.
    static var current: Screen {
        let environment = ChildProcess.ownEnvironment
        let isPlain = environment["NO_COLOR"]?.isEmpty == false || environment["TERM"] == "dumb"
        return Screen(hasColours: StandardOutput.isTerminal && !isPlain, width: StandardOutput.size?.columns)
    }

    func paint(_ text: String, _ colour: Colour) -> String {
        hasColours ? Screen.control(colour.rawValue) + text + Screen.plain : text
    }

    /// Control sequences for the terminal, each given without its introducer.
    static func control(_ codes: String...) -> String {
        codes.map { "\(StandardOutput.escape)[\($0)" }.joined()
    }

    private static let plain = control("0m")

    /// The line as far as it fits; escapes take no room.
    func cut(_ line: String) -> String {
        guard let width, Screen.length(of: line) > width else { return line }
        var (kept, count, isEscape) = ("", 0, false)
        for character in line {
            if character == StandardOutput.escape { isEscape = true }
            if !isEscape {
                count += 1
                if count >= width { break }
            }
            kept.append(character)
            if character == "m" { isEscape = false }
        }
        return kept + "…" + (hasColours ? Screen.plain : "")
    }

    static func length(of line: String) -> Int {
        var (count, isEscape) = (0, false)
        for character in line {
            if character == StandardOutput.escape { isEscape = true }
            if !isEscape { count += 1 }
            if character == "m" { isEscape = false }
        }
        return count
    }

    /// Wraps a sentence behind a heading, with a hanging indent.
    func hang(_ text: String, behind heading: String) -> [String] {
        let (text, indent) = (StandardOutput.visible(text), Screen.length(of: heading))
        guard let width, width > indent + Screen.narrowest else { return [heading + text] }
        let lines = text.wrapped(at: width - indent, length: Screen.length)
        let blank = String(repeating: " ", count: indent)
        return lines.enumerated().map { ($0 == 0 ? heading : blank) + $1 }
    }

    /// Text is not wrapped into a column narrower than this.
    private static let narrowest = 20
}
