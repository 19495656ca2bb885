/// The parsed command line of the agent, `matriarchd`.
public struct AgentArguments: Hashable, Sendable {
    /// The mode in which `matriarchd` was asked to run.
    public enum Action: Hashable, Sendable {
        case run
        case checkConfiguration
        case describeConfiguration
        case help
        case version
        /// `matriarchd` reads the settings, and then replaces itself with `matriarch-guard` (or, for
        /// `runProxy`, with `matriarch-proxy`). The systemd units start these two programs in this way.
        case runGuard
        case runProxy
        /// `matriarchd` prepares the existing data directory at this path for a cluster that this node will
        /// create or join.
        case adopt(String)
        /// `matriarchd` converts this node's data directory to a plain Postgres without Matriarch. No agent
        /// may be running.
        case release
    }

    /// A flag that `matriarch adopt` or `matriarch release` passes on to `matriarchd`.
    public enum Modifier: String, Hashable, Sendable {
        case check = "--check"
        case stop = "--stop"
        case yes = "--yes"
    }

    public private(set) var action = Action.run
    /// The path of the configuration file (`--config`); nil to use the default path.
    public private(set) var path: String?
    public private(set) var flags: [SettingFlag] = []
    public private(set) var modifiers: Set<Modifier> = []
    /// Whether `--check-config` prints JSON instead of text.
    public private(set) var wantsJSON = false

    private static let actions: [(name: String, action: Action)] = [
        ("--check-config", .checkConfiguration), ("--describe-config", .describeConfiguration),
        ("--help", .help), ("--version", .version), ("--run-guard", .runGuard), ("--run-proxy", .runProxy),
        ("--release", .release),
    ]

    /// Parses the command line.
    ///
    /// - Parameter arguments: The arguments, without the program's name.
    /// - Throws: An error for the first argument that is not a known flag or that lacks its value. As with
    ///   any other invalid setting, the program then exits with code 78.
    public init(_ arguments: [String]) throws(ConfigurationError) {
        var rest = arguments[...]
        while let word = rest.popFirst() {
            if let found = Self.actions.first(where: {
                $0.name == word || ($0.name == "--help" && word == "-h")
            }) {
                action = found.action
                continue
            }
            if let modifier = Modifier(rawValue: word), takesModifiers {
                modifiers.insert(modifier)
                continue
            }
            if word == "--json", action == .checkConfiguration {
                wantsJSON = true
                continue
            }
            let (name, attached) = Self.split(word)
            guard name.hasPrefix("--"), name.count > 2 else {
                throw ConfigurationError(
                    at: .flag(word),
                    "unexpected argument; matriarchd takes only flags (see matriarchd --help)")
            }
            let key = String(name.dropFirst(2)).replacing("-", with: "_")
            guard ["config", "adopt"].contains(key) || Setting.named(key) != nil else {
                throw Self.unknown(name, key)
            }
            guard let value = attached ?? rest.popFirst() else {
                throw ConfigurationError(at: .flag(name), "this flag needs a value: \(name) VALUE")
            }
            switch key {
            case "config": path = value
            case "adopt": action = .adopt(value)
            default: flags.append(SettingFlag(name: name, key: key, value: value))
            }
        }
    }

    private var takesModifiers: Bool {
        if case .adopt = action { return true }
        return action == .release
    }

    private static func split(_ word: String) -> (name: String, value: String?) {
        guard let equals = word.firstIndex(of: "=") else { return (word, nil) }
        return (String(word[..<equals]), String(word[word.index(after: equals)...]))
    }

    private static func unknown(_ name: String, _ key: String) -> ConfigurationError {
        let words = actions.map { String($0.name.dropFirst(2)) } + ["config"] + Setting.all.map(\.key)
        let meant = SpellingSuggestion.match(for: key, among: words)
        let advice = meant.map { "; did you mean '--\($0)'?" } ?? "; matriarchd --help lists all flags"
        return ConfigurationError(at: .flag(name), "no such flag\(advice)")
    }

    /// The usage and description of each command-line option, for `--help` and the man page. The flags for
    /// individual settings are covered by a single entry.
    public static let options = [
        ("--config FILE", "the configuration file (default: \(ConfigurationSources.standardPath))"),
        ("--check-config", "validate all settings and print the timeouts; exit code 78 if one is invalid"),
        ("--json", "with --check-config: print the settings that need a restart of the node, as JSON"),
        ("--describe-config", "print a sample configuration file with comments"),
        ("--run-guard", "run matriarch-guard with this node's settings; used by its systemd unit"),
        ("--run-proxy", "run matriarch-proxy with this node's settings; used by its systemd unit"),
        ("--adopt DIRECTORY", "take over an existing data directory (internal; use `matriarch adopt`)"),
        ("--release", "convert this node to plain Postgres (internal; use `matriarch release`)"),
        ("--KEY VALUE", "any setting, such as --node-name pg1; overrides the environment and the file"),
    ].map { (usage: $0.0, help: $0.1) }

    /// The text of `matriarchd --help`.
    public static var help: String {
        let lines = options.map { option in
            let padding = String(repeating: " ", count: 19 - option.usage.count)
            return option.usage + padding + option.help
        }
        return """
            matriarchd: the high-availability agent for one node of a PostgreSQL cluster.

            Usage: matriarchd [--config FILE] [--KEY VALUE …]
                   matriarchd --check-config | --describe-config | --help | --version

            \(lines.joined(separator: "\n"))

            \(SettingsManual.flags)

            """
    }
}
