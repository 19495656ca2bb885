internal import CProxyTLS
internal import Glibc
internal import Platform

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

/// A key or a proof of SCRAM, which is wiped when it is released.
///
/// `@unchecked Sendable`: nothing changes it before that.
final class ScramSecret: Hashable, @unchecked Sendable {
    private(set) var bytes = [UInt8](repeating: 0, count: MessageCode.length)

    init?(base64 text: ArraySlice<UInt8>) {
        guard tls_load(),
            text.withUnsafeBufferPointer({ tls_decode_digest($0.baseAddress, $0.count, &bytes) })
        else { return nil }
    }

    deinit { bytes.wipe() }

    var base64: [UInt8] { bytes.base64 }

    static func == (left: ScramSecret, right: ScramSecret) -> Bool {
        MessageCode.matches(left.bytes, right.bytes)
    }

    func hash(into hasher: inout Hasher) { hasher.combine(bytes.count) }
}

/// What Postgres stores of a password. It is not enough to log in.
public struct Verifier: Hashable, Sendable {
    let storedKey: ScramSecret
    let serverKey: ScramSecret

    /// For agents. The proxy, which has the clients' proofs, puts no key into a string: that can't be wiped.
    ///
    /// - Parameter text: the end of `rolpassword`, `StoredKey:ServerKey`.
    public init?(_ text: String) { self.init(bytes: [UInt8](text)[...]) }

    var text: String { String(decoding: storedKey.base64 + ":".utf8 + serverKey.base64, as: UTF8.self) }

    init?(bytes: ArraySlice<UInt8>) {
        let parts = bytes.split(separator: UInt8(ascii: ":"))
        guard parts.count == 2, let stored = ScramSecret(base64: parts[0]),
            let server = ScramSecret(base64: parts[1])
        else { return nil }
        (storedKey, serverKey) = (stored, server)
    }

    /// Turns a client's proof of one exchange into the proof of another.
    ///
    /// - Returns: the proof in base64; nil when the client's proof does not belong to this password.
    func proof(of exchange: [UInt8], from proof: ScramSecret, of signed: [UInt8]) -> [UInt8]? {
        var again = [UInt8](repeating: 0, count: MessageCode.length)
        defer { again.wipe() }
        let isRight = tls_prove_again(
            storedKey.bytes, signed, signed.count, proof.bytes, exchange, exchange.count, &again)
        return isRight ? again.base64 : nil
    }

    /// What a server that knows the password answers to an exchange.
    func signature(of exchange: [UInt8]) -> [UInt8] { MessageCode.of(exchange, key: serverKey.bytes) ?? [] }
}

/// The codes of the Authentication message.
enum AuthenticationRequest: UInt32 {
    case accepted = 0
    case mechanisms = 10
    case challenge = 11
    case signature = 12

    init?(_ frame: Frame) { self.init(rawValue: UInt32(bigEndianBytes: frame.body.prefix(4))) }
}

/// The fixed parts of SCRAM's messages (RFC 5802).
enum SCRAM {
    static let comma = UInt8(ascii: ",")
    static let mechanism = [UInt8]("SCRAM-SHA-256")
    static let unboundHeader = [UInt8]("n,,")
    /// The mechanism and the gs2-header of a login with channel binding.
    static let boundMechanism = [UInt8]("SCRAM-SHA-256-PLUS")
    static let boundHeader = [UInt8]("p=tls-server-end-point,,")

    /// The SASLInitialResponse.
    static func firstMessage(_ mechanism: [UInt8], _ text: [UInt8]) -> Frame {
        Frame("p", mechanism + [0] + UInt32(text.count).bigEndianBytes + text)
    }
}
