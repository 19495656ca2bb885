/// Finds what a piece of SQL or PL/pgSQL may leave in a session (docs/internals/sessions.md: Custom
/// settings).
struct CodeReader {
    /// Functions of Postgres and of common extensions that leave state in the server process.
    private static let statefulNames = [
        "setseed", "pg_backup_start", "pg_start_backup", "pg_replication_origin_session_setup",
        "dblink_connect", "dblink_connect_u", "isn_weak", "sepgsql_setcon", "set_user_u", "set_session_auth",
    ]
    /// Functions that run their first argument as a query.
    private static let queryingNames = [
        "query_to_xml", "query_to_xml_and_xmlschema", "ts_stat", "crosstab",
    ]
    private static let getter: SQLWord = "current_setting"
    /// All functions whose calls matter.
    static let functionNames = ["set_config", "current_setting"] + queryingNames + statefulNames
    static let functions = functionNames.map(SQLWord.init(stringLiteral:))
    private static let stateful = statefulNames.map(SQLWord.init(stringLiteral:))
    private static let querying = queryingNames.map(SQLWord.init(stringLiteral:))

    static let beforeStatement = [";", "begin", "then", "else", "loop", "atomic"]
    /// A name and a parenthesis after one of these are no call.
    private static let beforeDefinition = [
        "into", "table", "view", "exists", "on", "only", "of", "references", "copy", "using", "as",
        "function",
        "procedure", "analyze",
    ]
    /// After one of these, text that is inserted without quotes is taken for a name or a value.
    private static let beforeNameOrValue = [
        "from", "join", "into", "update", "truncate", "table", "view", "index", "sequence", "schema",
        "exists",
        "only", "role", "local", "to", "limit", "offset", "=", "<", ">",
    ]
    /// Code without these words runs each of its statements once, in the written order.
    private static let branching = ["if", "case", "loop", "exit", "exception"]
    /// This stands for a name in quotes. Its second byte is a letter to the lexer, and never occurs in UTF-8.
    private static let quotedGap = [SQLToken.gap, 0xFF]

    var settings: SettingNames
    private(set) var words: Set<SQLWord> = []
    /// The calls that only a Bind completes.
    private(set) var openCalls: [SettingCall] = []
    private let takesParameters: Bool
    private let escapesEverywhere: Bool
    private var depth = 0
    private var work = 0

    init(_ settings: SettingNames, takesParameters: Bool = false, escapesEverywhere: Bool = false) {
        (self.settings, self.takesParameters) = (settings, takesParameters)
        self.escapesEverywhere = escapesEverywhere
    }

    mutating func read(code: [UInt8]) {
        guard depth < Limit.sqlDepth, spend(code.count) else { return note(.unreadSQL) }
        var (lexer, tokens, offset) = (SQLLexer(), [SQLToken](), 0)
        (lexer.stringLimit, lexer.escapesEverywhere) = (.max, escapesEverywhere)
        (code + [0]).withUnsafeBytes { bytes in
            while let kind = lexer.next(in: bytes, at: &offset) { tokens.add(kind, lexer.text) }
        }
        if lexer.isUncertain { note(.unreadSQL) }
        depth += 1
        read(tokens.dropLast())
        depth -= 1
    }

    mutating func read(_ tokens: SQLTokens) {
        for index in tokens.indices where tokens[index].isName {
            guard spend(1) else { return }
            let (token, rest) = (tokens[index], tokens[(index + 1)...])
            let word = SQLWord(token.text)
            let before = index == tokens.startIndex ? ";" : tokens[index - 1].spelling
            words.insert(word)
            if token.hasGap { readGap(at: index, in: tokens) }
            if rest.first?.kind == .symbol("("), Self.functions.contains(word) {
                readCall(of: word, rest.dropFirst().expression(), in: tokens)
            }
            guard token.kind == .word else { continue }
            if Self.beforeStatement.contains(before) {
                readStatement(token.spelling, rest, in: tokens)
            } else if ["query", "in", "for"].contains(before), token.spelling == "execute" {
                readStatement(token.spelling, rest, in: tokens)
            }
        }
    }

    private mutating func note(_ hazard: Hazards) { settings.hazards.formUnion(hazard) }

    /// Bounds the time that one text takes from the other sessions of the worker.
    private mutating func spend(_ amount: Int) -> Bool {
        work += amount
        if work > Limit.sqlWork { note(.unreadSQL) }
        return work <= Limit.sqlWork
    }

    private mutating func readCall(of function: SQLWord, _ inside: SQLTokens, in all: SQLTokens) {
        if Self.stateful.contains(function) { return note(.hiddenState) }
        let arguments = inside.parts(between: ",")
        guard spend(inside.count * Limit.sqlDepth), let first = arguments.first else { return }
        if Self.querying.contains(function) { return readDynamic(first, in: all) }
        let isLocal =
            function == Self.getter
            ? SQLValue(parts: [.text([UInt8]("on"))]) : SQLValue(arguments.count == 3 ? arguments[2] : [])
        let call = SettingCall(name: SQLValue(first), isLocal: isLocal)
        // An open call stays with its prepared statement, so it must be small.
        let size = (first + (arguments.dropFirst(2).first ?? [])).reduce(0) { $0 + 1 + $1.text.count }
        if takesParameters, depth == 0, call.name.text() == nil, size < Limit.settingNameBytes,
            call.name.hasParameters || isLocal.hasParameters
        {
            return openCalls.append(call)
        }
        settings.add(call)
    }

