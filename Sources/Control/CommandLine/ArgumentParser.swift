internal import Config

/// A parsed and valid command line of `matriarch`: the command to run, and its arguments.
public struct Invocation: Equatable, Sendable {
    public let entry: CommandDefinition
    /// The command name that the user typed. This is either the name of `entry` or one of its aliases.
    public let typedName: String
    /// The values of the command's flags and operand, except for `--config` and `--help`.
    public var arguments: Arguments
    /// The path of the configuration file that `--config` names, or nil if that flag was not given.
    public var config: String?
    /// The remaining words, which the command passes to another program. For example, `matriarch connect`
    /// passes them to psql.
    public var rest: [String] = []
    /// What a patronictl or repmgr command line assumes about the cluster, such as the cluster's name. The
    /// value is empty if the user typed a native Matriarch command.
    public var assumptions = ClusterPreconditions()

    public var wantsJSON: Bool { has(.json) }
    public func has(_ flag: Flag) -> Bool { arguments[flag] != nil }
    public subscript(flag: Flag) -> String? { arguments[flag] }
}

/// The result of parsing a command line: run a command, print help, or print the version.
public enum ParsedArguments: Equatable, Sendable {
    case run(Invocation)
    /// The program prints this text, such as a help page, to stdout.
    case help(String)
    case version
}

/// An error that says why a command line is invalid. The program then exits with code 64.
public struct UsageError: Error, Equatable, CustomStringConvertible {
    /// A message of one or two lines that says what is wrong and how to correct it.
    public let description: String
}

/// Parses the command line of `matriarch`, using the commands that `CommandTable` declares.
public enum ArgumentParser {
    /// Parses the arguments that follow the program's name. Flags may come before, between and after the
    /// words of the command. If the arguments are not a valid Matriarch command, the parser tries to
    /// translate them from the syntax of patronictl or repmgr.
    public static func parse(_ arguments: [String]) throws(UsageError) -> ParsedArguments {
        do { return try parseOwn(arguments) } catch {
            guard let translation = try CompatibilityCommandTranslation.of(arguments) else { throw error }
            let parsed = try parseOwn(translation.arguments)
            guard case .run(var invocation) = parsed else { return parsed }
            invocation.assumptions = translation.assumptions
            return .run(invocation)
        }
    }

    private static func parseOwn(_ arguments: [String]) throws(UsageError) -> ParsedArguments {
        if arguments == ["--version"] || arguments == ["-V"] { return .version }
        if arguments.count == 2, arguments[0] == "--generate",
            let generated = GeneratedPackageFile(rawValue: arguments[1])
        {
            return .help(generated.text)
        }
        let (words, given, beyond) = try split(arguments)
        if words == ["version"] { return .version }
        if words.isEmpty || words == ["help"] {
            if given.contains(where: { $0.name == "help" }) || words == ["help"] {
                return .help(HelpText.overview)
            }
            throw UsageError(description: "a command is missing\n" + HelpText.pointer(for: nil))
        }
        let asked = words.first == "help" ? Array(words.dropFirst()) : words
        let (entry, typed, extra) = try command(asked)
        if words.first == "help" || given.contains(where: { $0.name == "help" }) {
            return .help(HelpText.help(for: entry))
        }
        if let flag = given.first(where: { entry.flag($0.name) == nil }) {
            throw usage("--\(flag.name): '\(typed)' has no such flag", typed)
        }
        var rest = extra + beyond
        let taken = entry.operand.map { $0.isRepeated ? rest.count : min(rest.count, 1) } ?? 0
        // The values of a repeated operand are joined with line breaks for the agent. A line break inside one
        // value would therefore split that value in two.
        if let broken = rest.prefix(taken).first(where: { $0.unicodeScalars.contains("\n") }),
            entry.operand?.isRepeated == true
        {
            let beginning = broken.prefix { !$0.isNewline }
            throw usage("'\(beginning)…' has a line break in it: write it on one line", typed)
        }
        let word = taken == 0 ? nil : rest.prefix(taken).joined(separator: "\n")
        rest.removeFirst(taken)
        if let surplus = rest.first, !entry.takesRest {
            throw usage("unexpected argument '\(surplus)' for '\(typed)'", typed)
        }
        if let operand = entry.operand, operand.isRequired, word?.isEmpty ?? true {
            throw usage("\(typed): \(operand.value) is missing", typed)
        }
        var invocation = try invocation(entry, typed, given)
        if let operand = entry.operand { invocation.arguments[operand.key] = word }
        invocation.rest = rest
        return .run(invocation)
    }

