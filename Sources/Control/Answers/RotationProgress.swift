/// The role whose password `password rotate` replaces, as the operator names it.
public enum RotatedRole: String, Sendable {
    case `operator` = "operator"
    case replication = "replication"

    public static func refusal(to word: String) -> String {
        "password rotate: '\(word)' must be operator or replication; for other roles use `alter role`"
    }
}

/// An agent's answer to the dry run of a rotation: where its node keeps the secret or the password.
public struct RotationProgress: Codable, Equatable, Sendable {
    /// Nil on a node without a secret.
    public var file: String?
    /// The file has the value of the committed document.
    public var isStored: Bool
    /// Of the secret.
    public var fingerprint: String?
    /// A file of the configuration that the agent has left as it was.
    public var outdatedFile: String?
    /// Why a file was not written.
    public var failure: String?

    private enum CodingKeys: String, CodingKey {
        case file
        case isStored = "stored"
        case fingerprint
        case outdatedFile = "outdated_file"
        case failure = "trouble"
    }

    public init(
        file: String? = nil, isStored: Bool, fingerprint: String? = nil, outdatedFile: String? = nil,
        failure: String? = nil
    ) {
        (self.file, self.isStored, self.fingerprint) = (file, isStored, fingerprint)
        (self.outdatedFile, self.failure) = (outdatedFile, failure)
    }
}
