internal import Supervision

/// Determines how the replication role authenticates when it connects from a member's address. The properties
/// are the variable parts of that role's lines in pg_hba.conf and pg_ident.conf.
struct ReplicationLogin {
    private static let map = "members"

    /// The connection type in pg_hba.conf: `host` or `hostssl`.
    let kind: String
    /// The authentication method and its options, which follow the address in the pg_hba.conf line.
    let method: String
    let identLines: String

    init(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) {
        let stage = configuration.security?.tls ?? .off
        guard instance.replicationTLS(at: stage)?.isRequired == true else {
            kind = stage == .required ? "hostssl" : "host"
            // A standby cluster uses a replication role of its external source server. That role may have an
            // md5 password or no password, and the source may change the password at any time.
            let usesSourceRole =
                configuration.isBorrowing && configuration.security?.ownCertificates.isEmpty == true
            let (strict, plain) =
                usesSourceRole ? ("cert", "md5") : ("scram-sha-256 clientcert=verify-full", "scram-sha-256")
            method = stage == .required ? strict : plain
            identLines = ""
            return
        }
        // A member's certificate is accepted only while the cluster has a member of that name. While the
        // setting `tls` is being turned on, a standby may instead present a certificate in the name of the
        // replication role.
        let role = configuration.credentials.replicationRole
        let names = configuration.memberNames + (stage == .off ? [] : [role])
        (kind, method) = ("hostssl", "cert map=\(Self.map)")
        identLines = names.map { "\(Self.map)  \"\($0)\"  \"\(role)\"\n" }.joined()
    }
}
