struct SQLToken: Equatable, Sendable {
    /// In SQL that a function puts together, this letter stands for a part that is not written out.
    static let gap: UInt8 = 1

    var kind: SQLLexer.Kind
    var text: [UInt8]

    var isName: Bool { kind == .word || kind == .quotedWord }
    var isString: Bool { kind == .string || kind == .unreadString }
    var hasGap: Bool { isName && text.contains(Self.gap) }

    /// The word or the symbol; empty for other tokens.
    var spelling: String {
        if case .symbol(let sign) = kind { return String(sign) }
        return isName ? String(decoding: text, as: UTF8.self) : ""
    }

    /// By how much the token changes the depth of brackets.
    var nesting: Int {
        switch kind {
        case .symbol("("), .symbol("["): 1
        case .symbol(")"), .symbol("]"): -1
        default: 0
        }
    }
}

typealias SQLTokens = ArraySlice<SQLToken>

extension [SQLToken] {
    /// Joins a string to the one that it continues.
    mutating func add(_ kind: SQLLexer.Kind, _ text: [UInt8]) {
        let token = SQLToken(kind: kind, text: text)
        guard token.isString, last?.isString == true else { return append(token) }
        self[count - 1].text += text
        if kind == .unreadString { self[count - 1].kind = kind }
    }
}

extension SQLTokens {
    /// Empty outside the slice.
    func spelling(at index: Int) -> String { indices.contains(index) ? self[index].spelling : "" }

    /// The tokens up to the end of the statement, a bracket that closes outside, or one of these outside
    /// brackets.
    func expression(endingAt ends: [String] = []) -> SQLTokens {
        var depth = 0
        return prefix {
            depth += $0.nesting
            return depth >= 0 && $0.kind != .symbol(";") && (depth > 0 || !ends.contains($0.spelling))
        }
    }

    /// The parts between separators outside brackets, but no empty ones.
    func parts(between separator: Unicode.Scalar) -> [SQLTokens] {
        var depth = 0
        return split {
            depth += $0.nesting
            return depth == 0 && $0.kind == .symbol(separator)
        }
    }

    /// What is inside, if one pair of parentheses encloses all.
    var enclosed: SQLTokens? {
        guard first?.kind == .symbol("(") else { return nil }
        let inside = dropFirst().expression()
        return inside.count == count - 2 ? inside : nil
    }

    /// Without a leading `pg_catalog.`
    var unqualified: SQLTokens {
        first?.spelling == "pg_catalog" && spelling(at: startIndex + 1) == "." ? dropFirst(2) : self
    }

    /// The arguments, if all is one call of this function.
    func arguments(of function: String) -> [SQLTokens]? {
        unqualified.first?.spelling == function ? unqualified.dropFirst().enclosed?.parts(between: ",") : nil
    }
}
