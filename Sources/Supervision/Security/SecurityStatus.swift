/// The summary of the cluster's security configuration that appears under the key `security` in the cluster's
/// status. Unlike `Security`, it contains no secrets, so everybody may read it.
public struct SecurityStatus: Hashable, Codable, Sendable {
    public var revision: Int
    public var tls: TLSStage
    /// Whether TLS is still being turned on or off, that is, `tls` has not yet reached the stage that the
    /// cluster's `tls` setting asks for.
    public var isTLSChanging: Bool
    public var hasAccessRules: Bool
    /// The names of the members that are not known to have applied the newest revision of the security
    /// configuration.
    public var pending: [String]
    /// The names of the members that may still authenticate with the cluster secret from before the last
    /// rotation.
    public var withFormerSecret: [String]
    /// Whether a change of the replication role's password is still in progress, because some standby is not
    /// known to have replayed the change.
    public var isPasswordSpreading: Bool

    private enum CodingKeys: String, CodingKey {
        case revision
        case tls
        case isTLSChanging = "tls_changing"
        case hasAccessRules = "access_rules"
        case pending
        case withFormerSecret = "former_secret"
        case isPasswordSpreading = "password_spreading"
    }
}
