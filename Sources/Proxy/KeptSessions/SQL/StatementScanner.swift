/// Scans a client's SQL while the proxy relays it. The scanner records every word in a Bloom filter. It
/// buffers only the few statements and function calls that may change session state, and passes those to a
/// `SQLCodeAnalyzer`.
struct StatementScanner: Sendable {
    /// The part of the message that is being scanned: the statement name of a Parse, the SQL text, or
    /// whatever follows the text.
    private enum MessageSection { case name, text, behind }
    /// The kind of SQL fragment that is being buffered for a `SQLCodeAnalyzer`.
    private enum BufferedFragmentKind { case none, statement, call }

    /// An SQL statement's action on one of the session's prepared statements.
    enum PreparedStatementAction: Equatable, Sendable {
        case prepare(StatementKey), execute(StatementKey), deallocate(StatementKey)
    }

    private static let verbs: [SQLWord] = ["set", "reset", "show", "load", "do", "create"]
    /// The first keywords of the statements whose remaining words are not recorded. These words are names of
    /// savepoints or prepared statements, which drivers generate.
    private static let namingVerbs: [SQLWord] = ["savepoint", "release", "rollback", "deallocate"]
    private static let (prepare, execute): (SQLWord, SQLWord) = ("prepare", "execute")
    private static let deallocate: SQLWord = "deallocate"

    var lexer = SQLLexer()
    var words = WordFilter()
    /// The setting-related calls in the current Parse message whose arguments are known only when a Bind
    /// supplies the parameters.
    private(set) var openCalls: Set<SettingCall> = []
    /// The names of the prepared statements that the current message runs with `EXECUTE`.
    private(set) var executed: Set<SQLWord> = []
    /// The `PREPARE`, `EXECUTE` and `DEALLOCATE` statements in the current message, in order.
    private(set) var changes: [PreparedStatementAction] = []
    private(set) var statementCount = 0

    private var awaitsName = false
    private var place = MessageSection.behind
    private var isParse = false
    private var verb: SQLWord?
    private var (isNaming, followsExecute) = (false, false)
    private var excerpt = BufferedFragmentKind.none
    private var tokens: [SQLToken] = []
    private var depth = 0

    /// Scans the next piece of a Query or Parse message, and adds the custom settings and hazards that it
    /// finds to `settings`.
    mutating func handle(_ piece: FrameReader.MessageFragment, into settings: inout SettingNames) {
        var offset = 0
        if piece.isFirst {
            (isParse, openCalls, executed) = (piece.type == "P", [], [])
            (place, changes, statementCount) = (isParse ? .name : .text, [], 0)
        }
        if place == .name, let end = piece.body.firstIndex(of: 0) { (offset, place) = (end + 1, .text) }
        while place == .text, let kind = lexer.next(in: piece.body, at: &offset) { handle(kind, &settings) }
        if lexer.isUncertain || piece.isLast && place != .behind { settings.hazards.insert(.unreadSQL) }
    }

    private mutating func handle(_ kind: SQLLexer.Kind, _ settings: inout SettingNames) {
        switch kind {
        case .symbol(let sign) where sign == ";" || sign == "\0":
            if excerpt != .none { readExcerpt(&settings) }
            (verb, isNaming, awaitsName) = (nil, false, false)
            if sign == "\0" { place = .behind }
        case .word, .quotedWord:
            if awaitsName { handleName(isQuoted: kind == .quotedWord) }
            if !isNaming { handle(SQLWord(lexer.text)) }
        default: break
        }
        guard excerpt != .none else { return }
        tokens.add(kind, lexer.text)
        depth += tokens.last?.nesting ?? 0
        // A string that is too long is discarded instead of being charged to the size limit, so that the
        // arguments after it can still be read.
        if kind == .unreadString {
            tokens[tokens.count - 1].text = []
        } else {
            lexer.stringLimit -= lexer.text.count
        }
        let isTooLong = tokens.count > ProxyLimits.sqlTokens
        if isTooLong { settings.hazards.insert(.unreadSQL) }
        if isTooLong || excerpt == .call && depth <= 0 && tokens.count > 1 { readExcerpt(&settings) }
    }

    private mutating func handle(_ word: SQLWord) {
        words.insert(word)
        if exchange(&followsExecute, with: word == Self.execute), executed.count < ProxyLimits.sqlTokens {
            executed.insert(word)
        }
        if verb == nil {
            (verb, isNaming) = (word, Self.namingVerbs.contains(word))
            awaitsName = word == Self.prepare || word == Self.execute || word == Self.deallocate
            statementCount += 1
            if Self.verbs.contains(word) {
                (excerpt, lexer.stringLimit) = (.statement, ProxyLimits.statementBytes)
            }
        }
        if excerpt == .none, SQLCodeAnalyzer.functions.contains(word) {
            (excerpt, lexer.stringLimit) = (.call, ProxyLimits.statementBytes)
        }
    }

    private mutating func handleName(isQuoted: Bool) {
        let (keyword, key) = (isQuoted ? nil : SQLWord(lexer.text), StatementKey(lexer.text))
        awaitsName = verb == Self.deallocate && keyword == Self.prepare
        guard !awaitsName, changes.count < ProxyLimits.statements else { return }
        switch verb {
        case Self.prepare: if keyword != "transaction" { changes.append(.prepare(key)) }
        case Self.execute: changes.append(.execute(key))
        default: changes.append(.deallocate(key))
        }
    }

    private mutating func readExcerpt(_ settings: inout SettingNames) {
        let isBound = isParse && excerpt == .call && verb != Self.prepare
        var reader = SQLCodeAnalyzer(
            settings, takesParameters: isBound && openCalls.count < ProxyLimits.settingNames,
            escapesEverywhere: lexer.escapesEverywhere)
        reader.read(tokens[...])
        settings = reader.settings
        openCalls.formUnion(reader.openCalls)
        for word in reader.words { words.insert(word) }
        (excerpt, tokens, depth, lexer.stringLimit) = (.none, [], 0, 0)
    }
}
