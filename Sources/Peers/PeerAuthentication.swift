internal import COpenSSL

/// The credentials with which this agent and its peers authenticate each other: the cluster secret, a
/// certificate, or both. If both are set, either is sufficient, so that a cluster can switch methods one node
/// at a time.
public struct PeerAuthentication: Sendable {
    public var secret: ClusterSecret?
    public var certificate: PeerCertificate?

    public init(secret: ClusterSecret? = nil, certificate: PeerCertificate? = nil) {
        self.secret = secret
        self.certificate = certificate
    }
}

/// An error that explains why this node's certificate, key or CA file cannot be used to authenticate to
/// peers, and how to correct the problem.
public struct CertificateError: Error, Equatable, Sendable, CustomStringConvertible {
    public let description: String

    init(_ description: String) { self.description = description }

    init(_ source: PeerCertificate.Source, _ name: String, failure: UInt32, reason: String) {
        let (own, key, authorities): (String, String, String)
        switch source {
        case .files(let ownPath, let keyPath, let authoritiesPath):
            (own, key) = ("tls_certificate_file = '\(ownPath)'", "tls_key_file = '\(keyPath)'")
            authorities = "tls_ca_file = '\(authoritiesPath)'"
        case .authority(let keyPath, let authoritiesPath):
            (key, authorities) = ("tls_ca_key_file = '\(keyPath)'", "tls_ca_file = '\(authoritiesPath)'")
            description =
                "\(key): cannot issue a certificate for '\(name)' (\(reason)). This key file must "
                + "hold a CA's private key, in PEM form and without a password. That CA's certificate "
                + "must be in \(authorities)"
            return
        case .secret:
            description =
                "cannot issue a certificate for '\(name)' from the cluster secret, because OpenSSL failed "
                + "(\(reason)). Possible cause: this machine's OpenSSL configuration"
            return
        }
        description =
            switch failure {
            case PEER_TLS_BAD_CERTIFICATE.rawValue:
                "\(own): the file must begin with this node's certificate in PEM form (\(reason))"
            case PEER_TLS_BAD_KEY.rawValue:
                "\(key): the file must contain a private key in PEM form, without a password (\(reason))"
            case PEER_TLS_OTHER_KEY.rawValue:
                "\(key): this private key does not belong to the certificate in \(own)"
            case PEER_TLS_BAD_AUTHORITIES.rawValue:
                "\(authorities): the file must contain the members' CA certificate in PEM form"
            case PEER_TLS_NOT_TRUSTED.rawValue:
                "\(own): other members would not accept this certificate: \(reason). The certificate "
                    + "must be signed by a CA in \(authorities), and be valid for both client and server "
                    + "authentication"
            default: "\(own): the certificate must be issued for node_name '\(name)', but has another name"
            }
    }
}
