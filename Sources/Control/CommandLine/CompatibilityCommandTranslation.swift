/// The translation of a patronictl or repmgr command line into the arguments of a Matriarch command.
struct CompatibilityCommandTranslation {
    private(set) var arguments: [String] = []
    private(set) var assumptions = ClusterPreconditions()

    private typealias MatchedFlag = (flag: CompatibilityCommand.Flag, spelling: String, value: String?)

    /// A command line that has been split into words and flags, according to the flags of one
    /// `CompatibilityCommand`.
    private struct TokenizedArguments {
        var words: [String] = []
        var foreign: [MatchedFlag] = []
        /// The flags that the patronictl or repmgr command does not have, with their values. They are passed
        /// on to `ArgumentParser`, which checks them as Matriarch flags.
        var others: [String] = []

        init(_ arguments: [String], flags: [CompatibilityCommand.Flag]) {
            var rest = arguments[...]
            while let argument = rest.popFirst() {
                guard argument.hasPrefix("-"), argument.count > 1 else {
                    words.append(argument)
                    continue
                }
                if argument == "--" {
                    words += rest
                    return
                }
                var (spelling, value) = Self.parts(of: argument)
                let hasNext = value == nil && rest.first?.hasPrefix("--") == false
                guard let flag = flags.first(where: { $0.spellings.contains(spelling) }),
                    value == nil || flag.takesValue || spelling.hasPrefix("--") || spelling == "-w"
                else {
                    others.append(argument)
                    if hasNext, ArgumentParser.takesValue(String(spelling.dropFirst(2))) {
                        others.append(rest.removeFirst())
                    }
                    continue
                }
                if case .watch = flag.effect, rest.first.flatMap(Double.init) != nil { rest.removeFirst() }
                if flag.takesValue, hasNext { value = rest.removeFirst() }
                foreign.append((flag, spelling, value))
            }
        }

        /// Splits a flag into its name and its attached value, as in `--format=json` and `-fjson`. The value
        /// is nil if none is attached.
        private static func parts(of argument: String) -> (spelling: String, value: String?) {
            let isLong = argument.hasPrefix("--")
            let spelling = String(isLong ? argument.prefix { $0 != "=" } : argument.prefix(2))
            let value = argument.dropFirst(spelling.count + (isLong ? 1 : 0))
            return (spelling, spelling == argument ? nil : String(value))
        }
    }

    /// Translates `arguments` into a Matriarch command line. Returns nil if the arguments are not a command
    /// of patronictl or repmgr.
    static func of(_ arguments: [String]) throws(UsageError) -> CompatibilityCommandTranslation? {
        let asked = arguments.first == "help" ? Array(arguments.dropFirst()) + ["--help"] : arguments
        for foreign in CompatibilityCommandTable.all {
            var reading = TokenizedArguments(asked, flags: foreign.flags)
            for name in foreign.names {
                let words = name.split(separator: " ").map(String.init)
                guard reading.words.starts(with: words) else { continue }
                reading.words.removeFirst(words.count)
                // The user typed a Matriarch command of the same name, without any patronictl or repmgr
                // syntax. Returning nil makes `ArgumentParser` report its own error for that command.
                if CommandTable.entry(name) != nil, reading.words.isEmpty, reading.foreign.isEmpty {
                    return nil
                }
                return try CompatibilityCommandTranslation(name, foreign.meaning, reading)
            }
        }
        return nil
    }

    private init(
        _ name: String, _ meaning: CompatibilityCommand.CommandMapping, _ reading: TokenizedArguments
    ) throws(UsageError) {
        switch meaning {
        case .advice(let advice): throw UsageError(description: "\(name): \(advice)")
        case .runs(let words, let operands):
            arguments = words + reading.others
            if reading.others.contains("--help") { return }
            for given in reading.foreign { try handleForeignArgument(given) }
            if words == ["config", "set"] { try translateSettings(reading.foreign, of: name) }
            try handleForeignArgument(reading.words, as: operands, of: name)
        }
    }

    // MARK: Flags

