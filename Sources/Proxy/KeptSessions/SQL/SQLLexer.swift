/// Splits SQL into tokens, following Postgres' rules for quotes and comments. The text may arrive in several
/// pieces, and a zero byte marks its end.
struct SQLLexer: Sendable {
    enum Kind: Equatable, Sendable {
        /// A keyword or identifier, without or with double quotes. Its text is converted to lower case. A
        /// number also counts as a word.
        case word, quotedWord
        case string
        /// A string literal whose content is not available, because it is too long or contains numeric
        /// escapes.
        case unreadString
        case parameter
        case symbol(Unicode.Scalar)
    }

    private enum State {
        case between, word, parameter, quoted, afterQuoted, string, escape, afterString
        case dash, slash, lineComment, comment, tag, dollarString
    }

    /// Whether backslash escapes apply in all string literals, as they do when `standard_conforming_strings`
    /// is off.
    var escapesEverywhere = false
    /// Whether the client's encoding has multibyte characters whose second byte can look like ASCII.
    var hasAmbiguousBytes = false
    /// The maximum length, in bytes, of a string literal that is stored in `text`.
    var stringLimit = 0
    /// The text of the token that `next` returned last.
    private(set) var text: [UInt8] = []
    /// Whether the SQL contains a word or a quoted text that Postgres may interpret differently from this
    /// lexer.
    private(set) var isUncertain = false

    private var state = State.between
    /// The last three bytes that were read, with the newest in the lowest byte.
    private var recent: UInt32 = 0
    private var (hasEscapes, isExact, followsString) = (false, true, false)
    private var tag: [UInt8] = []
    /// Inside a block comment, the nesting depth. Inside a dollar-quoted string, the number of bytes of the
    /// closing tag that have matched so far.
    private var count = 0

    static func isOfWord(_ byte: UInt8) -> Bool {
        (byte | 0x20) &- 97 < 26 || byte &- 48 < 10 || byte == 95 || byte >= 128 || byte == SQLToken.gap
    }

    static func lowercased(_ byte: UInt8) -> UInt8 { byte &- 65 < 26 ? byte | 0x20 : byte }

    /// Reads the next token from `bytes`, advances `offset` past it, and returns its kind. Returns nil if the
    /// bytes run out before a token is complete.
    mutating func next(in bytes: Bytes, at offset: inout Int) -> Kind? {
        while offset < bytes.count {
            let byte = bytes[offset]
            var isUsed = true
            let kind = handle(byte, &isUsed)
            if isUsed { (offset, recent) = (offset + 1, (recent << 8 | UInt32(byte)) & 0xFF_FFFF) }
            guard let kind else { continue }
            (followsString, state) = (state == .afterString, .between)
            return kind
        }
        return nil
    }

    private var previous: Unicode.Scalar { Unicode.Scalar(UInt8(truncatingIfNeeded: recent)) }
    /// Whether the last bytes were `U&` as a separate word, which is the prefix of a string or identifier
    /// with Unicode escapes.
    private var followsUnicodePrefix: Bool {
        recent & 0xDFFF == 0x5526 && !Self.isOfWord(UInt8(recent >> 16))
    }

