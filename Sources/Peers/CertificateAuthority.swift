import COpenSSL

/// A certificate authority (CA) that issues this member's certificate, when the operator does not supply one
/// (docs/operate/certificates.md).
struct CertificateAuthority {
    /// The trusted CA certificates in PEM form. One of them is the certificate of this CA.
    let certificates: [UInt8]
    /// The private key of this CA, in PEM form.
    let key: [UInt8]

    /// The interval at which a member's certificate is reissued, in seconds.
    static let period: Int64 = 7 * 86_400
    /// The validity period of an issued certificate, in seconds. It is much longer than `period`, so that the
    /// certificate does not expire if the CA's key is unreadable for some weeks.
    private static let lifetime: Int64 = 90 * 86_400
    /// The expiry time 9999-12-31T23:59:59Z, in seconds since 1970. In a certificate, this time means "no
    /// well-defined expiration date" (RFC 5280, 4.1.2.5).
    private static let never: Int64 = 253_402_300_799

    /// The error that is thrown when a certificate cannot be issued. `code` is a value of the C enum
    /// `peer_tls_trouble`.
    struct IssueError: Error { let code: UInt32 }

    /// Derives a CA from the cluster secret. Every member that has the secret derives the same key and name.
    /// Only the signature and serial number of the CA's certificate differ between members, and verifiers do
    /// not check those on a trusted root.
    static func derived(from secret: ClusterSecret) throws(IssueError) -> CertificateAuthority {
        var order = certificate_order()
        (order.is_authority, order.end) = (1, never)
        let name = "Matriarch authority \(secret.fingerprint)"
        let made = try CertificateAuthority(certificates: [], key: []).sign(
            order, name, seed: secret.authoritySeed)
        return CertificateAuthority(certificates: made.certificate, key: made.key)
    }

    /// Issues a certificate and a private key for a member. The key is derived from the CA's key, the
    /// member's name and the ID of its state directory (`instance`). The key thus stays the same across
    /// renewals and restarts without being stored, and changes if the member rejoins with a new state
    /// directory.
    ///
    /// - Parameter now: The current time, in seconds since 1970. It determines only the expiry. The
    ///   certificate is valid from 1970, so that peers accept it even if this machine's clock is ahead.
    func issue(to holder: PeerCertificate.CertificateSubject, at now: Int64) throws(IssueError)
        -> CertificateAndKey
    {
        if key.isEmpty { throw IssueError(code: PEER_TLS_BAD_KEY.rawValue) }
        var order = certificate_order()
        order.end = now + Self.lifetime
        let seed = key.derived(for: "matriarch member key 1 \(holder.name) \(holder.instance)")
        return try sign(order, holder.name, seed: seed)
    }

    private func sign(_ order: certificate_order, _ name: String, seed: [UInt8]) throws(IssueError)
        -> CertificateAndKey
    {
        var out = [UInt8](repeating: 0, count: 16 * 1024)
        let failure = certificates.withText { certificates in
            key.withText { key in
                var order = order
                (order.authorities, order.authority_key) = (certificates, key)
                return certificate_issue(order, name, seed, &out, Int32(out.count))
            }
        }
        guard failure == 0, let border = out.firstRange(of: "-----BEGIN PRIVATE".utf8)?.lowerBound else {
            throw IssueError(code: UInt32(bitPattern: failure))
        }
        return CertificateAndKey(
            certificate: Array(out[..<border]), key: Array(out[border...].prefix { $0 != 0 }))
    }
}

/// A certificate and its private key, both in PEM form. The certificate may be followed by intermediate CA
/// certificates.
struct CertificateAndKey: Equatable {
    var certificate: [UInt8]
    var key: [UInt8]
}