    private mutating func handleForeignArgument(_ given: MatchedFlag) throws(UsageError) {
        let (flag, spelling, value) = given
        if case .refused(let advice) = flag.effect {
            throw UsageError(description: "\(spelling) is not supported. \(advice)")
        }
        if flag.takesValue, value?.isEmpty ?? true {
            throw UsageError(description: "\(spelling): a value is missing")
        }
        switch flag.effect {
        case .becomes(let name): arguments.append("--\(name)" + (value.map { "=\($0)" } ?? ""))
        case .ignored, .refused, .setting: break
        case .choice(let choices, let advice):
            guard let flags = choices[value ?? ""] else {
                throw UsageError(description: "\(spelling) \(value ?? ""): \(advice)")
            }
            arguments += flags.filter { !arguments.contains($0) }
        case .force:
            assumptions.notes.append(
                "\(spelling) is ignored, because there is no prompt to skip. To promote a standby "
                    + "even if commits are lost, use `matriarch failover --to NODE --force`")
        case .watch: arguments.append("--watch")
        case .scheduled: if let value, value != "now" { arguments.append("--at=\(value)") }
        case .primary: assumptions.primary = value
        }
    }

    /// Translates the settings of `patronictl edit-config` into arguments of `config set` or `config reset`.
    /// Patroni parses each value as YAML, so enclosing quotes are removed, and the value `null` resets the
    /// setting.
    private mutating func translateSettings(_ flags: [MatchedFlag], of name: String) throws(UsageError) {
        var (set, reset): ([String], [String]) = ([], [])
        for (flag, spelling, text) in flags {
            guard case .setting(let prefix) = flag.effect, let text else { continue }
            guard text.hasPrefix(prefix), let equals = text.firstIndex(of: "=") else {
                let key = text.prefix { $0 != "=" }
                throw UsageError(
                    description: "\(spelling) \(key): \(CompatibilityCommandTable.settingsAdvice)")
            }
            let key = text[..<equals].dropFirst(prefix.count)
            let value = text[equals...].dropFirst()
            if ["", "null", "Null", "NULL", "~"].contains(value) {
                reset.append(String(key))
            } else {
                let isQuoted = value.wholeMatch(of: #/'[^']*'|"[^"\\]*"/#) != nil
                set.append("\(key)=\(isQuoted ? value.dropFirst().dropLast() : value)")
            }
        }
        guard set.isEmpty != reset.isEmpty else {
            let mixed =
                "one command cannot both set and remove values. Use matriarch config set "
                + "KEY=VALUE, and then matriarch config reset KEY"
            throw UsageError(
                description: "\(name): \(set.isEmpty ? CompatibilityCommandTable.settingsAdvice : mixed)")
        }
        if set.isEmpty { arguments[1] = "reset" }
        arguments += ["--"] + set + reset
    }

    // MARK: Operands

    private mutating func handleForeignArgument(
        _ words: [String], as operands: CompatibilityCommand.OperandSyntax, of name: String
    )
        throws(UsageError)
    {
        var words = words
        switch operands {
        case .none: break
        case .thisNode: assumptions.target = .thisNode
        case .cluster: assumptions.cluster = words.isEmpty ? nil : words.removeFirst()
        case .clusterOrTarget:
            if !words.isEmpty { assumptions.target = .clusterOrMember(words.removeFirst()) }
        case .clusterAndNode:
            guard (1...2).contains(words.count) || words.isEmpty && arguments.contains("--rolling") else {
                throw UsageError(description: "\(name): \(ClusterPreconditions.oneMember(name))")
            }
            if words.count == 2 || arguments.contains("--rolling") {
                assumptions.cluster = words.isEmpty ? nil : words.removeFirst()
            } else {
                assumptions.member = words.first
            }
            return arguments += ["--"] + words
        case .flush:
            guard let kind = words.popLast(), ["restart", "switchover"].contains(kind),
                words.count <= (kind == "restart" ? 2 : 1)
            else {
                throw UsageError(
                    description:
                        "\(name): nothing was cancelled. To cancel a scheduled switchover, use "
                        + "`matriarch switchover --abort`. To cancel a scheduled restart, use "
                        + "`matriarch restart NODE --abort`")
            }
            assumptions.cluster = words.isEmpty ? nil : words.removeFirst()
            return arguments = [kind] + arguments + ["--"] + words
        }
        if let surplus = words.first {
            let pointer = HelpText.pointer(for: CommandTable.entry(name))
            throw UsageError(description: "unexpected argument '\(surplus)' for '\(name)'\n\(pointer)")
        }
    }
}
