/// Follows the SQL of a client as it passes. It notes every word, and keeps only the few statements and calls
/// that a `CodeReader` must see.
struct StatementScanner: Sendable {
    private enum Place { case name, text, behind }
    private enum Excerpt { case none, statement, call }

    /// What a statement does with the session's prepared statements.
    enum Change: Equatable, Sendable {
        case prepare(StatementKey), execute(StatementKey), deallocate(StatementKey)
    }

    private static let verbs: [SQLWord] = ["set", "reset", "show", "load", "do", "create"]
    /// The rest of such a statement is a name that a driver has made up.
    private static let namingVerbs: [SQLWord] = ["savepoint", "release", "rollback", "deallocate"]
    private static let (prepare, execute): (SQLWord, SQLWord) = ("prepare", "execute")
    private static let deallocate: SQLWord = "deallocate"

    var lexer = SQLLexer()
    var words = WordFilter()
    /// The calls of the current Parse that only a Bind completes.
    private(set) var openCalls: Set<SettingCall> = []
    /// The prepared statements that the current message runs by EXECUTE.
    private(set) var executed: Set<SQLWord> = []
    /// Of the current message.
    private(set) var changes: [Change] = []
    private(set) var statementCount = 0

    private var awaitsName = false
    private var place = Place.behind
    private var isParse = false
    private var verb: SQLWord?
    private var (isNaming, followsExecute) = (false, false)
    private var excerpt = Excerpt.none
    private var tokens: [SQLToken] = []
    private var depth = 0

    /// Takes a piece of a Query or a Parse.
    mutating func take(_ piece: FrameReader.Piece, into settings: inout SettingNames) {
        var offset = 0
        if piece.isFirst {
            (isParse, openCalls, executed) = (piece.type == "P", [], [])
            (place, changes, statementCount) = (isParse ? .name : .text, [], 0)
        }
        if place == .name, let end = piece.body.firstIndex(of: 0) { (offset, place) = (end + 1, .text) }
        while place == .text, let kind = lexer.next(in: piece.body, at: &offset) { take(kind, &settings) }
        if lexer.isUncertain || piece.isLast && place != .behind { settings.hazards.insert(.unreadSQL) }
    }

    private mutating func take(_ kind: SQLLexer.Kind, _ settings: inout SettingNames) {
        switch kind {
        case .symbol(let sign) where sign == ";" || sign == "\0":
            if excerpt != .none { readExcerpt(&settings) }
            (verb, isNaming, awaitsName) = (nil, false, false)
            if sign == "\0" { place = .behind }
        case .word, .quotedWord:
            if awaitsName { takeName(isQuoted: kind == .quotedWord) }
            if !isNaming { take(SQLWord(lexer.text)) }
        default: break
        }
        guard excerpt != .none else { return }
        tokens.add(kind, lexer.text)
        depth += tokens.last?.nesting ?? 0
        // A long value must leave room for the arguments after it.
        if kind == .unreadString {
            tokens[tokens.count - 1].text = []
        } else {
            lexer.stringLimit -= lexer.text.count
        }
        let isTooLong = tokens.count > Limit.sqlTokens
        if isTooLong { settings.hazards.insert(.unreadSQL) }
        if isTooLong || excerpt == .call && depth <= 0 && tokens.count > 1 { readExcerpt(&settings) }
    }

    private mutating func take(_ word: SQLWord) {
        words.insert(word)
        if exchange(&followsExecute, with: word == Self.execute), executed.count < Limit.sqlTokens {
            executed.insert(word)
        }
        if verb == nil {
            (verb, isNaming) = (word, Self.namingVerbs.contains(word))
            awaitsName = word == Self.prepare || word == Self.execute || word == Self.deallocate
            statementCount += 1
            if Self.verbs.contains(word) { (excerpt, lexer.stringLimit) = (.statement, Limit.statementBytes) }
        }
        if excerpt == .none, CodeReader.functions.contains(word) {
            (excerpt, lexer.stringLimit) = (.call, Limit.statementBytes)
        }
    }

    private mutating func takeName(isQuoted: Bool) {
        let (keyword, key) = (isQuoted ? nil : SQLWord(lexer.text), StatementKey(lexer.text))
        awaitsName = verb == Self.deallocate && keyword == Self.prepare
        guard !awaitsName, changes.count < Limit.statements else { return }
        switch verb {
        case Self.prepare: if keyword != "transaction" { changes.append(.prepare(key)) }
        case Self.execute: changes.append(.execute(key))
        default: changes.append(.deallocate(key))
        }
    }

    private mutating func readExcerpt(_ settings: inout SettingNames) {
        let isBound = isParse && excerpt == .call && verb != Self.prepare
        var reader = CodeReader(
            settings, takesParameters: isBound && openCalls.count < Limit.settingNames,
            escapesEverywhere: lexer.escapesEverywhere)
        reader.read(tokens[...])
        settings = reader.settings
        openCalls.formUnion(reader.openCalls)
        for word in reader.words { words.insert(word) }
        (excerpt, tokens, depth, lexer.stringLimit) = (.none, [], 0, 0)
    }
}
