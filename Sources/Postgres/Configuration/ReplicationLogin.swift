internal import Supervision

/// How the replication role logs in from a member's address: the parts of its lines in pg_hba and pg_ident.
struct ReplicationLogin {
    private static let map = "members"

    /// `host` or `hostssl`.
    let kind: String
    /// The rest of the line after the address.
    let method: String
    let identLines: String

    init(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) {
        let stage = configuration.security?.tls ?? .off
        guard instance.replicationTLS(at: stage)?.isRequired == true else {
            kind = stage == .required ? "hostssl" : "host"
            // The role of a source may have an md5 password or none, and the source may change it.
            let isBorrowed =
                configuration.isBorrowing && configuration.security?.ownCertificates.isEmpty == true
            let (strict, plain) =
                isBorrowed ? ("cert", "md5") : ("scram-sha-256 clientcert=verify-full", "scram-sha-256")
            method = stage == .required ? strict : plain
            identLines = ""
            return
        }
        // A member's certificate is accepted for as long as a member has its name. On the way to `tls` a
        // standby may present the role's.
        let role = configuration.credentials.replicationRole
        let names = configuration.memberNames + (stage == .off ? [] : [role])
        (kind, method) = ("hostssl", "cert map=\(Self.map)")
        identLines = names.map { "\(Self.map)  \"\($0)\"  \"\(role)\"\n" }.joined()
    }
}
