public import Consensus

/// The cluster-wide security configuration: who may log in to Postgres, and which keys the members use to
/// authenticate each other (protocol: Security). It is part of the cluster document, the shared state that
/// Raft replicates.
///
/// The value contains secrets, so it is sent only over authenticated connections, and never appears in an
/// event or in status output.
public struct SecurityConfiguration: Hashable, Codable, Sendable {
    /// The version number of this security configuration, which is incremented with each change. Each member
    /// reports the revision that is in effect on its machine.
    public internal(set) var revision = 1
    public var keys: ClusterKeys
    /// The cluster secret that `matriarch secret rotate` has set. Nil before the first rotation, when the
    /// secret exists only in each node's own secret file.
    public var secret: RotatedSecret?
    /// The `revision` that the last `matriarch secret rotate` created, or 0 if there has been no rotation.
    public var rotatedAt = 0
    /// The members that are not yet known to have the keys from the last `matriarch secret rotate`, sorted by
    /// name. The previous keys stay valid until this list is empty.
    public var behind: [MemberID] = []
    /// The operator's pg_hba.conf and pg_ident.conf rules. If this is nil, every role that has a password may
    /// log in from any address.
    public var access: AccessPolicy?
    public var tls = TLSStage.off
    /// Whether the setting `tls` is on. The leader changes the property `tls` one stage at a time until it
    /// matches this value.
    public var wantsTLS = false
    /// Nothing reads this value, but release 0.6 can't decode a document without the key.
    private var isTLSByDefault = false
    /// Additional host names and IP addresses that the server certificates must be valid for, besides the
    /// members' addresses.
    public var tlsNames: [String] = []
    /// The members whose Postgres presents a certificate that the operator supplied instead of the built-in
    /// certificate, sorted by name.
    public var ownCertificates: [MemberID] = []
    /// The number of times that `matriarch password rotate operator` was run. The primary sets the password
    /// of the operator's role in Postgres once for each value of this counter.
    public var operatorPasswordRevision = 0
    /// The previous passwords of the replication role, newest first. A standby that has not replayed the
    /// password change yet still expects one of these passwords.
    public var formerReplicationPasswords: [String] = []
    /// Whether the `attach` command denies other roles access to an application's database. This is set only
    /// when a cluster is bootstrapped.
    public var isolatesApplications = false

    /// Creates the default configuration, with no access rules and with TLS off.
    public init(key: String) { keys = ClusterKeys(current: key) }

    /// Whether TLS counts as turned on. While a change of the setting `tls` is still going through its
    /// stages, this is the setting's previous value.
    public var isTLSInForce: Bool { wantsTLS ? tls == .required : tls != .off }

    /// Whether Postgres must see the real address of a client that connects through a proxy. That is the case
    /// if there are access rules and either they depend on addresses, or replication does not require a
    /// certificate. Without a certificate, only the address distinguishes a member from a client that knows
    /// the replication password.
    public var needsClientAddress: Bool { access.map { $0.dependsOnAddress || tls != .required } ?? false }
}

/// The cluster's random master key and its predecessors. From this key, every agent derives the same
/// certificate authority, and the key that the proxies use.
public struct ClusterKeys: Hashable, Codable, Sendable {
    /// The current key: 256 bits, in hexadecimal.
    public var current: String
    /// The keys that rotations have replaced, newest first. The certificate authority of each former key
    /// signs its successor, so that clients that trust an old root certificate can still verify the servers.
    public var former: [String] = []
    /// Whether the newest key in `former` is still accepted, because a member may still be using that key.
    public var isFormerValid = false

    static let formerLimit = 4

    public init(current: String) { self.current = current }
}

/// The cluster secret after `matriarch secret rotate` has replaced it. `current` and `former` are in
/// hexadecimal.
public struct RotatedSecret: Hashable, Codable, Sendable {
    public var current: String
    /// The secret from before the last rotation. It is accepted only from the members in
    /// `SecurityConfiguration.behind`, which lack the new secret. Nil once that list is empty.
    public var former: String?
    /// The identifiers of the secrets that rotations have replaced, newest first. If a node's secret file
    /// holds neither one of those secrets nor the current secret, an operator has changed the file, and the
    /// secret in the file takes precedence.
    public var retired: [String]

    static let retiredLimit = 64

    public init(current: String, former: String?, retired: [String]) {
        (self.current, self.former, self.retired) = (current, former, retired)
    }
}

/// The operator's client authentication rules, in the syntax of pg_hba.conf (`rules`) and pg_ident.conf
/// (`ident`), without include directives.
public struct AccessPolicy: Hashable, Codable, Sendable {
    public var rules: String
    public var ident: String
    /// Whether the proxies must let Postgres see each client's address. This is true if the outcome of a rule
    /// depends on that address, and also temporarily while the rules or the `tls` setting change (see
    /// `AccessRuleTransition`).
    public var dependsOnAddress: Bool

    /// The maximum combined size of `rules` and `ident`, in bytes. The size is limited because every new
    /// version of the cluster document includes both texts.
    public static let mostBytes = 32 << 10

    public init(rules: String, ident: String, dependsOnAddress: Bool) {
        (self.rules, self.ident, self.dependsOnAddress) = (rules, ident, dependsOnAddress)
    }
}

/// The stages in which a cluster turns TLS with the built-in certificates on or off. The cluster moves one
/// stage at a time, and only when all data members have reached the current stage. Members at adjacent stages
/// must therefore be able to replicate from each other.
public enum TLSStage: String, Hashable, Codable, CaseIterable, Sendable {
    case off = "off"
    /// Every Postgres server accepts TLS connections, and trusts the built-in certificate authority.
    case offered = "offered"
    /// Every Postgres server accepts TLS, and standbys also connect with TLS, present a client certificate,
    /// and verify their upstream server.
    case used = "used"
    /// Standbys connect with TLS, and every Postgres server refuses logins of the replication role that have
    /// no client certificate.
    case required = "required"

    public var isUsed: Bool { self == .used || self == .required }

    /// Returns the next stage towards turning TLS on (if `isOn` is true) or off. Returns nil if this stage is
    /// already the final one.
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
    /// Applies `change` to the document's security configuration, and increments its revision if anything
    /// changed.
    ///
    /// - Parameter freshKey: the master key to give the cluster if the document has no security configuration
    ///   yet.
    mutating func secure(freshKey: String = "", _ change: (inout SecurityConfiguration) -> Void) {
        let before = security ?? SecurityConfiguration(key: freshKey)
        var after = before
        change(&after)
        guard after != before else { return }
        after.revision += 1
        if accessPassage?.revision == before.revision { accessPassage?.revision = after.revision }
        security = after
    }
}
