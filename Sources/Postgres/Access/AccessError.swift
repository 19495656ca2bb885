/// An error in the access rules (pg_hba.conf) or user name maps (pg_ident.conf), with its location. The error
/// never contains the value of an authentication option, because that value may be a secret.
public struct AccessError: Error, Hashable, Codable, Sendable, CustomStringConvertible {
    /// Whether the error is in the user name maps (pg_ident.conf) rather than in the rules (pg_hba.conf).
    public var isOfIdent = false
    /// The path of the operator's file that has the error. It is nil when `line` refers to the flattened text
    /// that the cluster stores.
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
