/// One statement of a query string that the proxy has whole.
struct SQLStatement {
    /// Without the semicolon.
    let text: ArraySlice<UInt8>
    private let tokens: [SQLToken]
    /// Where each token ends in `text`.
    private let ends: [Int]

    /// Postgres parses these without a lock or a snapshot, and some even in a failed transaction.
    private static let simpleVerbs = [
        "begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release", "set", "reset",
        "lock",
        "discard", "deallocate", "listen", "unlisten", "notify", "close",
    ]

    /// Empty statements are left out.
    static func all(in query: [UInt8], escapesEverywhere: Bool) -> [SQLStatement] {
        var (lexer, all, tokens, ends, start, offset) = (
            SQLLexer(), [SQLStatement](), [SQLToken](), [Int](), 0, 0
        )
        lexer.escapesEverywhere = escapesEverywhere
        (query + [0]).withUnsafeBytes { bytes in
            while let kind = lexer.next(in: bytes, at: &offset) {
                if kind == .symbol(";") || kind == .symbol("\0") {
                    let text = query[start..<offset - 1]
                    if !tokens.isEmpty { all.append(SQLStatement(text: text, tokens: tokens, ends: ends)) }
                    (tokens, ends, start) = ([], [], offset)
                } else if tokens.count < Limit.sqlTokens {
                    tokens.append(SQLToken(kind: kind, text: lexer.text))
                    ends.append(offset)
                }
            }
        }
        return all
    }

    private func word(_ index: Int) -> String { tokens[...].spelling(at: index) }

    /// - Parameter text: of one statement.
    static func isSimple(_ text: [UInt8]) -> Bool {
        var (lexer, offset) = (SQLLexer(), 0)
        let first = (text.prefix(Limit.nameBytes) + [0]).withUnsafeBytes { lexer.next(in: $0, at: &offset) }
        if first == .symbol("\0") { return text.count < Limit.nameBytes }
        return first == .word && simpleVerbs.contains { $0.utf8.elementsEqual(lexer.text) }
    }

    /// The names that follow EXECUTE.
    var executed: [StatementKey] {
        zip(tokens, tokens.dropFirst()).compactMap { verb, name in
            verb.kind == .word && verb.text.elementsEqual("execute".utf8) && name.isName
                ? StatementKey(name.text) : nil
        }
    }

    /// Of a PREPARE.
    var prepared: (key: StatementKey, query: ArraySlice<UInt8>)? {
        guard word(0) == "prepare", tokens.count > 3, tokens[1].isName else { return nil }
        let keyword = 2 + tokens[2...].expression(endingAt: ["as"]).count
        return word(keyword) == "as" ? (StatementKey(tokens[1].text), text[ends[keyword]...]) : nil
    }

    /// It changes a setting and does nothing else.
    var onlySets: Bool {
        if word(0) == "set" { return !precedesSnapshot && word(1) != "constraints" }
        let calls = tokens.indices.filter { tokens[$0].kind == .symbol("(") }
        return word(0) == "select" && !calls.isEmpty && calls.allSatisfy { word($0 - 1) == "set_config" }
    }

    /// Its effect depends on the transaction having no snapshot yet.
    var precedesSnapshot: Bool { word(0) == "lock" || word(0) == "set" && word(1) == "transaction" }
}
