public import Supervision

/// The contents of the operator's pg_hba.conf and pg_ident.conf, as `matriarch access set` sends them to the
/// agent.
public struct AccessProposal: Codable, Sendable {
    private let rules: AccessFile
    /// The new user name maps (pg_ident.conf). If it is nil, the cluster keeps its current maps.
    private let ident: AccessFile?

    /// Reads a pg_hba.conf and, optionally, a pg_ident.conf, with the permissions of the calling process.
    public init(rulesPath: String, identPath: String?) throws(AccessError) {
        rules = try AccessFile(path: rulesPath)
        if let identPath { ident = try AccessFile(path: identPath) } else { ident = nil }
    }

    /// Returns the access policy that results from this proposal, after running all checks that need no
    /// Postgres server.
    ///
    /// - Parameter present: The cluster's current policy. Its user name maps are kept if the proposal has
    ///   none.
    public func policy(after present: AccessPolicy?) throws(AccessError) -> AccessPolicy {
        do { return try .checked(rules: rules.text, ident: ident?.text ?? present?.ident ?? "") } catch {
            throw locate(error)
        }
    }

    /// Returns `error` with the operator's original file name and line number in place of the line number in
    /// the policy's text.
    public func locate(_ error: AccessError) -> AccessError {
        (error.isOfIdent ? ident : rules)?.locate(error) ?? error
    }
}

/// The output of `matriarch access show`. Users' scripts rely on the JSON keys, so the keys must not change.
public struct AccessListing: Codable, Sendable {
    public var rules: String
    public var ident: String
    /// Whether the operator has set no rules, so that the listing shows the default rules.
    public var isDefault: Bool
    /// Whether secrets and comments were removed from the listing.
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
        (rules, ident) = (try AccessPolicy.redactedText(rules), try AccessPolicy.redactedText(ident))
    }
}
