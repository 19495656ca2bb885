internal import COpenSSL
internal import Glibc

/// The built-in certificate authority that issues TLS certificates for Postgres servers and standbys. Every
/// member derives the same authority from the cluster's key (docs/internals/security.md). All certificates
/// and keys are returned in PEM form.
public struct ClusterCertificateAuthority: Sendable {
    public struct Failure: Error, CustomStringConvertible {
        public let description: String
    }

    /// The expiry time of certificates that never expire, in seconds since 1970. It is the last second of the
    /// year 9999, which means "no well-defined expiration date" (RFC 5280, 4.1.2.5).
    private static let never: Int64 = 253_402_300_799

    /// The cluster's current key, followed by its former keys from newest to oldest.
    private let keys: [String]

    public init(key: String, former: [String] = []) { keys = [key] + former }

    /// Returns the root certificate of the current authority. The certificate is byte for byte the same on
    /// every member.
    public func certificate() throws(Failure) -> String { try roots(withFormer: false) }

    /// Returns the root certificates that members should trust.
    ///
    /// - Parameter withFormer: Whether to include the root of the most recent former key after the current
    ///   root.
    public func roots(withFormer: Bool) throws(Failure) -> String {
        var text = ""
        for party in authorities.prefix(withFormer ? 2 : 1) {
            text += try party.sign(party, as: CERTIFICATE_AUTHORITY)
        }
        return text
    }

    /// Returns an empty certificate revocation list for each trusted root. A server that is configured with
    /// any revocation list rejects every authority that has no list of its own.
    public func emptyRevocationLists(withFormer: Bool) throws(Failure) -> String {
        var text = ""
        for party in authorities.prefix(withFormer ? 2 : 1) {
            text += try Self.written("a revocation list") { out, size in
                party.withCStruct { certificate_write_empty_list($0, Self.never, out, size) }
            }
        }
        return text
    }

    /// Issues a server certificate, and returns it together with its chain and its private key.
    ///
    /// - Parameters:
    ///   - names: The host names and IP addresses for the certificate. Names that are not valid in a
    ///     certificate are left out.
    ///   - end: The expiry time of the certificate, in seconds since 1970.
    public func server(names: [String], until end: Int64) throws(Failure) -> String {
        let holder = server
        let entries = Set(names.flatMap(Self.entries)).sorted().joined(separator: ",")
        let own = try authorities[0].sign(holder, as: CERTIFICATE_SERVER, alternatives: entries, until: end)
        return try own + chain() + holder.key()
    }

    /// Returns the private key of the server certificate, which is the same on all members.
    public func serverKey() throws(Failure) -> String { try server.key() }

    private var server: CertificateIdentity {
        CertificateIdentity(seed: Self.derived(keys[0], "server"), name: "Matriarch server")
    }

    /// Issues a client certificate for `role`, and returns it together with its chain and its private key.
    /// The certificate never expires, so it is valid for as long as the authority is trusted.
    public func client(role: String) throws(Failure) -> String {
        let holder = CertificateIdentity(seed: Self.derived(keys[0], "client"), name: role)
        return try authorities[0].sign(holder, as: CERTIFICATE_CLIENT) + chain() + holder.key()
    }

    /// Returns a hash of the cluster's keys and of `facts`. The hash changes whenever one of these inputs
    /// changes, but does not reveal them.
    public func digest(of facts: [String]) -> String {
        Self.hexadecimal(Self.derived((keys + facts).joined(separator: "\n"), "digest").prefix(16))
    }

    private var authorities: [CertificateIdentity] {
        keys.map { key in
            let number = Self.hexadecimal(Self.derived(key, "authority name").prefix(8))
            return CertificateIdentity(
                seed: Self.derived(key, "authority"), name: "Matriarch authority \(number)")
        }
    }

    /// Returns a chain in which each authority is signed by its predecessor, so that a client that trusts any
    /// former root can still verify new certificates.
    private func chain() throws(Failure) -> String {
        var text = ""
        for (successor, former) in zip(authorities, authorities.dropFirst()) {
            text += try former.sign(successor, as: CERTIFICATE_AUTHORITY)
        }
        return text
    }

    /// Returns the subject alternative name entries for `name`, or none if `name` is invalid. An IPv4 address
    /// is also listed as a DNS name, because libpq before version 15 compares only DNS names.
    private static func entries(for name: String) -> [String] {
        var address = in6_addr()
        if inet_pton(AF_INET, name, &address) == 1 { return ["IP:\(name)", "DNS:\(name)"] }
        if inet_pton(AF_INET6, name, &address) == 1 { return ["IP:\(name)"] }
        let labels = (name.hasSuffix(".") ? name.dropLast() : name[...]).split(
            separator: ".", omittingEmptySubsequences: false)
        let isHost = labels.allSatisfy { label in
            !label.isEmpty
                && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
        }
        return isHost ? ["DNS:\(labels.joined(separator: "."))"] : []
    }

    private static func derived(_ key: String, _ purpose: String) -> [UInt8] {
        let secret = Array("cluster key \(key)".utf8)
        var derived = [UInt8](repeating: 0, count: Int(PEER_TLS_KEY_BYTES))
        guard psk_hkdf(secret, secret.count, "matriarch tls 1 \(purpose)", &derived, derived.count) == 1
        else {
            fatalError(
                "could not derive a key: OpenSSL does not offer HKDF with SHA-256, because its "
                    + "default provider is missing or disabled")
        }
        return derived
    }

    private static func hexadecimal(_ bytes: ArraySlice<UInt8>) -> String {
        bytes.map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
    }

    private static func written(
        _ what: String, room: Int = 4096, _ write: (UnsafeMutablePointer<CChar>, Int32) -> Int32
    ) throws(Failure) -> String {
        var out = [CChar](repeating: 0, count: room)
        guard write(&out, Int32(room)) == 1 else {
            throw Failure(description: "OpenSSL can't create \(what)")
        }
        return String(terminated: out)
    }

    /// The subject or issuer of a certificate: a name, and the seed from which its key pair is derived.
    private struct CertificateIdentity {
        let seed: [UInt8]
        let name: String

        func withCStruct(_ body: (certificate_party) -> Int32) -> Int32 {
            seed.withUnsafeBufferPointer { seed in
                name.withCString { body(certificate_party(seed: seed.baseAddress, name: $0)) }
            }
        }

        func key() throws(Failure) -> String {
            try written("the key of '\(name)'") { certificate_write_key(seed, $0, $1) }
        }

        func sign(
            _ holder: CertificateIdentity, as use: certificate_use, alternatives: String = "",
            until end: Int64 = never
        ) throws(Failure) -> String {
            let room = 4096 + 4 * alternatives.utf8.count
            return try written("a certificate for '\(holder.name)'", room: room) { out, size in
                withCStruct { issuer in
                    holder.withCStruct { certificate_write(use, $0, issuer, alternatives, end, out, size) }
                }
            }
        }
    }
}

extension String {
    /// Creates a string from the UTF-8 characters before the first NUL in a C buffer.
    init(terminated characters: [CChar]) {
        self.init(
            decoding: characters.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }
}
