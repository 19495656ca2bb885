import COpenSSL

/// Signs this member's certificate, where no person brings one (docs/operate/certificates.md).
struct Authority {
    /// Its own among them; in PEM form, as the key.
    let certificates: [UInt8]
    let key: [UInt8]

    /// A new certificate is issued so often, in seconds.
    static let period: Int64 = 7 * 86_400
    /// So long an authority's key may be unreadable before anything ends.
    private static let lifetime: Int64 = 90 * 86_400
    /// "No well-defined expiration date" (RFC 5280, 4.1.2.5).
    private static let never: Int64 = 253_402_300_799

    /// One of `peer_tls_trouble`.
    struct Trouble: Error { let code: UInt32 }

    /// The same for all who hold the secret: only signature and serial number differ, which nobody asks of
    /// an authority that is trusted.
    static func derived(from secret: ClusterSecret) throws(Trouble) -> Authority {
        var order = certificate_order()
        (order.is_authority, order.end) = (1, never)
        let name = "Matriarch authority \(secret.fingerprint)"
        let made = try Authority(certificates: [], key: []).sign(order, name, seed: secret.authoritySeed)
        return Authority(certificates: made.certificate, key: made.key)
    }

    /// The key follows from the instance: it outlasts renewals and restarts without a file, and who joins
    /// anew has another.
    ///
    /// - Parameter now: seconds since 1970. It holds from 1970, so that a clock that is ahead does no harm.
    func issue(to holder: PeerCertificate.Holder, at now: Int64) throws(Trouble) -> KeyPair {
        if key.isEmpty { throw Trouble(code: PEER_TLS_BAD_KEY.rawValue) }
        var order = certificate_order()
        order.end = now + Self.lifetime
        let seed = key.derived(for: "matriarch member key 1 \(holder.name) \(holder.instance)")
        return try sign(order, holder.name, seed: seed)
    }

    private func sign(_ order: certificate_order, _ name: String, seed: [UInt8]) throws(Trouble) -> KeyPair {
        var out = [UInt8](repeating: 0, count: 16 * 1024)
        let failure = certificates.withText { certificates in
            key.withText { key in
                var order = order
                (order.authorities, order.authority_key) = (certificates, key)
                return certificate_issue(order, name, seed, &out, Int32(out.count))
            }
        }
        guard failure == 0, let border = out.firstRange(of: "-----BEGIN PRIVATE".utf8)?.lowerBound else {
            throw Trouble(code: UInt32(bitPattern: failure))
        }
        return KeyPair(certificate: Array(out[..<border]), key: Array(out[border...].prefix { $0 != 0 }))
    }
}

/// A certificate, perhaps with those that lead to its authority, and its private key; in PEM form.
struct KeyPair: Equatable {
    var certificate: [UInt8]
    var key: [UInt8]
}
