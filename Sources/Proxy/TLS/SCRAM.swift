internal import CProxyTLS
internal import Glibc
internal import Platform

/// Byte operations that the proxy's SCRAM code needs.
extension [UInt8] {
    mutating func wipe() {
        withUnsafeMutableBytes { bytes in bytes.baseAddress.map { explicit_bzero($0, bytes.count) } ?? () }
    }

    var base64: [UInt8] {
        var text = [UInt8](repeating: 0, count: (count + 2) / 3 * 4 + 1)
        let length = tls_encode_base64(self, count, &text)
        return Array(text[..<length])
    }
}

/// A SCRAM key or proof. Its bytes are overwritten with zeros when the object is deallocated.
///
/// `@unchecked Sendable`: the bytes never change between initialization and deallocation.
final class ScramSecret: Hashable, @unchecked Sendable {
    private(set) var bytes = [UInt8](repeating: 0, count: HMACSHA256.length)

    init?(base64 text: ArraySlice<UInt8>) {
        guard tls_load(),
            text.withUnsafeBufferPointer({ tls_decode_digest($0.baseAddress, $0.count, &bytes) })
        else { return nil }
    }

    deinit { bytes.wipe() }

    var base64: [UInt8] { bytes.base64 }

    static func == (left: ScramSecret, right: ScramSecret) -> Bool {
        HMACSHA256.matches(left.bytes, right.bytes)
    }

    func hash(into hasher: inout Hasher) { hasher.combine(bytes.count) }
}

/// The two keys that Postgres stores for a SCRAM password. They can check a client's proof, but are not
/// enough to log in.
public struct SCRAMVerifier: Hashable, Sendable {
    let storedKey: ScramSecret
    let serverKey: ScramSecret

    /// Parses a verifier from a string. Only the agent should use this initializer. The proxy also sees the
    /// clients' proofs, so it never puts a key into a string, which can't be wiped from memory.
    ///
    /// - Parameter text: the last part of `pg_authid.rolpassword`, `StoredKey:ServerKey`.
    public init?(_ text: String) { self.init(bytes: [UInt8](text)[...]) }

    var text: String { String(decoding: storedKey.base64 + ":".utf8 + serverKey.base64, as: UTF8.self) }

    init?(bytes: ArraySlice<UInt8>) {
        let parts = bytes.split(separator: UInt8(ascii: ":"))
        guard parts.count == 2, let stored = ScramSecret(base64: parts[0]),
            let server = ScramSecret(base64: parts[1])
        else { return nil }
        (storedKey, serverKey) = (stored, server)
    }

    /// Computes the client's proof for the AuthMessage `exchange`, from the client's `proof` for another
    /// AuthMessage, `signed`.
    ///
    /// - Returns: the new proof in base64; nil if the client's proof does not match this verifier.
    func proof(of exchange: [UInt8], from proof: ScramSecret, of signed: [UInt8]) -> [UInt8]? {
        var again = [UInt8](repeating: 0, count: HMACSHA256.length)
        defer { again.wipe() }
        let isRight = tls_prove_again(
            storedKey.bytes, signed, signed.count, proof.bytes, exchange, exchange.count, &again)
        return isRight ? again.base64 : nil
    }

    /// Returns the ServerSignature that a server with this verifier sends for the AuthMessage `exchange`.
    func signature(of exchange: [UInt8]) -> [UInt8] { HMACSHA256.of(exchange, key: serverKey.bytes) ?? [] }
}

/// The subtypes of the server's Authentication message that occur in a SCRAM login: AuthenticationOk,
/// AuthenticationSASL, AuthenticationSASLContinue and AuthenticationSASLFinal.
enum AuthenticationRequest: UInt32 {
    case accepted = 0
    case mechanisms = 10
    case challenge = 11
    case signature = 12

    init?(_ frame: ProtocolMessage) { self.init(rawValue: UInt32(bigEndianBytes: frame.body.prefix(4))) }
}

/// The fixed parts of SCRAM's messages (RFC 5802).
enum SCRAM {
    static let comma = UInt8(ascii: ",")
    static let mechanism = [UInt8]("SCRAM-SHA-256")
    static let unboundHeader = [UInt8]("n,,")
    /// The mechanism name and the GS2 header of a SCRAM login with channel binding.
    static let boundMechanism = [UInt8]("SCRAM-SHA-256-PLUS")
    static let boundHeader = [UInt8]("p=tls-server-end-point,,")

    /// Builds the client's SASLInitialResponse message from a mechanism name and the first SCRAM message.
    static func firstMessage(_ mechanism: [UInt8], _ text: [UInt8]) -> ProtocolMessage {
        ProtocolMessage("p", mechanism + [0] + UInt32(text.count).bigEndianBytes + text)
    }
}
