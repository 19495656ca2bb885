/// An expression as a concatenation, as far as its text says what it yields.
struct SQLValue: Hashable, Sendable {
    enum Part: Hashable, Sendable {
        case text([UInt8])
        /// Counted from 1.
        case parameter(Int)
        case variable([UInt8])
        /// Some string in quotes, as from `quote_literal`.
        case literal
        /// Some name, as from `quote_ident`.
        case identifier
        case unknown
    }

    var parts: [Part]

    /// A cast to another type may change the text.
    private static let types = ["text", "varchar", "character varying", "name", "bool", "boolean"]

    /// Whether Postgres reads the text as the Boolean true.
    static func isTrue(_ text: [UInt8]) -> Bool {
        let word = String(decoding: text, as: UTF8.self).lowercased()
        return word == "on" || word == "1"
            || !word.isEmpty && ["true", "yes"].contains { $0.hasPrefix(word) }
    }

    var hasParameters: Bool { parts.contains { if case .parameter = $0 { true } else { false } } }

    /// Nil unless every part is known.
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
        guard let first = tokens.first, depth < Limit.sqlDepth else { return [.unknown] }
        if tokens.count == 1 { return [part(first)] }
        let inner = { (tokens: SQLTokens) in parts(of: tokens, depth: depth + 1) }
        let operands = tokens.parts(between: "|")
        if operands.count > 1 { return operands.flatMap(inner) }
        if let bare = tokens.enclosed ?? withoutCast(tokens) { return inner(bare) }
        if let arguments = tokens.arguments(of: "concat") { return arguments.flatMap(inner) }
        if let arguments = tokens.arguments(of: "format"), let pattern = arguments.first {
            let inserted = arguments.dropFirst().flatMap(inner)
            let arePlain = inserted.allSatisfy { if case .variable = $0 { true } else { false } }
            let isKnown = arePlain && (1...Limit.sqlDepth).contains(inserted.count)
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

    /// What `format` makes of a pattern. Each `%s` counts as all of the inserted parts.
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
