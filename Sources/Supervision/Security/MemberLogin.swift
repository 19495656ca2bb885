import Consensus

/// The credentials and TLS keys with which a member logs in to the Postgres servers of the other members, as
/// the replication role.
public struct MemberLogin: Hashable, Sendable {
    let role: String
    let password: String
    let formerPasswords: [String]
    /// The keys from which the member's TLS client certificate is derived. Nil while the members do not use
    /// the built-in certificates for replication.
    let keys: ClusterKeys?
    let ownCertificates: [MemberID]

    func tls(for source: MemberID) -> Upstream.TLS? {
        keys.map { Upstream.TLS(keys: $0, isOwnCertificate: ownCertificates.contains(source)) }
    }
}

extension ClusterDocument {
    public var memberLogin: MemberLogin {
        let credentials = workingCredentials
        return MemberLogin(
            role: credentials.replicationRole, password: credentials.replicationPassword,
            formerPasswords: security?.formerReplicationPasswords ?? [],
            keys: security?.tls.isUsed == true ? security?.keys : nil,
            ownCertificates: security?.ownCertificates ?? [])
    }
}

extension Upstream {
    /// Returns a copy of this upstream that connects with the credentials and TLS keys of `login`. The
    /// external primary of a standby cluster is not a member and has its own credentials, so that upstream is
    /// returned unchanged.
    public func with(_ login: MemberLogin) -> Upstream {
        guard foreignParameters == nil else { return self }
        var next = self
        (next.role, next.password, next.formerPasswords) = (login.role, login.password, login.formerPasswords)
        next.tls = login.tls(for: member)
        return next
    }
}
