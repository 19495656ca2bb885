/// What is wrong with access rules, and where. It never holds the value of an option, which may be a secret.
public struct AccessError: Error, Hashable, Codable, Sendable, CustomStringConvertible {
    /// Whether the error is in the user name maps, and not in the rules.
    public var isOfIdent = false
    /// The operator's file; nil when `line` counts in the text that the cluster keeps.
    public var file: String?
    public var line: Int?
    public var reason: String

    package init(file: String? = nil, line: Int? = nil, _ reason: String) {
        (self.file, self.line, self.reason) = (file, line, reason)
    }

    var inIdent: AccessError {
        var error = self
        error.isOfIdent = true
        return error
    }

    public var description: String {
        let name = file ?? (isOfIdent ? "the user name maps" : "the access rules")
        return name + (line.map { ", line \($0)" } ?? "") + ": " + reason
    }
}
