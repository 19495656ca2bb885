internal import COpenSSL
internal import Glibc

/// The agents' certificate authority for Postgres. Every member derives it from the cluster's key
/// (docs/internals/security.md). All texts are in PEM form.
public struct ClusterAuthority: Sendable {
    public struct Failure: Error, CustomStringConvertible {
        public let description: String
    }

    /// "No well-defined expiration date" (RFC 5280, 4.1.2.5).
    private static let never: Int64 = 253_402_300_799

    /// The current key, then the former ones, the newest first.
    private let keys: [String]

    public init(key: String, former: [String] = []) { keys = [key] + former }

    /// The root certificate. It has the same bytes on every member.
    public func certificate() throws(Failure) -> String { try roots(withFormer: false) }

    /// - Parameter withFormer: the newest of the former authorities is trusted too.
    public func roots(withFormer: Bool) throws(Failure) -> String {
        var text = ""
        for party in authorities.prefix(withFormer ? 2 : 1) {
            text += try party.sign(party, as: CERTIFICATE_AUTHORITY)
        }
        return text
    }

    /// A server with a revocation list refuses every authority that has none.
    public func emptyRevocationLists(withFormer: Bool) throws(Failure) -> String {
        var text = ""
        for party in authorities.prefix(withFormer ? 2 : 1) {
            text += try Self.written("a revocation list") { out, size in
                party.lend { certificate_write_empty_list($0, Self.never, out, size) }
            }
        }
        return text
    }

    /// A server's certificate, its chain and its key.
    ///
    /// - Parameters:
    ///   - names: host names and addresses. What a certificate can't hold is left out.
    ///   - end: in seconds since 1970.
    public func server(names: [String], until end: Int64) throws(Failure) -> String {
        let holder = server
        let entries = Set(names.flatMap(Self.entries)).sorted().joined(separator: ",")
        let own = try authorities[0].sign(holder, as: CERTIFICATE_SERVER, alternatives: entries, until: end)
        return try own + chain() + holder.key()
    }

    /// The key that all members' servers have.
    public func serverKey() throws(Failure) -> String { try server.key() }

    private var server: Party { Party(seed: Self.derived(keys[0], "server"), name: "Matriarch server") }

    /// The certificate of a role, its chain and its key. It is valid for as long as the authority is trusted.
    public func client(role: String) throws(Failure) -> String {
        let holder = Party(seed: Self.derived(keys[0], "client"), name: role)
        return try authorities[0].sign(holder, as: CERTIFICATE_CLIENT) + chain() + holder.key()
    }

    /// Stands for the keys and these facts, and gives none of them away.
    public func digest(of facts: [String]) -> String {
        Self.hexadecimal(Self.derived((keys + facts).joined(separator: "\n"), "digest").prefix(16))
    }

    private var authorities: [Party] {
        keys.map { key in
            let number = Self.hexadecimal(Self.derived(key, "authority name").prefix(8))
            return Party(seed: Self.derived(key, "authority"), name: "Matriarch authority \(number)")
        }
    }

    /// Each authority signed by the one before, so that the chain leads to every former root.
    private func chain() throws(Failure) -> String {
        var text = ""
        for (successor, former) in zip(authorities, authorities.dropFirst()) {
            text += try former.sign(successor, as: CERTIFICATE_AUTHORITY)
        }
        return text
    }

    /// An IPv4 address is also given as a name, because libpq before 15 compares only names.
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

    /// The holder of a certificate.
    private struct Party {
        let seed: [UInt8]
        let name: String

        func lend(_ body: (certificate_party) -> Int32) -> Int32 {
            seed.withUnsafeBufferPointer { seed in
                name.withCString { body(certificate_party(seed: seed.baseAddress, name: $0)) }
            }
        }

        func key() throws(Failure) -> String {
            try written("the key of '\(name)'") { certificate_write_key(seed, $0, $1) }
        }

        func sign(
            _ holder: Party, as use: certificate_use, alternatives: String = "", until end: Int64 = never
        ) throws(Failure) -> String {
            let room = 4096 + 4 * alternatives.utf8.count
            return try written("a certificate for '\(holder.name)'", room: room) { out, size in
                lend { issuer in
                    holder.lend { certificate_write(use, $0, issuer, alternatives, end, out, size) }
                }
            }
        }
    }
}

extension String {
    /// The text before the first zero.
    init(terminated characters: [CChar]) {
        self.init(
            decoding: characters.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }
}
