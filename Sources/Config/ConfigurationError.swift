/// An invalid setting that prevents the node from starting. The error says which setting is wrong, where it
/// was set, and how to correct it.
public struct ConfigurationError: Error, Hashable, CustomStringConvertible {
    public let origin: SettingOrigin
    /// The name of the setting; nil if the input could not be parsed as a setting at all.
    public let key: String?
    public let value: String?
    /// One or two sentences that say what is wrong and how to correct it.
    public let problem: String

    init(at origin: SettingOrigin, key: String? = nil, value: String? = nil, _ problem: String) {
        self.origin = origin
        self.key = key
        self.value = value
        self.problem = problem
    }

    public var description: String {
        var text = origin == .standard ? "" : "\(origin): "
        if let key {
            text += key
            if let value { text += " = '\(value)'" }
            text += ": "
        }
        return text + problem
    }
}

/// A message for the operator about a setting that is valid, for example that it overrides an earlier line.
public struct ConfigurationNotice: Hashable, Sendable, CustomStringConvertible {
    public let origin: SettingOrigin
    public let key: String
    public let text: String

    public var description: String { "\(origin): \(key): \(text)" }
}

/// The reason why a setting's value is invalid. `ConfigurationReader` turns it into a `ConfigurationError` by
/// adding the key and the place where the value was set.
struct InvalidSettingValue: Error {
    let problem: String

    static func bad(_ problem: String) -> InvalidSettingValue { InvalidSettingValue(problem: problem) }
}