    @inline(__always)
    private mutating func handle(_ byte: UInt8, _ isUsed: inout Bool) -> Kind? {
        let sign = Unicode.Scalar(byte)
        var ended: Kind?
        switch state {
        case .between: return begin(with: byte)
        case .word where Self.isOfWord(byte) || sign == "$": keep(letter: byte)
        case .word where sign == "'" && text.count == 1 && text[0] == UInt8(ascii: "e"):
            beginString(withEscapes: true)
        case .word:
            // The byte may be the second half of a character, so the word may be a part of a setting's name.
            if hasAmbiguousBytes, stringLimit > 0, byte >= 64, !previous.isASCII { isUncertain = true }
            ended = .word
        case .parameter: if byte &- 48 < 10 { keep(letter: byte) } else { ended = .parameter }
        case .afterQuoted where sign != "\"": ended = .quotedWord
        case .afterString where sign != "'": ended = isExact ? .string : .unreadString
        case .dash: if sign == "-" { state = .lineComment } else { ended = .symbol("-") }
        case .slash: if sign == "*" { (state, count, tag) = (.comment, 1, []) } else { ended = .symbol("/") }
        case .tag where tag.count == 1 && byte &- 48 < 10: (state, isUsed) = (.parameter, false)
        case .tag where sign != "$" && !Self.isOfWord(byte): ended = .symbol("$")
        case _ where byte == 0: return .symbol(sign)
        case .afterQuoted:
            keep(letter: byte)
            state = .quoted
        case .afterString:
            keep(byte)
            state = .string
        case .quoted: if sign == "\"" { state = .afterQuoted } else { keep(letter: byte) }
        case .string where sign == "\\" && hasEscapes:
            if hasAmbiguousBytes, !previous.isASCII { isUncertain = true }
            state = .escape
        case .string: if sign == "'" { state = .afterString } else { keep(byte) }
        case .escape: handleEscaped(byte)
        case .lineComment: if sign == "\n" || sign == "\r" { state = .between }
        case .comment: handleInComment(byte)
        case .tag:
            if tag.count < ProxyLimits.settingNameBytes { tag.append(byte) } else { isUncertain = true }
            if sign == "$" { (state, count, isExact) = (.dollarString, 0, true) }
        case .dollarString: return handleInDollars(byte)
        }
        if ended != nil { isUsed = false }
        return ended
    }

    private mutating func begin(with byte: UInt8) -> Kind? {
        if byte == 32 || byte &- 9 < 5 { return nil }
        text.removeAll(keepingCapacity: text.count <= ProxyLimits.settingNameBytes)
        switch Unicode.Scalar(byte) {
        case _ where Self.isOfWord(byte):
            state = .word
            keep(letter: byte)
        // A string that continues an escape string (`E'…'`) on the next line also has escapes.
        case "'": beginString(withEscapes: escapesEverywhere || followsString && hasEscapes)
        case "\"": (state, isUncertain) = (.quoted, isUncertain || followsUnicodePrefix)
        case "-": state = .dash
        case "/": state = .slash
        case "$":
            tag.removeAll(keepingCapacity: true)
            tag.append(byte)
            state = .tag
        case let sign: return .symbol(sign)
        }
        return nil
    }

    private mutating func beginString(withEscapes: Bool) {
        text.removeAll(keepingCapacity: true)
        (state, hasEscapes, isExact) = (.string, withEscapes, !followsUnicodePrefix)
    }

    private mutating func handleEscaped(_ byte: UInt8) {
        state = .string
        switch Unicode.Scalar(byte) {
        case "n", "r": keep(10)
        case "t", "f", "v": keep(32)
        case "b", "x", "u", "U", "0"..."7": isExact = false
        default: keep(byte)
        }
    }

    /// Handles one byte inside a block comment, which may be nested. Here `tag` stores the previous byte,
    /// unless that byte has just opened or closed a comment.
    private mutating func handleInComment(_ byte: UInt8) {
        switch (Unicode.Scalar(tag.popLast() ?? 0), Unicode.Scalar(byte)) {
        case ("/", "*"): count += 1
        case ("*", "/"): count -= 1
        default: tag.append(byte)
        }
        if count == 0 { state = .between }
    }

    private mutating func handleInDollars(_ byte: UInt8) -> Kind? {
        keep(byte)
        count = byte == tag[count] ? count + 1 : byte == tag[0] ? 1 : 0
        guard count == tag.count else { return nil }
        guard isExact else { return .unreadString }
        text.removeLast(count)
        return .string
    }

    private mutating func keep(letter: UInt8) {
        if text.count < ProxyLimits.settingNameBytes { text.append(Self.lowercased(letter)) }
    }

    private mutating func keep(_ byte: UInt8) {
        if text.count < stringLimit { text.append(byte) } else { isExact = false }
    }
}
