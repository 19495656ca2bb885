/// One token of SQL text, as `SQLLexer` produces it.
struct SQLToken: Equatable, Sendable {
    /// The placeholder byte for a part of dynamic SQL that is known only at run time. The lexer treats this
    /// byte as a letter.
    static let gap: UInt8 = 1

    var kind: SQLLexer.Kind
    var text: [UInt8]

    var isName: Bool { kind == .word || kind == .quotedWord }
    var isString: Bool { kind == .string || kind == .unreadString }
    var hasGap: Bool { isName && text.contains(Self.gap) }

    /// The token's text if it is a word or a symbol, and an empty string otherwise.
    var spelling: String {
        if case .symbol(let sign) = kind { return String(sign) }
        return isName ? String(decoding: text, as: UTF8.self) : ""
    }

    /// The token's effect on the nesting depth: 1 for an opening parenthesis or bracket, -1 for a closing
    /// one, and 0 otherwise.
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
    /// Appends a token. A string literal that directly follows another is merged into it, because SQL lets a
    /// literal continue on the next line.
    mutating func add(_ kind: SQLLexer.Kind, _ text: [UInt8]) {
        let token = SQLToken(kind: kind, text: text)
        guard token.isString, last?.isString == true else { return append(token) }
        self[count - 1].text += text
        if kind == .unreadString { self[count - 1].kind = kind }
    }
}

extension SQLTokens {
    /// Returns the `spelling` of the token at `index`, or an empty string if `index` is outside this slice.
    func spelling(at index: Int) -> String { indices.contains(index) ? self[index].spelling : "" }

    /// Returns the leading tokens that form one expression. The expression ends before a semicolon, before an
    /// unmatched closing bracket, or before one of the words in `ends` that is outside all brackets.
    func expression(endingAt ends: [String] = []) -> SQLTokens {
        var depth = 0
        return prefix {
            depth += $0.nesting
            return depth >= 0 && $0.kind != .symbol(";") && (depth > 0 || !ends.contains($0.spelling))
        }
    }

    /// Splits the tokens at each `separator` that is outside all brackets, and leaves out the empty parts.
    func parts(between separator: Unicode.Scalar) -> [SQLTokens] {
        var depth = 0
        return split {
            depth += $0.nesting
            return depth == 0 && $0.kind == .symbol(separator)
        }
    }

    /// The tokens inside the parentheses if a single pair of parentheses encloses all the tokens, and
    /// otherwise nil.
    var enclosed: SQLTokens? {
        guard first?.kind == .symbol("(") else { return nil }
        let inside = dropFirst().expression()
        return inside.count == count - 2 ? inside : nil
    }

    /// These tokens without a leading `pg_catalog.` qualifier.
    var unqualified: SQLTokens {
        first?.spelling == "pg_catalog" && spelling(at: startIndex + 1) == "." ? dropFirst(2) : self
    }

    /// Returns the arguments if these tokens consist of exactly one call of `function`, and otherwise nil.
    func arguments(of function: String) -> [SQLTokens]? {
        unqualified.first?.spelling == function ? unqualified.dropFirst().enclosed?.parts(between: ",") : nil
    }
}
