/// One SQL statement from a query string that the proxy has received completely.
struct SQLStatement {
    /// The statement's text, without the terminating semicolon.
    let text: ArraySlice<UInt8>
    private let tokens: [SQLToken]
    /// For each token, the index in `text` just after the token's last byte.
    private let ends: [Int]

    /// The first keywords of the statements that Postgres parses without taking a lock or a snapshot. It
    /// parses some of these statements even in a failed transaction.
    private static let simpleVerbs = [
        "begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release", "set", "reset",
        "lock",
        "discard", "deallocate", "listen", "unlisten", "notify", "close",
    ]

    /// Splits `query` into its statements, and leaves out the empty ones.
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
                } else if tokens.count < ProxyLimits.sqlTokens {
                    tokens.append(SQLToken(kind: kind, text: lexer.text))
                    ends.append(offset)
                }
            }
        }
        return all
    }

    private func word(_ index: Int) -> String { tokens[...].spelling(at: index) }

    /// Whether the single statement in `text` is empty or begins with one of the `simpleVerbs`, so that
    /// parsing it takes no lock.
    static func isSimple(_ text: [UInt8]) -> Bool {
        var (lexer, offset) = (SQLLexer(), 0)
        let first = (text.prefix(ProxyLimits.nameBytes) + [0]).withUnsafeBytes {
            lexer.next(in: $0, at: &offset)
        }
        if first == .symbol("\0") { return text.count < ProxyLimits.nameBytes }
        return first == .word && simpleVerbs.contains { $0.utf8.elementsEqual(lexer.text) }
    }

    /// The keys of the prepared statements whose names follow the keyword `EXECUTE` in this statement.
    var executed: [StatementKey] {
        zip(tokens, tokens.dropFirst()).compactMap { verb, name in
            verb.kind == .word && verb.text.elementsEqual("execute".utf8) && name.isName
                ? StatementKey(name.text) : nil
        }
    }

    /// If this statement is a `PREPARE`, the key of the name that it defines and the query after `AS`.
    /// Otherwise the value is nil.
    var prepared: (key: StatementKey, query: ArraySlice<UInt8>)? {
        guard word(0) == "prepare", tokens.count > 3, tokens[1].isName else { return nil }
        let keyword = 2 + tokens[2...].expression(endingAt: ["as"]).count
        return word(keyword) == "as" ? (StatementKey(tokens[1].text), text[ends[keyword]...]) : nil
    }

    /// Whether this statement only changes settings, either with `SET` or by selecting calls of `set_config`.
    var onlySets: Bool {
        if word(0) == "set" { return !precedesSnapshot && word(1) != "constraints" }
        let calls = tokens.indices.filter { tokens[$0].kind == .symbol("(") }
        return word(0) == "select" && !calls.isEmpty && calls.allSatisfy { word($0 - 1) == "set_config" }
    }

    /// Whether this statement is a `LOCK` or `SET TRANSACTION`, whose effect depends on running before the
    /// transaction has taken a snapshot.
    var precedesSnapshot: Bool { word(0) == "lock" || word(0) == "set" && word(1) == "transaction" }
}
