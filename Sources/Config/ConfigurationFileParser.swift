/// A strict parser for the syntax of a configuration file. It does not check whether the keys and values are
/// valid settings.
package enum ConfigurationFileParser {
    /// One `key = value` line of the file, with its line number.
    package struct Line: Hashable {
        package let number: Int
        package let key: String
        package let value: String
    }

    /// A syntax error, with its line number and message.
    package struct Problem: Error {
        package let number: Int
        package let text: String
    }

    /// Returns a result for every line that holds a setting or has a syntax error. Parsing continues after an
    /// error, so that all errors can be reported at once.
    package static func parse(_ bytes: [UInt8]) -> [Result<Line, Problem>] {
        var found: [Result<Line, Problem>] = []
        let all = bytes.withoutByteOrderMark.withUnixLineEnds.split(
            separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        for (index, raw) in all.enumerated() {
            do {
                let line = try text(of: raw, number: index + 1).trimmed
                if let line = try parse(line: line, number: index + 1) { found.append(.success(line)) }
            } catch {
                found.append(.failure(error))
            }
        }
        return found
    }

    /// Decodes a line as UTF-8. Invalid bytes cause an error instead of being replaced, because replacing a
    /// character in a path would silently select a different directory. A line that is only a comment may
    /// contain any bytes.
    private static func text(of line: ArraySlice<UInt8>, number: Int) throws(Problem) -> String {
        if let text = String(validating: line, as: UTF8.self) { return text }
        let blank = [UInt8(ascii: " "), UInt8(ascii: "\t")]
        if line.first(where: { !blank.contains($0) }) == UInt8(ascii: "#") { return "" }
        let place = firstInvalid(line)
        let byte = String(line[line.startIndex + place], radix: 16, uppercase: true)
        let shown = String(decoding: line.prefix(80), as: UTF8.self).trimmed
        throw Problem(
            number: number,
            text: "'\(shown)' has the byte 0x\(byte) at column \(place + 1), which is not UTF-8; "
                + "save the file as UTF-8")
    }

    /// Returns the offset of the first byte in `line` that is not valid UTF-8.
    private static func firstInvalid(_ line: ArraySlice<UInt8>) -> Int {
        var parser = Unicode.UTF8.ForwardParser()
        var rest = line.makeIterator()
        var place = 0
        while case .valid(let scalar) = parser.parseScalar(from: &rest) { place += scalar.count }
        return place
    }

    private static func looksLikeSpace(_ scalar: Unicode.Scalar) -> Bool {
        scalar.properties.isWhitespace && scalar != " " && scalar != "\t"
    }

    private static func parse(line text: String, number: Int) throws(Problem) -> Line? {
        let line = SettingLine(Array(text.utf8)[...])
        let (key, problem) = (line.key, { Problem(number: number, text: $0) })
        if let unseen = (line.flaw == nil ? key : text).unicodeScalars.first(where: looksLikeSpace) {
            let code = String(unseen.value, radix: 16, uppercase: true)
            throw problem(
                "the line has the character U+\(code), which only looks like a space; retype the line")
        }
        switch line.flaw {
        case .noKey: throw problem("'\(text)' is not a setting; write key = 'value'")
        case .noValue: throw problem("\(key) has no value; write \(key) = 'value'")
        case .openQuote: throw problem("\(key): the quote is not closed")
        case .rest(let after):
            let advice = "quote a value that has spaces or special characters: \(key) = '…'"
            throw problem("\(key): unexpected '\(after)' after the value; \(advice)")
        case nil: break
        }
        guard let value = String(validating: line.valueBytes, as: UTF8.self) else {
            throw problem(
                "\(key): the value is not UTF-8; type the characters directly, not as octal escapes (\\ooo)")
        }
        return line.name.map { Line(number: number, key: $0, value: value) }
    }
}
