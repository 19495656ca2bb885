internal import Config
public import Supervision

/// One setting, as a row of `matriarch config show`.
public struct ConfigShowRow: Codable, Hashable, Sendable {
    public var key: String
    public var value: String
    /// A new value that the cluster has accepted, but that has not taken effect yet. It is nil if no change
    /// is pending.
    public var becomes: String?
    /// One remark for each member that uses a different value or did not answer. It is nil if all members use
    /// `value`.
    public var remarks: [String]?
    /// The source of the value on the member that answered the command. It is nil for a cluster-wide setting.
    public var origin: String?

    public init(key: String, value: String, becomes: String? = nil) {
        self.key = key
        self.value = value
        self.becomes = becomes
    }
}

/// An error that says why a command was refused, usually because a requested change of the cluster-wide
/// settings is invalid.
public struct SettingsRefusal: Error, Equatable, CustomStringConvertible {
    public let description: String
    /// The exit code with which the command reports this error.
    public var exitCode = ExitCode.refused
}

extension SettingsChange {
    /// Parses and validates the change of settings that a command asks for.
    ///
    /// - Parameter arguments: The arguments of `matriarch config set`, `config reset` or `config apply`.
    public init(_ arguments: Arguments) throws(SettingsRefusal) {
        func lines(_ key: Flag) -> [String] {
            arguments[key]?.split(separator: "\n").map(String.init) ?? []
        }
        // `config apply` replaces its file argument with a list of changes. A `KEY=VALUE` line sets a value,
        // and a line with only a key resets that key.
        try self.init(
            setting: lines(.settings) + lines(.file).filter { $0.contains("=") },
            resetting: lines(.keys) + lines(.file).filter { !$0.contains("=") })
    }

    /// Parses and validates a change of settings.
    ///
    /// - Parameters:
    ///   - words: The settings to set, each in the form `KEY=VALUE`.
    ///   - keys: The names of the settings to reset, as if they had never been set.
    package init(setting words: [String], resetting keys: [String] = []) throws(SettingsRefusal) {
        self.init()
        var (seen, mistakes) = (Set<String>(), [String]())
        var changes: [(key: String, value: String?)] = []
        for word in words {
            guard let equals = word.firstIndex(of: "="), equals != word.startIndex else {
                throw SettingsRefusal(
                    description: "'\(word)' is not KEY=VALUE, such as work_mem=64MB", exitCode: .usage)
            }
            changes.append((String(word[..<equals]), String(word[word.index(after: equals)...])))
        }
        for (key, value) in changes + keys.map({ ($0, nil) }) {
            do { try change(key, to: value, &seen) } catch { mistakes.append(error.description) }
        }
        guard mistakes.isEmpty else { throw SettingsRefusal(description: mistakes.joined(separator: "\n")) }
    }

    private mutating func change(_ key: String, to value: String?, _ seen: inout Set<String>)
        throws(SettingsRefusal)
    {
        let name = key.trimmed.lowercased()
        guard seen.insert(name).inserted else {
            throw SettingsRefusal(description: "\(name) is given twice")
        }
        guard let setting = Setting.named(name) else {
            guard name.wholeMatch(of: #/[a-z_][a-z0-9_]*(\.[a-z_][a-z0-9_]*)?/#) != nil else {
                throw SettingsRefusal(description: "'\(key)' is not a valid setting name")
            }
            // A control character could end the line in Postgres' configuration file, and so corrupt that
            // file.
            if let value, value.unicodeScalars.contains(where: Self.isControl) {
                throw SettingsRefusal(
                    description: "\(name): the value has a line break or another control character")
            }
            if let value { set.append(PostgresSetting(name, value)) } else { reset.append(name) }
            return
        }
        guard let shared = SharedSetting(rawValue: name) else { throw Self.refusal(of: setting) }
        var configuration = Configuration.standard
        if let value, let problem = configuration.take(value.trimmed, for: setting) {
            throw SettingsRefusal(description: "\(name) = '\(value)': \(problem)")
        }
        shared.definition.request(configuration, &self)
    }

    private static func isControl(_ scalar: Unicode.Scalar) -> Bool {
        scalar.properties.generalCategory == .control && scalar != "\t"
    }

    private static func refusal(of setting: Setting) -> SettingsRefusal {
        let way =
            if setting.key == "primary_region" {
                "to change this setting, run `matriarch region move REGION`"
            } else if setting.change == .creation {
                "this setting can't be changed after the cluster has been created"
            } else {
                "this is set for each node, not for the cluster: set it in "
                    + "\(ConfigurationSources.standardPath) on the node"
            }
        return SettingsRefusal(description: "\(setting.key): \(way)")
    }
}

extension ConfigShowRow {
    /// The lines of `matriarch config show` for the agents' shared settings, in the order of the manual.
    public static func agentSettings(in document: ClusterDocument) -> [ConfigShowRow] {
        let now = Configuration.standard.withSharedSettings(of: document)
        let later = now.withWantedSettings(of: document)
        return Setting.shared.map { setting in
            let (value, next) = (setting.text(in: now), setting.text(in: later))
            return ConfigShowRow(key: setting.key, value: value, becomes: value == next ? nil : next)
        }
    }
}
