/// The names and passwords of the Postgres roles that are the same on all members. They are part of the
/// replicated cluster state, which is sent only over authenticated connections.
public struct Credentials: Hashable, Codable, Sendable {
    public var operatorRole: String
    public var operatorPassword: String
    public var adminRole: String
    public var replicationRole: String
    public var replicationPassword: String

    public init(
        operatorRole: String, operatorPassword: String, adminRole: String, replicationRole: String,
        replicationPassword: String
    ) {
        self.operatorRole = operatorRole
        self.operatorPassword = operatorPassword
        self.adminRole = adminRole
        self.replicationRole = replicationRole
        self.replicationPassword = replicationPassword
    }
}
