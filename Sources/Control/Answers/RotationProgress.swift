/// The Postgres role whose password `matriarch password rotate` replaces. The raw value is the word that the
/// user types on the command line.
public enum RotatedRole: String, Sendable {
    case `operator` = "operator"
    case replication = "replication"

    public static func refusal(to word: String) -> String {
        "password rotate: '\(word)' must be operator or replication; for other roles use `alter role`"
    }
}

/// An agent's reply to the dry run of `secret rotate` or `password rotate`. The reply says in which file the
/// agent's node stores the cluster secret or the password, and whether that file is up to date.
public struct RotationProgress: Codable, Equatable, Sendable {
    /// The path of the file that stores the secret or password. It is nil on a node that has no cluster
    /// secret.
    public var file: String?
    /// Whether `file` contains the current secret or password, which is the value that the cluster has
    /// committed.
    public var isStored: Bool
    /// The fingerprint of the cluster secret. It is nil for a password, and on a node that has no cluster
    /// secret.
    public var fingerprint: String?
    /// The path of a secret or password file that the node's configuration names, but that the agent has not
    /// updated. It is nil if there is no such file.
    public var outdatedFile: String?
    /// The reason why the agent could not write a file, or nil if no write has failed.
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
