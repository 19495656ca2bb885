import COpenSSL

/// OpenSSL's standing settings for one proof: TLS 1.3 only, always a fresh key exchange.
final class TLSContext {
    let pointer: OpaquePointer
    /// When the first certificate of our chain ends, in seconds since 1970; nil without one.
    private(set) var end: Int64?
    /// The secrets that a listener accepts. A dialler offers the first.
    let secrets: [ClusterSecret]

    /// - Parameters:
    ///   - former: a second secret that a listener accepts.
    ///   - retired: the key identities of secrets that a rotation has replaced.
    /// - Throws: `CertificateError` when peers would not accept the certificate, else `TLSError`.
    init(proof: Proof, former: ClusterSecret? = nil, retired: [String] = []) throws {
        var reason = [CChar](repeating: 0, count: 160)
        guard let made = peer_tls_context_new(&reason, reason.count) else {
            throw TLSError(reason: text(of: reason))
        }
        pointer = made
        secrets = [proof.secret, former].compactMap { $0 }
        for identity in retired { peer_tls_retire_key(made, Array(identity.utf8), identity.utf8.count) }
        for secret in secrets {
            let identity = Array(secret.keyIdentity.utf8)
            secret.withTLSKey { peer_tls_use_key(made, identity, identity.count, $0.baseAddress) }
        }
        guard let certificate = proof.certificate else { return }
        var end: Int64 = 0
        let name = certificate.holder.name
        let failure = certificate.pair.certificate.withText { own in
            certificate.pair.key.withText { key in
                certificate.authorities.withText { authorities in
                    peer_tls_use_certificate(made, own, key, authorities, name, &end, &reason, reason.count)
                }
            }
        }
        self.end = end
        if failure != Int32(PEER_TLS_SOUND.rawValue) {
            throw CertificateError(
                certificate.source, name, failure: UInt32(bitPattern: failure), reason: text(of: reason))
        }
    }

    deinit { peer_tls_context_free(pointer) }

    /// Of our certificate; nil without one.
    var keyFingerprint: String? { fingerprint { peer_tls_own_fingerprint(pointer, $0) } }

    func hasCommonName(_ name: String) -> Bool { peer_tls_has_common_name(pointer, name) == 1 }
}

/// OpenSSL cannot be set up; nothing that an operator's settings could cause.
struct TLSError: Error, Equatable, CustomStringConvertible {
    let reason: String

    var description: String { "OpenSSL: \(reason)" }
}

private func text(of characters: [CChar]) -> String {
    String(decoding: characters.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}
