import Consensus

/// What a member logs in with at the Postgres of the others.
public struct MemberLogin: Hashable, Sendable {
    let role: String
    let password: String
    let formerPasswords: [String]
    /// Nil while the members do not replicate with the agents' certificates.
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
    /// The source of a standby cluster is no member, and keeps its own login.
    public func with(_ login: MemberLogin) -> Upstream {
        guard foreignParameters == nil else { return self }
        var next = self
        (next.role, next.password, next.formerPasswords) = (login.role, login.password, login.formerPasswords)
        next.tls = login.tls(for: member)
        return next
    }
}
