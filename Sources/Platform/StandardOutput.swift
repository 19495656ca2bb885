internal import Glibc

/// Where a person may answer.
public enum StandardInput {
    public static var isTerminal: Bool { isatty(STDIN_FILENO) == 1 }
}

/// Plain text to whoever started the program.
///
/// Users choose names, and Postgres repeats them in its errors, so no text may steer the operator's terminal.
public enum StandardOutput {
    /// Stands for ESC in the program's own sequences. It is a private-use character that differs from run to
    /// run, so that no name can be made to hold it.
    public static let escape = Character(Unicode.Scalar(UInt32.random(in: 0xF0000...0xFFFFD)) ?? "\u{F0000}")

    /// The text with its control characters written as in JSON, so that JSON keeps its meaning.
    ///
    /// - Parameter kept: those that stay as they are.
    public static func visible(_ text: String, keeping kept: [Unicode.Scalar] = []) -> String {
        var result = String.UnicodeScalarView()
        for scalar in text.unicodeScalars {
            switch scalar.value {
            case _ where kept.contains(scalar): result.append(scalar)
            // The last ranges break lines or reverse the direction of writing.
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
    public static func complain(_ text: String) { write(text, to: STDERR_FILENO) }

    /// Whether a person's terminal is there.
    public static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }

    /// The terminal's columns and rows; nil where there is none.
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
            // A reader that has gone (`| head`) wants no more.
            if count <= 0 { return }
            done += count
        }
    }
}
