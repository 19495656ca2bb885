/// The declaration of one setting. The parser, `--help`, the sample file and the manual all read
/// `Setting.all`.
public struct Setting: Sendable {
    public enum Section: String, CaseIterable, Sendable {
        case cluster = "The cluster"
        case node = "This node"
        case ports = "Addresses and ports"
        case failover = "Failover"
        case roles = "Roles and passwords"
        case telling = "Logging and hooks"
    }

    /// What it takes for a new value to count.
    public enum Change: Sendable {
        /// SIGHUP to the agent.
        case reload
        /// A restart of the agent.
        case restart
        /// A restart of the node, since Postgres or the guard has the value too.
        case nodeRestart
        /// A member keeps the value that it joined with.
        case joining
        /// Counts when the cluster is created; afterwards the cluster's own, replicated value rules.
        case creation
        /// The same, and `matriarch config set` changes the cluster's.
        case shared
    }

    public let key: String
    public let section: Section
    public let change: Change
    /// What is allowed, in words.
    public let allowed: String
    /// One paragraph for people.
    public let help: String
    /// The default in words where it is not a fixed value.
    public let defaultDescription: String?
    /// A value to show where there is no fixed default.
    public let example: String?
    /// Variables that give the default where nobody set a value: what the platform knows, not what a person
    /// said.
    public let defaultVariables: [String]

    let take: @Sendable (String, inout Configuration) throws(Refusal) -> Void
    let copy: @Sendable (Configuration, inout Configuration) -> Void
    private let show: @Sendable (Configuration) -> String

    init<Value>(
        _ key: String, _ field: any WritableKeyPath<Configuration, Value> & Sendable,
        _ kind: SettingKind<Value>,
        in section: Section, change: Change, default words: String? = nil,
        example: String? = nil, defaultVariables variables: [String] = [], help: String
    ) {
        self.key = key
        self.section = section
        self.change = change
        self.help = help
        self.example = example
        allowed = kind.allowed
        defaultDescription = words
        defaultVariables = variables
        take = { (text, configuration) throws(Refusal) in
            configuration[keyPath: field] = try kind.parse(text)
        }
        copy = { $1[keyPath: field] = $0[keyPath: field] }
        show = { kind.print($0[keyPath: field]) }
    }

    /// The environment variable of this setting.
    public var variable: String { Setting.variablePrefix + key.uppercased() }

    static let variablePrefix = "MATRIARCH_"

    /// The value in `configuration`, written as in the file, without quotes; empty when unset.
    public func text(in configuration: Configuration) -> String { show(configuration) }

    /// The default as people read it.
    public var defaultText: String {
        let fixed = show(Configuration.standard)
        let words = defaultDescription ?? (fixed.isEmpty ? "not set" : fixed)
        return defaultVariables.map { "$\($0) if set, else " }.joined() + words
    }

    /// What it takes for a new value to count, for people.
    public var changeText: String {
        switch change {
        case .reload: "To apply a change, reload the agent (systemctl reload matriarchd)."
        case .restart:
            "To apply a change, restart only the agent (systemctl kill --kill-whom=main -s SIGUSR2 "
                + "matriarchd). The agent restarts itself, and Postgres keeps running."
        case .nodeRestart: "To apply a change, restart the agent and Postgres (systemctl restart matriarchd)."
        case .joining: "The value cannot be changed after the node has joined the cluster."
        case .creation where key == "primary_region":
            "Applies to the whole cluster. This setting is used only when the cluster is created. "
                + "To change the primary region later, run `matriarch region move REGION`."
        case .creation where key == "operator_password_file":
            "Applies to the whole cluster. This setting is used only when the cluster is created. "
                + "To change the password later, run `matriarch password rotate operator`."
        case .creation where key == "replication_password_file":
            "Applies to the whole cluster. This setting is used only when the cluster is created. "
                + "To change the password later, run `matriarch password rotate replication`."
        case .creation:
            "Applies to the whole cluster. The value cannot be changed after the cluster is created."
        case .shared:
            "Applies to the whole cluster. The value in the file is used only when the cluster is created; "
                + "to change it later, run `matriarch config set KEY=VALUE`."
        }
    }

    /// `key = value` as the sample file shows it.
    var sampleLine: String {
        let value = defaultDescription == nil ? show(Configuration.standard) : ""
        return "\(key) = \(Setting.quoted(value.isEmpty ? example ?? "" : value))"
    }

    /// Numbers stay bare, everything else is quoted.
    static func quoted(_ value: String) -> String {
        let isNumber = value.first?.isNumber == true && value.allSatisfy { $0.isNumber || $0.isLetter }
        // By scalars: a quote before an accent is another character, and still a quote to the reader.
        let doubled = value.unicodeScalars.replacing("'".unicodeScalars, with: "''".unicodeScalars)
        return isNumber ? value : "'\(doubled)'"
    }

    public static func named(_ key: String) -> Setting? { all.first { $0.key == key } }

    /// Those that `matriarch config set` changes for the whole cluster.
    public static let shared = all.filter { $0.change == .shared }
}

extension Configuration {
    /// Every setting at its default, on a machine that gives none.
    public static let standard = Configuration(
        machine: Machine(hostName: "", addresses: [], postgresBinDirectories: [], environment: [:]))

    /// Gives one setting another value.
    ///
    /// - Returns: why it can't have that; nil when it has.
    public mutating func take(_ value: String, for setting: Setting) -> String? {
        do { try setting.take(value, &self) } catch { return error.problem }
        return nil
    }
}
