internal import CProxyTLS
internal import Glibc
internal import Platform

extension [UInt8] {
    mutating func wipe() {
        withUnsafeMutableBytes { bytes in bytes.baseAddress.map { explicit_bzero($0, bytes.count) } ?? () }
    }

    fileprivate var base64: [UInt8] {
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
}

/// The codes of the Authentication message.
private enum Request: UInt32 {
    case accepted = 0
    case mechanisms = 10
    case challenge = 11
    case signature = 12

    init?(_ frame: Frame) { self.init(rawValue: UInt32(bigEndianBytes: frame.body.prefix(4))) }
}

private let comma = UInt8(ascii: ",")
private let mechanism = [UInt8]("SCRAM-SHA-256")

/// Watches the client's own login, and keeps what somebody on the line would know of a SCRAM exchange.
struct FirstLogin: Sendable {
    /// The server has asked for something.
    var wasChallenged = false
    /// The AuthMessage of RFC 5802, as far as it has come.
    var exchange: [UInt8] = []
    var proof: ScramSecret?
    private var isScram = false

    var canBeRepeated: Bool { !wasChallenged || proof != nil }

    mutating func take(fromServer frame: Frame) {
        let request = Request(frame)
        if request != .accepted { wasChallenged = true }
        if request == .mechanisms { isScram = true }
        if request == .challenge, isScram { exchange += [comma] + frame.body.dropFirst(4) }
    }

    mutating func take(fromClient frame: Frame) {
        isScram = isScram && frame.body.count <= StartupPacket.limit && proof == nil
        guard isScram else { return }
        if exchange.isEmpty {
            let parts = frame.body.drop { $0 != 0 }.dropFirst(5)
                .split(separator: comma, maxSplits: 2, omittingEmptySubsequences: false)
            isScram = frame.body.starts(with: mechanism) && parts.count == 3
            if isScram { exchange = Array(parts[2]) }
        } else if let last = frame.body.lastIndex(of: comma) {
            exchange += [comma] + frame.body[..<last]
            (proof, isScram) = (ScramSecret(base64: frame.body[last...].dropFirst(3)), false)
        }
    }
}

/// Logs in at another server as the client did at first.
struct RepeatedLogin {
    private let first: FirstLogin
    private let verifier: Verifier?
    /// Of the server's certificate; empty without TLS.
    private let binding: [UInt8]
    /// The server has yet to prove by SCRAM, bound to its certificate, that it belongs to the cluster.
    private var isStranger: Bool
    private let nonce = (0..<18).map { _ in UInt8.random(in: 0...255) }.hexadecimal
    /// The gs2-header and the data of the channel binding.
    private var channel: [UInt8] = []
    private var expectedSignature: [UInt8]?
    private(set) var isAccepted = false

    init(_ first: FirstLogin, verifier: Verifier?, binding: [UInt8], isStranger: Bool) {
        (self.first, self.verifier, self.binding, self.isStranger) = (first, verifier, binding, isStranger)
    }

    /// - Returns: the answer to an Authentication message, which may be empty.
    mutating func answer(_ frame: Frame) throws(SessionObstacle) -> [UInt8] {
        let data = Array(frame.body.dropFirst(4))
        switch Request(frame) {
        case .accepted where !isStranger && expectedSignature == nil:
            isAccepted = true
            return []
        case .mechanisms where first.proof != nil: return try begin(among: data.split(separator: 0))
        case .challenge where !channel.isEmpty: return try prove(to: data)
        case .signature:
            guard let expected = expectedSignature.take(), let given = ScramSecret(base64: data.dropFirst(2)),
                MessageCode.matches(given.bytes, expected)
            else { throw .loginRefused }
            isStranger = false
            return []
        default: throw .loginRefused
        }
    }

    private mutating func begin(among offered: [ArraySlice<UInt8>]) throws(SessionObstacle) -> [UInt8] {
        let plus = mechanism + "-PLUS".utf8
        let isBound = !binding.isEmpty && offered.contains(plus[...])
        guard isBound || !isStranger else { throw .loginRefused }
        let header = [UInt8](isBound ? "p=tls-server-end-point,," : "n,,")
        channel = header + (isBound ? binding : [])
        let text = header + "n=,r=\(nonce)".utf8
        return Frame("p", (isBound ? plus : mechanism) + [0] + UInt32(text.count).bigEndianBytes + text).bytes
    }

    private mutating func prove(to challenge: [UInt8]) throws(SessionObstacle) -> [UInt8] {
        guard challenge.starts(with: "r=\(nonce)".utf8) else { throw .loginRefused }
        let final = [UInt8]("c=") + channel.base64 + [comma] + challenge.prefix { $0 != comma }
        let exchange = [UInt8]("n=,r=\(nonce),") + challenge + [comma] + final
        var proof = [UInt8](repeating: 0, count: MessageCode.length)
        defer { proof.wipe() }
        guard let verifier, let firstProof = first.proof,
            tls_prove_again(
                verifier.storedKey.bytes, first.exchange, first.exchange.count, firstProof.bytes, exchange,
                exchange.count, &proof)
        else { throw .passwordChanged }
        expectedSignature = MessageCode.of(exchange, key: verifier.serverKey.bytes) ?? []
        return Frame("p", final + ",p=".utf8 + proof.base64).bytes
    }
}
