internal import Config

/// The passwords that `password rotate` takes. They must survive libpq's service and password files.
public enum PasswordText {
    /// A line of libpq's service file may have 1023 bytes.
    public static let mostBytes = 512

    /// What is wrong with a file, in words that follow "the password". They never quote it.
    public struct Problem: Error, Equatable, CustomStringConvertible {
        public let description: String
    }

    /// The password in a file as editors save it: a byte order mark and line ends at its end are dropped.
    public static func read(_ content: [UInt8]) throws(Problem) -> String {
        var bytes = content.withoutByteOrderMark
        while bytes.last == UInt8(ascii: "\n") || bytes.last == UInt8(ascii: "\r") { bytes.removeLast() }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            throw Problem(description: "is not UTF-8: save the file as UTF-8")
        }
        if let problem = problem(with: text) { throw Problem(description: problem) }
        return text
    }

    /// Nil for a usable password.
    public static func problem(with password: String, for reader: String = "libpq") -> String? {
        let scalars = password.unicodeScalars
        guard let first = scalars.first, let last = scalars.last else {
            return "is empty: the file must contain exactly one line of text"
        }
        if password.utf8.count > mostBytes { return "is too long: the limit is \(mostBytes) bytes" }
        if scalars.contains(where: { Character($0).isNewline }) {
            return "has several lines: the file must contain exactly one line"
        }
        if scalars.contains(where: { $0.properties.generalCategory == .control }) {
            return "contains a control character, such as a tab: use only printable UTF-8 characters"
        }
        if first.properties.isWhitespace || last.properties.isWhitespace {
            return "begins or ends with a space, which \(reader) may drop: remove the space"
        }
        return nil
    }
}