    // MARK: Words and flags

    /// A flag as the user typed it, before it is checked against the command's flags.
    private struct ParsedFlag {
        let name: String
        var value: String?
    }

    /// Separates the arguments into the command's words, the flags, and everything after `--`. A flag may
    /// come before the command's name, so the flags of all commands are consulted to decide whether a flag
    /// takes a value.
    private static func split(
        _ arguments: [String]
    ) throws(UsageError) -> (words: [String], flags: [ParsedFlag], beyond: [String]) {
        var words: [String] = []
        var flags: [ParsedFlag] = []
        var rest = arguments[...]
        while let argument = rest.popFirst() {
            if argument == "--" { return (words, flags, Array(rest)) }
            if argument == "-h" {
                flags.append(ParsedFlag(name: "help"))
                continue
            }
            guard argument.hasPrefix("-"), argument.count > 1 else {
                words.append(argument)
                continue
            }
            guard argument.hasPrefix("--") else {
                throw UsageError(
                    description:
                        "\(argument): short flags are not supported; use the long form, such as --json")
            }
            let parts = argument.dropFirst(2).split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            var flag = ParsedFlag(
                name: String(parts.first ?? ""), value: parts.count > 1 ? String(parts[1]) : nil)
            if flag.value == nil, takesValue(flag.name) {
                guard let value = rest.popFirst(), !value.hasPrefix("--") else {
                    throw UsageError(description: "--\(flag.name): a value is missing")
                }
                flag.value = value
            }
            flags.append(flag)
        }
        return (words, flags, [])
    }

    static func takesValue(_ name: String) -> Bool { CommandTable.valueFlags.contains { $0.name == name } }

    // MARK: The command

    /// Finds the command with the longest name that `words` begin with. Returns the command's entry, the name
    /// as typed, and the remaining words.
    private static func command(
        _ words: [String]
    ) throws(UsageError) -> (entry: CommandDefinition, typed: String, extra: [String]) {
        for count in [2, 1] where words.count >= count {
            let name = words.prefix(count).joined(separator: " ")
            if let entry = CommandTable.entry(name) { return (entry, name, Array(words.dropFirst(count))) }
        }
        let typed = words.prefix(2).joined(separator: " ")
        let names = CommandTable.all.flatMap { [$0.name] + $0.aliases }
        let inGroup = (names + CompatibilityCommandTable.all.flatMap(\.names)).filter {
            $0.hasPrefix((words.first ?? "") + " ")
        }
        if !inGroup.isEmpty {
            throw UsageError(description: "\(typed): must be one of: \(inGroup.joined(separator: ", "))")
        }
        let first = words.first ?? ""
        let near = names.first { name in
            [first, typed].contains { SpellingSuggestion.distance(name, $0) <= 2 }
        }
        let advice = near.map { "did you mean '\($0)'?" } ?? HelpText.pointer(for: nil)
        throw UsageError(description: "\(first): there is no such command\n\(advice)")
    }

    private static func invocation(
        _ entry: CommandDefinition, _ typed: String, _ given: [ParsedFlag]
    ) throws(UsageError) -> Invocation {
        var arguments: Arguments = [:]
        for flag in given {
            guard let known = entry.flag(flag.name) else { continue }
            if known.value == nil, flag.value != nil { throw usage("--\(flag.name): takes no value", typed) }
            if flag.value == "" { throw usage("--\(flag.name): the value is empty", typed) }
            if known.isRepeated, let value = flag.value {
                if value.unicodeScalars.contains("\n") {
                    throw usage("--\(flag.name): the value must not contain a line break", typed)
                }
                arguments[known.id] = (arguments[known.id].map { $0 + "\n" } ?? "") + value
            } else if arguments.updateValue(flag.value ?? "true", forKey: known.id) != nil {
                throw usage("--\(flag.name): is given twice", typed)
            }
        }
        let config = arguments.removeValue(forKey: .config)
        return Invocation(entry: entry, typedName: typed, arguments: arguments, config: config)
    }

    private static func usage(_ problem: String, _ typed: String) -> UsageError {
        UsageError(description: "\(problem)\nsee: matriarch \(typed) --help")
    }
}
