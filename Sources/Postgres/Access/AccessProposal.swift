public import Supervision

/// The operator's files, on their way from `matriarch access set` to the agent.
public struct AccessProposal: Codable, Sendable {
    private let rules: AccessFile
    /// Nil keeps the cluster's maps.
    private let ident: AccessFile?

    /// Reads a pg_hba.conf and a pg_ident.conf with the caller's rights.
    public init(rulesPath: String, identPath: String?) throws(AccessError) {
        rules = try AccessFile(path: rulesPath)
        if let identPath { ident = try AccessFile(path: identPath) } else { ident = nil }
    }

    /// Checks what needs no Postgres.
    ///
    /// - Parameter present: the cluster's policy.
    public func policy(after present: AccessPolicy?) throws(AccessError) -> AccessPolicy {
        do { return try .checked(rules: rules.text, ident: ident?.text ?? present?.ident ?? "") } catch {
            throw locate(error)
        }
    }

    /// An error in the policy, with the operator's file and line.
    public func locate(_ error: AccessError) -> AccessError {
        (error.isOfIdent ? ident : rules)?.locate(error) ?? error
    }
}

/// What `matriarch access show` prints. Scripts rely on the keys.
public struct AccessListing: Codable, Sendable {
    public var rules: String
    public var ident: String
    /// No rules are set.
    public var isDefault: Bool
    /// Secrets and comments are left out.
    public var isRedacted: Bool

    private enum CodingKeys: String, CodingKey {
        case rules
        case ident
        case isDefault = "default"
        case isRedacted = "redacted"
    }

    public init(_ policy: AccessPolicy?, peerRole: String? = nil, showsSecrets: Bool) throws(AccessError) {
        (rules, ident) = (policy?.rules ?? AccessPolicy.defaultRules(peerRole: peerRole), policy?.ident ?? "")
        (isDefault, isRedacted) = (policy == nil, policy != nil && !showsSecrets)
        guard isRedacted else { return }
        (rules, ident) = (try AccessPolicy.forEverybody(rules), try AccessPolicy.forEverybody(ident))
    }
}
