public import Consensus

/// Who may log in, and with which keys the members prove themselves (protocol: Security).
///
/// It holds secrets, so it travels over authenticated links only and never appears in an event or a status.
public struct Security: Hashable, Codable, Sendable {
    /// Grows with each change. A member reports the revision that is in force on its machine.
    public internal(set) var revision = 1
    public var keys: ClusterKeys
    /// Nil until the first `secret rotate`; until then each node's own file has the only secret.
    public var secret: RotatedSecret?
    /// The revision of the last `secret rotate`; 0 before the first.
    public var rotatedAt = 0
    /// The members that are not known to have the keys of the last `secret rotate`, sorted. The former keys
    /// stay valid until this list is empty.
    public var behind: [MemberID] = []
    /// Nil: every role with a password may log in from anywhere.
    public var access: AccessPolicy?
    public var tls = TLSStage.off
    /// The value of the setting `tls`, towards which the stage moves.
    public var wantsTLS = false
    /// Only earlier releases read it.
    public var isTLSByDefault = false
    /// Names and addresses for the certificates, besides the members' addresses.
    public var tlsNames: [String] = []
    /// The members whose Postgres presents an operator's certificate, sorted.
    public var ownCertificates: [MemberID] = []
    /// Counts `password rotate operator`. The primary sets that password once for each value.
    public var operatorPasswordRevision = 0
    /// Earlier passwords of the replication role that a standby may still expect, the newest first.
    public var formerReplicationPasswords: [String] = []
    /// `attach` closes an application's database to other roles. Set only when a cluster is bootstrapped.
    public var isolatesApplications = false

    /// The values with which a cluster behaves as one of release 0.2.
    public init(key: String) { keys = ClusterKeys(current: key) }

    /// The value that the setting `tls` has until its change is complete.
    public var isTLSInForce: Bool { wantsTLS ? tls == .required : tls != .off }

    /// Whether Postgres must learn where a client of a proxy comes from. Where replication needs no
    /// certificate, only its address tells a member from a client that has the replication password.
    public var needsClientAddress: Bool { access.map { $0.dependsOnAddress || tls != .required } ?? false }
}

/// The random key from which the agents derive their certificate authority and the key of their proxies.
public struct ClusterKeys: Hashable, Codable, Sendable {
    /// 256 bits, in hexadecimal.
    public var current: String
    /// The newest first. Each earlier authority signs its successor, so that clients can still verify.
    public var former: [String] = []
    /// A member may still use the newest of the former keys.
    public var isFormerValid = false

    static let formerLimit = 4

    public init(current: String) { self.current = current }
}

/// The cluster secret after a rotation. Both secrets are hexadecimal.
public struct RotatedSecret: Hashable, Codable, Sendable {
    public var current: String
    /// Accepted from the members in `Security.behind` only; nil once that list is empty.
    public var former: String?
    /// The key identities of the secrets that rotations have replaced, the newest first. A file with another
    /// secret than these and the current one was changed by an operator, and wins.
    public var retired: [String]

    static let retiredLimit = 64

    public init(current: String, former: String?, retired: [String]) {
        (self.current, self.former, self.retired) = (current, former, retired)
    }
}

/// The operator's rules, in the syntax of pg_hba.conf and pg_ident.conf, without includes.
public struct AccessPolicy: Hashable, Codable, Sendable {
    public var rules: String
    public var ident: String
    /// The outcome of a rule depends on the client's address, or an `AccessPassage` needs aliases.
    public var dependsOnAddress: Bool

    /// For both texts together. Every new document carries them.
    public static let mostBytes = 32 << 10

    public init(rules: String, ident: String, dependsOnAddress: Bool) {
        (self.rules, self.ident, self.dependsOnAddress) = (rules, ident, dependsOnAddress)
    }
}

/// How far the cluster uses the agents' certificates. It moves by one stage at a time, and only when all data
/// members are at the present one, so members of neighbouring stages must be able to replicate.
public enum TLSStage: String, Hashable, Codable, CaseIterable, Sendable {
    case off = "off"
    /// Each Postgres accepts TLS, and trusts the agents' authority.
    case offered = "offered"
    /// Standbys also connect by TLS, present a certificate and verify their source.
    case used = "used"
    /// Each Postgres also refuses the replication role without a certificate.
    case required = "required"

    public var isUsed: Bool { self == .used || self == .required }

    /// The next stage on the way to the wanted value; nil at its end.
    func next(towards isOn: Bool) -> TLSStage? {
        switch self {
        case .off: isOn ? .offered : nil
        case .offered: isOn ? .used : .off
        case .used: isOn ? .required : .offered
        case .required: isOn ? nil : .used
        }
    }
}

extension ClusterDocument {
    /// Changes the security part, and raises its revision if that changed anything.
    ///
    /// - Parameter freshKey: the cluster's key, if it has none yet.
    mutating func secure(freshKey: String = "", _ change: (inout Security) -> Void) {
        let before = security ?? Security(key: freshKey)
        var after = before
        change(&after)
        guard after != before else { return }
        after.revision += 1
        if accessPassage?.revision == before.revision { accessPassage?.revision = after.revision }
        security = after
    }
}
