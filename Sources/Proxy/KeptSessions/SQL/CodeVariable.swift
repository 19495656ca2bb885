/// How a piece of PL/pgSQL gives values to one of its variables. `CodeReader` uses this to decide whether it
/// knows the text of an `EXECUTE`.
enum CodeVariable: Equatable {
    /// The code neither declares nor changes the variable, which is therefore an argument or a column.
    case given
    /// The outermost block declares the variable, and only plain assignments change it. These are their
    /// expressions in the written order, beginning with the default.
    case local([SQLTokens])
    /// The variable may get a value in another way, such as by `INTO`, a loop, an alias or `CALL`.
    case unknown

    init(_ name: [UInt8], in code: SQLTokens) {
        var (values, declarations, searched) = ([SQLTokens](), 0, 0)
        var (isInBody, isTarget, isOutput) = (false, false, false)
        self = .unknown
        for index in code.indices {
            let (token, before) = (code[index], code.spelling(at: index - 1))
            isInBody = isInBody || before == "begin"
            isOutput = ["call", "diagnostics"].contains(before) || isOutput && before != ";"
            isTarget =
                ["into", "for", "foreach"].contains(before)
                || isTarget
                    && ([",", ".", "strict"].contains(before) || [",", "."].contains(token.spelling))
            let beginsStatement = before == "declare" || CodeReader.beforeStatement.contains(before)
            // `$1` may be another name of this variable.
            if token.kind == .parameter, isTarget || isOutput || beginsStatement { return }
            guard token.isName, token.text == name else { continue }
            let isAssigned = [":", "="].contains(code.spelling(at: index + 1))
            // A block's label may qualify the name. The lexer does not keep the case of a name in quotes.
            if isTarget || isOutput || before == "." && isAssigned || token.kind == .quotedWord { return }
            guard beginsStatement else { continue }
            let statement = code[(index + 1)...].expression()
            let isDeclaration = ["declare", ";"].contains(before) && statement.first?.spelling != "alias"
            // Real statements do not overlap, so this limit only keeps the search linear.
            searched += statement.count
            guard isInBody ? isAssigned : isDeclaration, searched <= code.count else { return }
            if !isInBody { declarations += 1 }
            let value = statement.drop { !["=", "default"].contains($0.spelling) }.dropFirst()
            if !value.isEmpty { values.append(value) }
        }
        if declarations == 1 { self = .local(values) }
        if declarations == 0, values.isEmpty { self = .given }
    }
}
