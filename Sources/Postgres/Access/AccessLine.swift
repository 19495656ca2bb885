/// One token of a line in pg_hba.conf or pg_ident.conf.
struct AccessFileToken: Hashable {
    /// The token exactly as it was written, including its double quotes.
    let raw: String
    let value: String

    /// Whether the token begins with a double quote. A quoted token is never a keyword, a `+group` or an
    /// `@file` reference.
    var isQuoted: Bool { raw.utf8.first == UInt8(ascii: "\"") }
    var pattern: String? { rest(after: "/") }
    var group: String? { isQuoted ? nil : rest(after: "+") }
    var file: String? { isQuoted || value == "@" ? nil : rest(after: "@") }
    /// The name in a `name=value` option, or the whole token if it has no `=`. Error messages may quote the
    /// name, because only the value can be a secret.
    var name: String { String(decoding: value.utf8.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self) }
    /// The value in a `name=value` option. It is nil if the token has no `=`.
    var setting: String? {
        let rest = value.utf8.drop { $0 != UInt8(ascii: "=") }
        return rest.isEmpty ? nil : String(decoding: rest.dropFirst(), as: UTF8.self)
    }

    static let mask = "********"

    var isSecret: Bool {
        guard let setting = setting?.lowercased() else { return false }
        if name == "ldapurl" { return ["@", "%40", "pw", "pass"].contains { setting.contains($0) } }
        return name == "ldapbindpasswd" || name == "radiussecrets"
    }

    func isKeyword(_ keyword: String) -> Bool { !isQuoted && value == keyword }

    /// Whether the token equals `name` byte for byte, as Postgres compares names. Swift's `==` would also
    /// accept a different Unicode encoding of the same characters.
    func equalsBytewise(_ name: String) -> Bool { value.utf8.elementsEqual(name.utf8) }

    private func rest(after sign: Unicode.Scalar) -> String? {
        value.unicodeScalars.first == sign ? String(value.unicodeScalars.dropFirst()) : nil
    }
}

/// One logical line of pg_hba.conf or pg_ident.conf, including its continuation lines. The line is split into
/// fields in the same way as Postgres splits it.
package struct AccessLine {
    /// The line number of the first physical line, counted from 1.
    package let number: Int
    /// The physical lines exactly as they were written.
    let source: [String]
    /// The fields of the line. Tokens that are separated by commas belong to the same field.
    var fields: [[AccessFileToken]] = []
    /// The text after `#`. It is nil if the line has no comment.
    var comment: String?
    /// The text before `#`, with continuation lines joined into one line.
    private var code = ""

    static func all(in text: String) throws(AccessError) -> [AccessLine] {
        var rest = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)[...]
        if rest.last?.isEmpty == true { rest.removeLast() }
        var lines: [AccessLine] = []
        while !rest.isEmpty {
            let number = rest.startIndex + 1
            var (source, joined): ([String], [UInt8]) = ([], [])
            while let part = rest.popFirst() {
                source.append(String(decoding: part, as: UTF8.self))
                // A trailing backslash continues the line even inside a comment.
                let isContinued = part.last == UInt8(ascii: "\\")
                joined += part.dropLast(isContinued ? 1 : 0)
                if !isContinued { break }
            }
            var line = AccessLine(number: number, source: source)
            try line.split(joined)
            lines.append(line)
        }
        return lines
    }

    private static let (quote, comma, hash) = (UInt8(ascii: "\""), UInt8(ascii: ","), UInt8(ascii: "#"))
    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 }

    private mutating func split(_ bytes: [UInt8]) throws(AccessError) {
        if let control = bytes.first(where: { $0 < 0x20 && $0 != 0x09 }) {
            throw AccessError(
                line: number,
                "the line contains the control character \(control): save the file as plain text with LF "
                    + "or CRLF line endings"
            )
        }
        var rest = bytes[...]
        var continuesField = false
        while true {
            rest = rest.drop { Self.isBlank($0) || $0 == Self.comma }
            guard let first = rest.first, first != Self.hash else { break }
            let word = try word(from: &rest)
            if continuesField { fields[fields.count - 1].append(word) } else { fields.append([word]) }
            continuesField = rest.first == Self.comma
        }
        if !rest.isEmpty { comment = String(decoding: rest.dropFirst(), as: UTF8.self) }
        let end = bytes[..<rest.startIndex].lastIndex { !Self.isBlank($0) }
        code = end.map { String(decoding: bytes[...$0], as: UTF8.self) } ?? ""
    }

    private func word(from rest: inout ArraySlice<UInt8>) throws(AccessError) -> AccessFileToken {
        var (raw, value, bare): ([UInt8], [UInt8], [UInt8]) = ([], [], [])
        var (isInQuotes, hasJustClosed) = (false, false)
        while let byte = rest.first {
            if !isInQuotes, Self.isBlank(byte) || byte == Self.comma || byte == Self.hash { break }
            raw.append(rest.removeFirst())
            if !isInQuotes { bare.append(byte) }
            // Inside a quoted string, two consecutive double quotes represent one literal double quote.
            if byte != Self.quote || hasJustClosed { value.append(byte) }
            hasJustClosed = byte == Self.quote && isInQuotes && !hasJustClosed
            if byte == Self.quote { isInQuotes.toggle() }
        }
        if isInQuotes { throw AccessError(line: number, "a double quote is not closed") }
        if let odd = String(decoding: bare, as: UTF8.self).unicodeScalars.first(where: Self.isMisleading) {
            throw AccessError(
                line: number,
                "Postgres would read the character U+\(String(odd.value, radix: 16, uppercase: true)) as "
                    + "part of a name: write plain spaces and straight double quotes"
            )
        }
        return AccessFileToken(
            raw: String(decoding: raw, as: UTF8.self), value: .init(decoding: value, as: UTF8.self))
    }

    /// Whether `scalar` is a Unicode space or a typographic quote. Web pages and word processors put these
    /// characters in place of plain spaces and double quotes.
    private static func isMisleading(_ scalar: Unicode.Scalar) -> Bool {
        scalar.properties.isWhitespace || [0x200B, 0xFEFF, 0x201C, 0x201D, 0x201E].contains(scalar.value)
    }

    static func text(of fields: [[AccessFileToken]]) -> String {
        fields.map { $0.map(\.raw).joined(separator: ",") }.joined(separator: "  ")
    }

    /// The line with its comment removed and its secrets masked, so that any user may see it.
    var redactedText: String {
        guard fields.joined().contains(where: \.isSecret) else { return code }
        let masked = fields.map { field in
            field.map {
                $0.isSecret ? AccessFileToken(raw: "\($0.name)=\(AccessFileToken.mask)", value: "") : $0
            }
        }
        return Self.text(of: masked)
    }
}
