/// Names and passwords that are the same on all members; they travel in the document, over authenticated
/// links only.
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