    private mutating func readStatement(_ verb: String, _ rest: SQLTokens, in all: SQLTokens) {
        switch verb {
        case "set", "reset", "show": readSetting(rest, mayLast: verb != "show")
        case "load" where rest.first?.isString == true || rest.first?.hasGap == true: note(.hiddenState)
        case "execute": readDynamic(rest.expression(endingAt: ["into", "using", "loop"]), in: all)
        case "do", "create":
            let statement = rest.expression()
            guard spend(statement.count) else { return }
            for index in statement.indices {
                let (token, before) = (statement[index], statement.spelling(at: index - 1))
                if verb == "do", before == "language" {
                    if !token.text.starts(with: "plpgsql".utf8) { note(.unreadSQL) }
                    // The body was taken for a continuation of the language's name.
                    read(code: Array(token.text.dropFirst("plpgsql".utf8.count)))
                } else if token.isString, verb == "do" || before == "as" {
                    // A function counts as called by its creator: it may be gone before the catalog is read.
                    if token.kind == .string { read(code: token.text) } else { note(.unreadSQL) }
                }
            }
        default: break
        }
    }

    private mutating func readSetting(_ tokens: SQLTokens, mayLast: Bool) {
        var (rest, mayLast, name) = (tokens, mayLast, [UInt8]())
        if ["session", "local"].contains(rest.first?.spelling), rest.dropFirst().first?.isName == true {
            if rest.removeFirst().spelling == "local" { mayLast = false }
        }
        while let part = rest.popFirst(), part.isName {
            name += part.text.prefix(63)
            guard rest.popFirst()?.kind == .symbol(".") else { break }
            name.append(UInt8(ascii: "."))
        }
        settings.add(name, mayLast: mayLast)
    }

    // MARK: SQL that is put together

    /// Reads each text that the expression may yield. Only a variable at its start may hold SQL.
    private mutating func readDynamic(_ expression: SQLTokens, in all: SQLTokens) {
        guard spend(expression.count * Limit.sqlDepth) else { return }
        var (parts, beginnings) = (SQLValue(expression).parts[...], [[UInt8]()])
        if case .variable(let name) = parts.first {
            parts.removeFirst()
            beginnings = values(of: name, in: all)
            if beginnings.isEmpty { note(.unreadSQL) }
        }
        let rest = template(parts, in: all)
        for beginning in beginnings { read(code: beginning + rest) }
    }

    /// Returns the text, with a gap for each part that is quoted or that the code's caller supplies. Any
    /// other part is a hazard, because the code may have built a statement or a setting's name in it.
    private mutating func template(_ parts: ArraySlice<SQLValue.Part>, in all: SQLTokens) -> [UInt8] {
        var text: [UInt8] = []
        for part in parts {
            switch part {
            case .text(let known): if spend(known.count) { text += known }
            case .literal: text += [UInt8(ascii: "'"), SQLToken.gap, UInt8(ascii: "'")]
            case .identifier: text += Self.quotedGap
            case .variable(let name) where spend(all.count) && CodeVariable(name, in: all) == .given:
                text.append(SQLToken.gap)
            case .variable, .parameter, .unknown: note(.unreadSQL)
            }
        }
        return text
    }

    /// Returns every text that a variable may hold, or no text if they are not all known.
    private mutating func values(of name: [UInt8], in all: SQLTokens) -> [[UInt8]] {
        guard spend(all.count), case .local(let assignments) = CodeVariable(name, in: all) else { return [] }
        // Behind a branch or in a loop, the pieces may be joined in another order than they are written in.
        let isStraight = !all.contains { $0.kind == .word && Self.branching.contains($0.spelling) }
        var values: [[UInt8]] = []
        for value in assignments {
            guard spend(value.count * Limit.sqlDepth) else { return [] }
            let parts = SQLValue(value).parts[...]
            if isStraight, parts.first == .variable(name), let former = values.last, spend(former.count) {
                values.append(former + template(parts.dropFirst(), in: all))
            } else {
                values.append(template(parts, in: all))
            }
        }
        return values
    }

    /// A gap is a hazard where it stands for a statement or a function. A gap without quotes is also a hazard
    /// wherever a name or a value is not expected.
    private mutating func readGap(at index: Int, in tokens: SQLTokens) {
        note(.anyRelation)
        let start = tokens.spelling(at: index - 1) == "." ? index - 2 : index
        let before = start <= tokens.startIndex ? ";" : tokens[start - 1].spelling
        let after = tokens.spelling(at: index + 1)
        let isStatement = [";", "begin", "do", "call", "perform", "explain"].contains(before)
        let isCall = after == "(" && !Self.beforeDefinition.contains(before)
        let isQuoted = !tokens[index].text.replacing(Self.quotedGap, with: []).contains(SQLToken.gap)
        let isExpected = Self.beforeNameOrValue.contains(before) || ["=", "."].contains(after)
        if isStatement || isCall || !isQuoted && !isExpected { note(.unreadSQL) }
    }
}
