/// What everybody may know of the cluster's `Security`: the key `security` of the status.
public struct SecurityStatus: Hashable, Codable, Sendable {
    public var revision: Int
    public var tls: TLSStage
    /// `tls` has not reached the stage that the setting asks for.
    public var isTLSChanging: Bool
    public var hasAccessRules: Bool
    /// The members on which the newest revision is not known to be in force.
    public var pending: [String]
    /// The members from which the secret before the last rotation is still accepted.
    public var withFormerSecret: [String]
    /// A standby has not replayed the newest password of the replication role.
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
