internal import COpenSSL
internal import Platform

/// The certificate and private key with which this member authenticates to its peers, together with the
/// certificate authorities (CAs) that it trusts to sign the peers' certificates.
public struct PeerCertificate: Sendable {
    /// The configured source of the member's certificate. All strings are file paths.
    public enum Source: Equatable, Sendable {
        /// The operator supplies the certificate and its key as files, and renews them.
        case files(certificate: String, key: String, authorities: String)
        /// This node issues its own certificate, and signs it with the private key of one of the trusted CAs.
        case authority(key: String, authorities: String)
        /// This node issues its own certificate, and signs it with a CA that is derived from the cluster
        /// secret.
        case secret(ClusterSecret)

        /// The advice to show to the operator when a certificate from this source is about to expire.
        public var remedy: String {
            switch self {
            case .files(let certificate, _, _): "put a new certificate into \(certificate)"
            case .authority(let key, let authorities):
                "renewal needs the CA's key and certificate. Check that \(key) is readable, and that "
                    + "the CA certificate in \(authorities) is not about to expire"
            case .secret: "restart matriarchd"
            }
        }
    }

    /// The member that a certificate belongs to, identified by its node name and the ID of its state
    /// directory (`instance`).
    public struct CertificateSubject: Sendable {
        let name: String
        let instance: String

        public init(name: String, instance: String) { (self.name, self.instance) = (name, instance) }
    }

    public let source: Source
    let holder: CertificateSubject
    let pair: CertificateAndKey
    /// The trusted CA certificates and their certificate revocation lists, in PEM form.
    public let authorities: [UInt8]
    /// The time at which the certificate was read or issued, in seconds since 1970.
    private let obtained: Int64
    /// The earliest expiry time of the certificate and the CA certificates in its chain, in seconds since
    /// 1970. Peers still accept the certificate for seven days after this time.
    public private(set) var end: Int64 = 0
    /// The fingerprint of the certificate's public key. The cluster revokes a certificate by recording this
    /// fingerprint.
    public private(set) var keyFingerprint: String?
    /// Whether the certificate's common name is the node name. Postgres identifies a client only by the
    /// common name, while peers also accept a subject alternative name.
    public private(set) var isNamedByCommonName = false

    /// The certificate followed by its private key, in PEM form.
    public var textWithKey: [UInt8] { pair.certificate + [UInt8(ascii: "\n")] + pair.key }

    /// Reads or issues the certificate, and verifies it in the same way as a peer would.
    ///
    /// - Parameter now: The current time, in seconds since 1970.
    /// - Throws: A `CertificateError`, which names the setting at fault and says how to correct it.
    public init(_ source: Source, for holder: CertificateSubject, at now: Int64) throws {
        (self.source, self.holder, obtained) = (source, holder, now)
        do {
            (pair, authorities) = try Self.obtain(source, for: holder, at: now)
        } catch let failure as CertificateAuthority.IssueError {
            throw CertificateError(source, holder.name, failure: failure.code, reason: "signing failed")
        }
        let context = try TLSContext(proof: PeerAuthentication(certificate: self))
        end = context.end ?? 0
        keyFingerprint = context.keyFingerprint
        isNamedByCommonName = context.hasCommonName(holder.name)
    }

    /// Returns the certificate that should replace this one, or nil if no file has changed and no renewal is
    /// due. This method reads files, so it can block.
    public func successor(at now: Int64) throws -> PeerCertificate? {
        let next = try PeerCertificate(source, for: holder, at: now)
        if next.hasOtherAuthorities(than: self) || next.pair.key != pair.key { return next }
        if case .files = source { return next.pair == pair ? nil : next }
        return now / CertificateAuthority.period > obtained / CertificateAuthority.period ? next : nil
    }

    /// Returns whether this certificate and `other` come with different trusted CAs, so that they may accept
    /// different peers.
    func hasOtherAuthorities(than other: PeerCertificate) -> Bool {
        if case .secret = source { source != other.source } else { authorities != other.authorities }
    }

    private static func obtain(_ source: Source, for holder: CertificateSubject, at now: Int64) throws
        -> (CertificateAndKey, authorities: [UInt8])
    {
        let authority: CertificateAuthority
        switch source {
        case .files(let certificate, let key, let authorities):
            let pair = CertificateAndKey(
                certificate: try read("tls_certificate_file", certificate), key: try read("tls_key_file", key)
            )
            return (pair, try read("tls_ca_file", authorities))
        case .authority(let key, let authorities):
            authority = CertificateAuthority(
                certificates: try read("tls_ca_file", authorities), key: try read("tls_ca_key_file", key))
        case .secret(let secret): authority = try .derived(from: secret)
        }
        return (try authority.issue(to: holder, at: now), authority.certificates)
    }

    private static func read(_ setting: String, _ path: String) throws -> [UInt8] {
        do { return try Files.readAll(path, limit: 1 << 20) } catch {
            throw CertificateError(
                "\(setting) = '\(path)': \(error): the file must be readable by the user that runs "
                    + "this program")
        }
    }
}
