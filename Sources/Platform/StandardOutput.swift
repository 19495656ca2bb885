internal import Glibc

/// The standard input of this process. Commands check whether it is a terminal before they prompt the user.
public enum StandardInput {
    public static var isTerminal: Bool { isatty(STDIN_FILENO) == 1 }
}

/// Writes text to standard output and standard error, with control characters escaped.
///
/// The text can contain names that database users chose, for example in Postgres error messages. The escaping
/// prevents such a name from sending control sequences to the operator's terminal.
public enum StandardOutput {
    /// A placeholder for ESC, for use in this program's own terminal sequences. `write` replaces the
    /// placeholder with a real ESC. The placeholder is a private-use character that is chosen randomly in
    /// each run, so that nobody can deliberately put it into a name.
    public static let escape = Character(Unicode.Scalar(UInt32.random(in: 0xF0000...0xFFFFD)) ?? "\u{F0000}")

    /// Returns `text` with its control characters replaced by JSON escape sequences. JSON's notation is used
    /// so that escaping does not change the meaning of JSON output.
    ///
    /// - Parameter kept: The control characters that are not escaped.
    public static func visible(_ text: String, keeping kept: [Unicode.Scalar] = []) -> String {
        var result = String.UnicodeScalarView()
        for scalar in text.unicodeScalars {
            switch scalar.value {
            case _ where kept.contains(scalar): result.append(scalar)
            // Besides the control characters, escape the Unicode characters that break lines or change the
            // writing direction (the last two ranges).
            case 0..<0x20, 0x7F...0x9F, 0x2028...0x202E, 0x2066...0x2069:
                let digits = String(scalar.value, radix: 16)
                let name =
                    scalar == "\n" ? "n" : "u" + String(repeating: "0", count: 4 - digits.count) + digits
                result.append(contentsOf: ("\\" + name).unicodeScalars)
            default: result.append(scalar)
            }
        }
        return String(result)
    }

    public static func write(_ text: String) { write(text, to: STDOUT_FILENO) }
    public static func writeToStandardError(_ text: String) { write(text, to: STDERR_FILENO) }

    /// Whether standard output is a terminal.
    public static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }
    public static var isStandardErrorTerminal: Bool { isatty(STDERR_FILENO) == 1 }

    /// The size of the terminal, or nil if standard output is not a terminal or its size is unknown.
    public static var size: (columns: Int, rows: Int)? {
        var size = winsize()
        guard isTerminal, ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else {
            return nil
        }
        return (Int(size.ws_col), Int(size.ws_row))
    }

    private static func write(_ text: String, to descriptor: Int32) {
        let plain = String(text.map { $0 == "\r\n" ? "\n" : $0 })
        let shown = visible(plain, keeping: ["\n", "\t"]).unicodeScalars
        let own = escape.unicodeScalars.first
        let bytes = Array(String(String.UnicodeScalarView(shown.map { $0 == own ? "\u{1B}" : $0 })).utf8)
        var done = 0
        while done < bytes.count {
            let count = bytes[done...].withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            // Discard the rest of the text if the reader has closed the pipe, as `head` does.
            if count <= 0 { return }
            done += count
        }
    }
}
