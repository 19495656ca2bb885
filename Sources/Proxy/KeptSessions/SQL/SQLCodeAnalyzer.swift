/// Analyses SQL or PL/pgSQL code for the state that it may leave in a session (docs/internals/sessions.md:
/// Custom settings).
///
/// The reader collects the names of custom settings, and *hazards*: signs of state that the proxy could not
/// restore on another server. In dynamic SQL, a *gap* is a placeholder for a part of the text that is known
/// only at run time.
struct SQLCodeAnalyzer {
    /// The functions, built in or from common extensions, that leave state in the server process that the
    /// proxy cannot copy.
    private static let statefulNames = [
        "setseed", "pg_backup_start", "pg_start_backup", "pg_replication_origin_session_setup",
        "dblink_connect", "dblink_connect_u", "isn_weak", "sepgsql_setcon", "set_user_u", "set_session_auth",
    ]
    /// The functions that execute their first argument as a query.
    private static let queryingNames = [
        "query_to_xml", "query_to_xml_and_xmlschema", "ts_stat", "crosstab",
    ]
    private static let getter: SQLWord = "current_setting"
    /// The names of all functions whose calls the reader analyses.
    static let functionNames = ["set_config", "current_setting"] + queryingNames + statefulNames
    static let functions = functionNames.map(SQLWord.init(stringLiteral:))
    private static let stateful = statefulNames.map(SQLWord.init(stringLiteral:))
    private static let querying = queryingNames.map(SQLWord.init(stringLiteral:))

    /// The tokens after which a new statement can begin.
    static let beforeStatement = [";", "begin", "then", "else", "loop", "atomic"]
    /// The keywords after which a name followed by a parenthesis is not a function call, as in `INSERT INTO t
    /// (…)`.
    private static let beforeDefinition = [
        "into", "table", "view", "exists", "on", "only", "of", "references", "copy", "using", "as",
        "function",
        "procedure", "analyze",
    ]
    /// The tokens after which an unquoted part of dynamic SQL is assumed to be a name or a value, rather than
    /// arbitrary SQL.
    private static let beforeNameOrValue = [
        "from", "join", "into", "update", "truncate", "table", "view", "index", "sequence", "schema",
        "exists",
        "only", "role", "local", "to", "limit", "offset", "=", "<", ">",
    ]
    /// The PL/pgSQL keywords for control flow. Code without them runs each of its statements once, in the
    /// written order.
    private static let branching = ["if", "case", "loop", "exit", "exception"]
    /// The placeholder for an unknown identifier that is safely quoted, as by `%I`. The lexer treats its
    /// second byte as a letter, and that byte never occurs in UTF-8.
    private static let quotedGap = [SQLToken.gap, 0xFF]

    var settings: SettingNames
    private(set) var words: Set<SQLWord> = []
    /// The calls of `set_config` or `current_setting` whose arguments are known only when a Bind message
    /// supplies the parameters.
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
        guard depth < ProxyLimits.sqlDepth, spend(code.count) else { return note(.unreadSQL) }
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

    private mutating func note(_ hazard: SessionStateHazards) { settings.hazards.formUnion(hazard) }

    /// Adds `amount` to the work done, and returns false and records a hazard if the total exceeds
    /// `ProxyLimits.sqlWork`. The limit keeps one long text from delaying the other sessions on the same
    /// worker thread.
    private mutating func spend(_ amount: Int) -> Bool {
        work += amount
        if work > ProxyLimits.sqlWork { note(.unreadSQL) }
        return work <= ProxyLimits.sqlWork
    }

    private mutating func readCall(of function: SQLWord, _ inside: SQLTokens, in all: SQLTokens) {
        if Self.stateful.contains(function) { return note(.hiddenState) }
        let arguments = inside.parts(between: ",")
        guard spend(inside.count * ProxyLimits.sqlDepth), let first = arguments.first else { return }
        if Self.querying.contains(function) { return readDynamic(first, in: all) }
        let isLocal =
            function == Self.getter
            ? SQLValue(parts: [.text([UInt8]("on"))]) : SQLValue(arguments.count == 3 ? arguments[2] : [])
        let call = SettingCall(name: SQLValue(first), isLocal: isLocal)
        // A call that waits for Bind parameters is stored as long as its prepared statement exists, so its
        // size is limited.
        let size = (first + (arguments.dropFirst(2).first ?? [])).reduce(0) { $0 + 1 + $1.text.count }
        if takesParameters, depth == 0, call.name.text() == nil, size < ProxyLimits.settingNameBytes,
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
                    // If the language's name is a string, the lexer's tokens join it with the following
                    // string, which is the body. So the rest of this token is read as code.
                    read(code: Array(token.text.dropFirst("plpgsql".utf8.count)))
                } else if token.isString, verb == "do" || before == "as" {
                    // Creating a function counts as calling it, because the function may be called and
                    // dropped before the proxy reads the catalog.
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

    // MARK: Dynamic SQL

    /// Analyses each SQL text that `expression` may evaluate to. A variable may contain SQL only at the start
    /// of the expression, where each of its possible values is tried.
    private mutating func readDynamic(_ expression: SQLTokens, in all: SQLTokens) {
        guard spend(expression.count * ProxyLimits.sqlDepth) else { return }
        var (parts, beginnings) = (SQLValue(expression).parts[...], [[UInt8]()])
        if case .variable(let name) = parts.first {
            parts.removeFirst()
            beginnings = values(of: name, in: all)
            if beginnings.isEmpty { note(.unreadSQL) }
        }
        let rest = template(parts, in: all)
        for beginning in beginnings { read(code: beginning + rest) }
    }

    /// Returns the SQL text that `parts` form, with a gap (a placeholder) for each part that is quoted or
    /// that the code's caller supplies. Any other unknown part is recorded as a hazard, because the code may
    /// have built a statement or a setting's name in that part.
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

    /// Returns every text that the PL/pgSQL variable `name` may contain, or an empty array if some of its
    /// values are unknown.
    private mutating func values(of name: [UInt8], in all: SQLTokens) -> [[UInt8]] {
        guard spend(all.count), case .local(let assignments) = CodeVariable(name, in: all) else { return [] }
        // Assignments that append to the variable can be followed only in straight-line code. With a branch
        // or a loop, the pieces may be joined in a different order than they are written.
        let isStraight = !all.contains { $0.kind == .word && Self.branching.contains($0.spelling) }
        var values: [[UInt8]] = []
        for value in assignments {
            guard spend(value.count * ProxyLimits.sqlDepth) else { return [] }
            let parts = SQLValue(value).parts[...]
            if isStraight, parts.first == .variable(name), let former = values.last, spend(former.count) {
                values.append(former + template(parts.dropFirst(), in: all))
            } else {
                values.append(template(parts, in: all))
            }
        }
        return values
    }

    /// Checks the placeholder for run-time text (the gap) in the token at `index`. A gap is a hazard if it is
    /// in the position of a statement or a function name. An unquoted gap is also a hazard in any position
    /// where no name or value is expected.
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
