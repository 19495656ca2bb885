/// What can be known about the value of an SQL expression without running it. The value is represented as a
/// concatenation of known and unknown parts.
struct SQLValue: Hashable, Sendable {
    enum Part: Hashable, Sendable {
        case text([UInt8])
        /// A parameter such as `$1`, identified by its number, which starts at 1.
        case parameter(Int)
        case variable([UInt8])
        /// An unknown value that is quoted as a string literal, such as the result of `quote_literal`.
        case literal
        /// An unknown value that is quoted as an identifier, such as the result of `quote_ident`.
        case identifier
        case unknown
    }

    var parts: [Part]

    /// The types to which a cast is assumed to leave the text unchanged. A cast to any other type makes the
    /// value unknown.
    private static let types = ["text", "varchar", "character varying", "name", "bool", "boolean"]

    /// Whether Postgres would interpret `text` as the Boolean value true.
    static func isTrue(_ text: [UInt8]) -> Bool {
        let word = String(decoding: text, as: UTF8.self).lowercased()
        return word == "on" || word == "1"
            || !word.isEmpty && ["true", "yes"].contains { $0.hasPrefix(word) }
    }

    var hasParameters: Bool { parts.contains { if case .parameter = $0 { true } else { false } } }

    /// Returns the complete text of the value, with `parameters` substituted for `$1`, `$2` and so on.
    /// Returns nil if any part remains unknown.
    func text(with parameters: [[UInt8]?] = []) -> [UInt8]? {
        var whole: [UInt8] = []
        for part in parts {
            switch part {
            case .text(let text): whole += text
            case .parameter(let number) where parameters.indices.contains(number - 1):
                whole += parameters[number - 1] ?? []
            default: return nil
            }
        }
        return whole
    }
}

extension SQLValue {
    init(_ tokens: SQLTokens) { parts = Self.parts(of: tokens, depth: 0) }

    private static func parts(of tokens: SQLTokens, depth: Int) -> [Part] {
        guard let first = tokens.first, depth < ProxyLimits.sqlDepth else { return [.unknown] }
        if tokens.count == 1 { return [part(first)] }
        let inner = { (tokens: SQLTokens) in parts(of: tokens, depth: depth + 1) }
        let operands = tokens.parts(between: "|")
        if operands.count > 1 { return operands.flatMap(inner) }
        if let bare = tokens.enclosed ?? withoutCast(tokens) { return inner(bare) }
        if let arguments = tokens.arguments(of: "concat") { return arguments.flatMap(inner) }
        if let arguments = tokens.arguments(of: "format"), let pattern = arguments.first {
            let inserted = arguments.dropFirst().flatMap(inner)
            let arePlain = inserted.allSatisfy { if case .variable = $0 { true } else { false } }
            let isKnown = arePlain && (1...ProxyLimits.sqlDepth).contains(inserted.count)
            return inner(pattern).flatMap { formatted($0, inserting: isKnown ? inserted : [.unknown]) }
        }
        if tokens.arguments(of: "quote_ident") != nil { return [.identifier] }
        let isQuoted = ["quote_literal", "quote_nullable"].contains { tokens.arguments(of: $0) != nil }
        return [isQuoted ? .literal : .unknown]
    }

    private static func part(_ token: SQLToken) -> Part {
        switch token.kind {
        case .string: .text(token.text)
        case .word where ["true", "false"].contains(token.spelling): .text(token.text)
        case .word, .quotedWord: .variable(token.text)
        case .parameter:
            UInt16(String(decoding: token.text, as: UTF8.self)).map { .parameter(Int($0)) } ?? .unknown
        case .unreadString, .symbol: .unknown
        }
    }

    private static func withoutCast(_ tokens: SQLTokens) -> SQLTokens? {
        func isType(_ tokens: SQLTokens) -> Bool {
            types.contains(tokens.unqualified.prefix(3).map(\.spelling).joined(separator: " "))
        }
        if let inside = tokens.arguments(of: "cast")?.first {
            let value = inside.expression(endingAt: ["as"])
            return isType(inside.dropFirst(value.count + 1)) ? value : nil
        }
        if tokens.last?.kind == .string, isType(tokens.dropLast()) { return tokens.suffix(1) }
        let parts = tokens.parts(between: ":")
        return parts.count > 1 && parts.dropFirst().allSatisfy(isType) ? parts[0] : nil
    }

    /// Returns the parts that SQL's `format` function produces from the format string `part`. Arguments are
    /// not matched by position, so each `%s` is replaced by all of `inserted`.
    private static func formatted(_ part: Part, inserting inserted: [Part]) -> [Part] {
        guard case .text(let pattern) = part else { return [.unknown] }
        var (parts, rest): ([Part], _) = ([], pattern[...])
        while let start = rest.firstIndex(of: UInt8(ascii: "%")) {
            parts.append(.text(Array(rest[..<start])))
            rest = rest[(start + 1)...].drop { !"sIL%".utf8.contains($0) }
            switch rest.popFirst() {
            case UInt8(ascii: "%"): parts.append(.text([UInt8]("%")))
            case UInt8(ascii: "I"): parts.append(.identifier)
            case UInt8(ascii: "L"): parts.append(.literal)
            case UInt8(ascii: "s"): parts += inserted
            default: parts.append(.unknown)
            }
        }
        return parts + [.text(Array(rest))]
    }
}
