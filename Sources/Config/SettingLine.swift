/// One line in the syntax of postgresql.conf, parsed as Postgres' guc-file.l does. The line is `key = value`
/// or `key value`, and `#` begins a comment.
///
/// Parsing never fails: a caller that wants to reject syntax errors checks `flaw`. The line's original bytes
/// are kept, because the file may be in any encoding.
public struct SettingLine: Sendable {
    /// A syntax error in the line.
    public enum SyntaxError: Equatable, Sendable {
        case noKey, noValue, openQuote
        /// Unexpected text follows the value. The associated value is that text.
        case rest(String)
    }

    public let bytes: [UInt8]
    /// The parameter's name as it is written in the line; empty for a comment or a blank line.
    public let key: String
    public let valueBytes: [UInt8]
    public private(set) var flaw: SyntaxError?

    /// The parameter's name in lower case; nil for a comment or a blank line.
    public var name: String? { key.isEmpty ? nil : key.lowercased() }
    public var value: String { String(decoding: valueBytes, as: UTF8.self) }

    private static let newline = UInt8(ascii: "\n")
    private static let quote = UInt8(ascii: "'")
    private static let escapes: [UInt8: UInt8] = [0x62: 8, 0x66: 12, 0x6E: 10, 0x72: 13, 0x74: 9]  // bfnrt

    public init(_ line: ArraySlice<UInt8>) {
        bytes = Array(line)
        var rest = line
        func isAtEnd() -> Bool {
            rest = rest.drop {
                $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") || $0 == UInt8(ascii: "\r")
            }
            return rest.isEmpty || rest.first == UInt8(ascii: "#")
        }
        let isEmpty = isAtEnd()
        key = isEmpty ? "" : String(decoding: Self.word(from: &rest, with: "_."), as: UTF8.self)
        guard !key.isEmpty else {
            (valueBytes, flaw) = ([], isEmpty ? nil : .noKey)
            return
        }
        if !isAtEnd(), rest.first == UInt8(ascii: "=") { rest.removeFirst() }
        if isAtEnd() { flaw = .noValue }
        if rest.first == Self.quote {
            let (value, isClosed) = Self.quoted(from: &rest)
            (valueBytes, flaw) = (value, isClosed ? nil : .openQuote)
        } else {
            valueBytes = Array(Self.word(from: &rest, with: "_.-+:/"))
        }
        if !isAtEnd() { flaw = .rest(String(decoding: rest, as: UTF8.self).trimmed) }
    }

    private static func word(from rest: inout ArraySlice<UInt8>, with signs: String) -> ArraySlice<UInt8> {
        let word = rest.prefix { byte in
            let character = Character(Unicode.Scalar(byte))
            return byte > 127 || character.isLetter || character.isNumber || signs.utf8.contains(byte)
        }
        rest = rest.dropFirst(word.count)
        return word
    }

    private static func quoted(from rest: inout ArraySlice<UInt8>) -> (value: [UInt8], isClosed: Bool) {
        var value: [UInt8] = []
        rest.removeFirst()
        while let byte = rest.popFirst() {
            if byte == quote {
                guard rest.first == quote else { return (value, true) }
                value.append(rest.removeFirst())
            } else if byte == UInt8(ascii: "\\") {
                let octal = rest.prefix(3).prefix { "01234567".utf8.contains($0) }
                let number = octal.reduce(UInt8(0)) { $0 &* 8 &+ ($1 - UInt8(ascii: "0")) }
                value.append(octal.isEmpty ? rest.first.map { escapes[$0] ?? $0 } ?? byte : number)
                rest = rest.dropFirst(max(1, octal.count))
            } else {
                value.append(byte)
            }
        }
        return (value, false)
    }

    public init(comment: String) {
        self.init("# \(comment)".utf8.map { $0 == UInt8(ascii: "\n") ? UInt8(ascii: " ") : $0 }[...])
    }

    public var commentedOut: SettingLine { SettingLine(([UInt8(ascii: "#")] + bytes)[...]) }

    public static func lines(of text: [UInt8]) -> [SettingLine] {
        if text.isEmpty { return [] }
        return text.dropLast(text.last == newline ? 1 : 0)
            .split(separator: newline, omittingEmptySubsequences: false).map { SettingLine($0) }
    }

    public static func text(of lines: [SettingLine]) -> [UInt8] { lines.flatMap { $0.bytes + [newline] } }
}

extension String {
    /// The string as a quoted value in the syntax of postgresql.conf, which `SettingLine` reads back
    /// unchanged.
    public var asSettingValue: String {
        // Swift treats a quote followed by a combining accent as another `Character`, but Postgres still sees
        // a quote. So the escaping works on Unicode scalars.
        let escapes: [Unicode.Scalar: String] = ["\\": "\\\\", "'": "''", "\n": "\\n", "\r": "\\r"]
        return "'" + unicodeScalars.map { escapes[$0] ?? String($0) }.joined() + "'"
    }
}

extension [SettingLine] {
    public func commentingOut(_ keys: Set<String>) -> [SettingLine] {
        map { $0.name.map(keys.contains) == true ? $0.commentedOut : $0 }
    }

    /// Maps the name of each parameter in these lines to its value. If a parameter is set more than once, the
    /// last value wins.
    public var values: [String: String] {
        Dictionary(compactMap { line in line.name.map { ($0, line.value) } }) { $1 }
    }
}
