import TestSupport

/// A string literal or a `#/…/#` regular expression in the product's sources. The version tests read these
/// instead of keeping copies, so they also check statements and messages that are added later.
struct SourceLiteral {
    /// These characters enclose the Swift expression of an interpolation in `text`.
    static let (opening, closing) = (UInt8(1), UInt8(2))

    /// The file's name without its directory.
    let file: String
    /// The code directly before the literal, without white space.
    let before: String
    /// Literals that are joined by `+` count as one.
    var text: String

    static func readAll() throws -> [SourceLiteral] {
        try SourceTree.files(below: "Sources").filter { $0.hasSuffix(".swift") }.flatMap { path in
            var scanner = LiteralScanner(bytes: Array(try SourceTree.read(SourceTree.root + "/" + path).utf8))
            return scanner.literals(of: String(path.split(separator: "/").last ?? ""))
        }
    }

    /// The runs of letters, digits and underscores outside interpolations.
    var words: [String] {
        text(filling: { _ in " " }).utf8.split { byte in
            !(byte == 95 || (48...57).contains(byte) || (97...122).contains(byte | 32))
        }.map { String(decoding: $0, as: UTF8.self) }
    }

    /// Returns the text with each interpolation replaced by what `value` returns for its expression.
    func text(filling value: (String) -> String) -> String {
        let parts = text.utf8.split(omittingEmptySubsequences: false) {
            $0 == Self.opening || $0 == Self.closing
        }.map { String(decoding: $0, as: UTF8.self) }
        return parts.enumerated().map { $0.isMultiple(of: 2) ? $1 : value($1) }.joined()
    }
}

/// Understands just enough of Swift to find the literals of one file.
private struct LiteralScanner {
    let bytes: [UInt8]
    var index = 0

    mutating func literals(of file: String) -> [SourceLiteral] {
        var (found, code) = ([SourceLiteral](), [UInt8]())
        while index < bytes.count {
            let byte = bytes[index]
            if byte == UInt8(ascii: "/"), skip("//") {
                _ = read(until: "\n")
            } else if byte == UInt8(ascii: "#") || byte == UInt8(ascii: "\""), let content = literal() {
                let text = String(decoding: content, as: UTF8.self)
                if code == [UInt8(ascii: "+")], !found.isEmpty {
                    found[found.count - 1].text += text
                } else {
                    let before = String(decoding: code.suffix(60), as: UTF8.self)
                    found.append(SourceLiteral(file: file, before: before, text: text))
                }
                code = []
            } else {
                if byte > UInt8(ascii: " ") { code.append(byte) }
                index += 1
            }
        }
        return found
    }

    private mutating func literal() -> [UInt8]? {
        if skip("#/") { return read(until: "/#") }
        if skip("#\"\"\"") { return read(until: "\"\"\"#", escape: "\\#") }
        if skip("#\"") { return read(until: "\"#", escape: "\\#") }
        if skip("\"\"\"") { return read(until: "\"\"\"", escape: "\\") }
        return skip("\"") ? read(until: "\"", escape: "\\") : nil
    }

    private mutating func read(until end: String, escape: String? = nil) -> [UInt8] {
        var text: [UInt8] = []
        let first = end.utf8.first
        while index < bytes.count, bytes[index] != first || !skip(end) {
            if bytes[index] != UInt8(ascii: "\\") || escape.map({ skip($0) }) != true {
                text.append(bytes[index])
                index += 1
            } else if skip("(") {
                text += [SourceLiteral.opening] + expression() + [SourceLiteral.closing]
            } else if !skip("\n") {
                text.append(bytes[index] == UInt8(ascii: "n") ? UInt8(ascii: "\n") : bytes[index])
                index += 1
            }
        }
        return text
    }

    /// Reads to the end of an interpolation, and leaves out the literals in it.
    private mutating func expression() -> [UInt8] {
        var (code, depth) = ([UInt8](), 0)
        while index < bytes.count, depth > 0 || !skip(")") {
            if literal() != nil { continue }
            if bytes[index] == UInt8(ascii: "(") { depth += 1 }
            if bytes[index] == UInt8(ascii: ")") { depth -= 1 }
            code.append(bytes[index])
            index += 1
        }
        return code
    }

    private mutating func skip(_ text: String) -> Bool {
        guard bytes[index...].starts(with: text.utf8) else { return false }
        index += text.utf8.count
        return true
    }
}
