/// Describes how a piece of PL/pgSQL code assigns values to one of its variables. `SQLCodeAnalyzer` uses the
/// result to decide whether it knows the text that an `EXECUTE` runs.
enum CodeVariable: Equatable {
    /// The code neither declares nor changes the variable, which is therefore an argument or a column.
    case given
    /// The outermost block declares the variable, and only plain assignments change it. The associated value
    /// contains the assigned expressions in the written order, starting with the variable's default.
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
            let beginsStatement = before == "declare" || SQLCodeAnalyzer.beforeStatement.contains(before)
            // A parameter such as `$1` may be an alias of this variable, so a possible assignment to a
            // parameter makes the result unknown.
            if token.kind == .parameter, isTarget || isOutput || beginsStatement { return }
            guard token.isName, token.text == name else { continue }
            let isAssigned = [":", "="].contains(code.spelling(at: index + 1))
            // The result is also unknown if an assignment qualifies the name, for example with a block's
            // label, or if the name is quoted, because the lexer does not preserve the case of quoted names.
            if isTarget || isOutput || before == "." && isAssigned || token.kind == .quotedWord { return }
            guard beginsStatement else { continue }
            let statement = code[(index + 1)...].expression()
            let isDeclaration = ["declare", ";"].contains(before) && statement.first?.spelling != "alias"
            // Statements in valid code do not overlap, so the limit on `continueDamageSearch` rejects no
            // valid code. It only keeps the running time linear.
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
