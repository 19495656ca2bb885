/// An error that says why a configuration file cannot be imported. The message never quotes the file's
/// content, because the file may contain passwords.
public struct ImportError: Error, CustomStringConvertible {
    public let description: String

    init(_ path: String, line: Int? = nil, column: Int? = nil, _ problem: String) {
        let place = [line, column].compactMap { $0 }.map { ":\($0)" }.joined()
        description = "\(path)\(place): \(problem)".printable
    }
}

extension Unicode.Scalar {
    /// Whether the character is unsafe to print. This is true for line separators, for control and format
    /// characters, and for U+FFFD, which replaces bytes that were not valid text.
    var isUnprintable: Bool {
        [.control, .lineSeparator, .paragraphSeparator, .format].contains(properties.generalCategory)
            || self == "\u{FFFD}"
    }
}

extension StringProtocol {
    /// The text as a single printable line. Each unprintable character is replaced by an escape sequence such
    /// as `\u{A}`.
    var printable: String {
        unicodeScalars.map {
            $0.isUnprintable ? "\\u{\(String($0.value, radix: 16, uppercase: true))}" : String($0)
        }.joined()
    }
}
