/// Why a file can't be imported. It never quotes the file, whose lines may hold passwords.
public struct ImportError: Error, CustomStringConvertible {
    public let description: String

    init(_ path: String, line: Int? = nil, column: Int? = nil, _ problem: String) {
        let place = [line, column].compactMap { $0 }.map { ":\($0)" }.joined()
        description = "\(path)\(place): \(problem)".printable
    }
}

extension Unicode.Scalar {
    /// What ends a line, what a terminal acts on, and what stands for bytes that were no text.
    var isUnprintable: Bool {
        [.control, .lineSeparator, .paragraphSeparator, .format].contains(properties.generalCategory)
            || self == "\u{FFFD}"
    }
}

extension StringProtocol {
    /// The text on one line, with `\u{A}` and the like for what can't be shown.
    var printable: String {
        unicodeScalars.map {
            $0.isUnprintable ? "\\u{\(String($0.value, radix: 16, uppercase: true))}" : String($0)
        }.joined()
    }
}
