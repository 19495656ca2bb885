/// The declaration of one of the agent's settings. The parser, `--help`, the sample configuration file and
/// the manual are all based on the list `Setting.all`.
public struct Setting: Sendable {
    public enum Section: String, CaseIterable, Sendable {
        case cluster = "The cluster"
        case node = "This node"
        case ports = "Addresses and ports"
        case failover = "Failover"
        case roles = "Roles and passwords"
        case telling = "Logging and hooks"
    }

    /// What the operator must do for a new value of the setting to take effect.
    public enum ChangeRequirement: Sendable {
        /// A new value takes effect when the agent reloads its configuration (SIGHUP).
        case reload
        /// A new value takes effect when the agent restarts. Postgres can keep running.
        case restart
        /// A new value takes effect only when the agent and Postgres both restart, because Postgres or
        /// `matriarch-guard` uses the value too.
        case nodeRestart
        /// The value cannot be changed: a member keeps the value that it had when it joined the cluster.
        case joining
        /// The value is used only when the cluster is created. Afterwards, the value in the cluster's
        /// replicated state applies.
        case creation
        /// The value is used only when the cluster is created. Afterwards, the operator changes the
        /// cluster-wide value with `matriarch config set`.
        case shared
    }

    public let key: String
    public let section: Section
    public let change: ChangeRequirement
    /// A description of the allowed values, for the manual.
    public let allowed: String
    /// One paragraph that explains the setting, for the manual and the sample file.
    public let help: String
    /// A description of the default, such as "the host name"; nil if the default is a fixed value.
    public let defaultDescription: String?
    /// An example value for the documentation of a setting that has no fixed default.
    public let example: String?
    /// The environment variables that supply the default if the operator has not set a value. They are
    /// variables that a hosting platform provides, such as `FLY_REGION`.
    public let defaultVariables: [String]

    let take: @Sendable (String, inout Configuration) throws(InvalidSettingValue) -> Void
    let copy: @Sendable (Configuration, inout Configuration) -> Void
    private let show: @Sendable (Configuration) -> String

    init<Value>(
        _ key: String, _ field: any WritableKeyPath<Configuration, Value> & Sendable,
        _ kind: SettingKind<Value>,
        in section: Section, change: ChangeRequirement, default words: String? = nil,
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
        take = { (text, configuration) throws(InvalidSettingValue) in
            configuration[keyPath: field] = try kind.parse(text)
        }
        copy = { $1[keyPath: field] = $0[keyPath: field] }
        show = { kind.print($0[keyPath: field]) }
    }

    /// The name of the environment variable that sets this setting, such as `MATRIARCH_NODE_NAME`.
    public var variable: String { Setting.variablePrefix + key.uppercased() }

    static let variablePrefix = "MATRIARCH_"

    /// Returns this setting's value in `configuration`, formatted as in the configuration file but without
    /// quotes. The text is empty if the setting has no value.
    public func text(in configuration: Configuration) -> String { show(configuration) }

    /// A description of the default value, for the manual and `--help`.
    public var defaultText: String {
        let fixed = show(Configuration.standard)
        let words = defaultDescription ?? (fixed.isEmpty ? "not set" : fixed)
        return defaultVariables.map { "$\($0) if set, else " }.joined() + words
    }

    /// The instructions for applying a new value, for the manual and the sample file.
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

    /// The setting's `key = value` line in the sample configuration file.
    var sampleLine: String {
        let value = defaultDescription == nil ? show(Configuration.standard) : ""
        return "\(key) = \(Setting.quoted(value.isEmpty ? example ?? "" : value))"
    }

    /// Formats a value for the configuration file. A number, with or without a unit, is left unquoted, and
    /// any other value is put in single quotes.
    static func quoted(_ value: String) -> String {
        let isNumber = value.first?.isNumber == true && value.allSatisfy { $0.isNumber || $0.isLetter }
        return isNumber ? value : value.asSettingValue
    }

    public static func named(_ key: String) -> Setting? { all.first { $0.key == key } }

    /// The cluster-wide settings, which the operator changes with `matriarch config set`.
    public static let shared = all.filter { $0.change == .shared }
}

extension Configuration {
    /// A configuration in which every setting has its default value, without any defaults that come from a
    /// machine.
    public static let standard = Configuration(
        machine: HostEnvironment(hostName: "", addresses: [], postgresBinDirectories: [], environment: [:]))

    /// Parses `value` and assigns it to `setting`.
    ///
    /// - Returns: The error message if the value is invalid, or nil if it was assigned.
    public mutating func take(_ value: String, for setting: Setting) -> String? {
        do { try setting.take(value, &self) } catch { return error.problem }
        return nil
    }
}
