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
        let text: String
        do { text = try String(savedFile: bytes) } catch {
            return [.failure(Problem(number: error.line, text: "the line \(error.reason)"))]
        }
        var found: [Result<Line, Problem>] = []
        for (index, raw) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated() {
            do {
                if let line = try parse(line: raw.trimmed, number: index + 1) { found.append(.success(line)) }
            } catch {
                found.append(.failure(error))
            }
        }
        return found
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
