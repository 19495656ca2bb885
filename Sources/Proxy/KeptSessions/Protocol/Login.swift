internal import Platform

/// Observes the client's own login, so that the proxy can repeat the login at another server. It records only
/// the parts of a SCRAM exchange that an eavesdropper on the connection would see.
struct FirstLogin: Sendable {
    /// Whether the server asked the client to authenticate, instead of accepting it without credentials.
    var wasChallenged = false
    /// The part of SCRAM's AuthMessage (RFC 5802) that has been exchanged so far.
    var exchange: [UInt8] = []
    var proof: ScramSecret?
    private var isScram = false

    var canBeRepeated: Bool { !wasChallenged || proof != nil }

    mutating func handle(fromServer frame: ProtocolMessage) {
        let request = AuthenticationRequest(frame)
        if request != .accepted { wasChallenged = true }
        if request == .mechanisms { isScram = true }
        if request == .challenge, isScram { exchange += [SCRAM.comma] + frame.body.dropFirst(4) }
    }

    mutating func handle(fromClient frame: ProtocolMessage) {
        isScram = isScram && frame.body.count <= StartupPacket.limit && proof == nil
        guard isScram else { return }
        if exchange.isEmpty {
            let parts = frame.body.drop { $0 != 0 }.dropFirst(5)
                .split(separator: SCRAM.comma, maxSplits: 2, omittingEmptySubsequences: false)
            isScram = frame.body.starts(with: SCRAM.mechanism) && parts.count == 3
            if isScram { exchange = Array(parts[2]) }
        } else if let last = frame.body.lastIndex(of: SCRAM.comma) {
            exchange += [SCRAM.comma] + frame.body[..<last]
            (proof, isScram) = (ScramSecret(base64: frame.body[last...].dropFirst(3)), false)
        }
    }
}

/// Logs in at another server on the client's behalf, using what `FirstLogin` recorded of the client's own
/// login.
struct RepeatedLogin {
    private let first: FirstLogin
    private let verifier: SCRAMVerifier?
    /// The channel binding data of the server's certificate. It is empty if the connection has no TLS.
    private let binding: [UInt8]
    /// Whether the server still has to prove that it belongs to the cluster. It proves this by a SCRAM
    /// exchange that is bound to its certificate.
    private var isServerUnverified: Bool
    private let nonce = (0..<18).map { _ in UInt8.random(in: 0...255) }.hexadecimal
    /// SCRAM's gs2-header followed by the channel binding data. It is empty until the exchange has begun.
    private var channel: [UInt8] = []
    private var expectedSignature: [UInt8]?
    private(set) var isAccepted = false

    init(_ first: FirstLogin, verifier: SCRAMVerifier?, binding: [UInt8], isStranger: Bool) {
        (self.first, self.verifier, self.binding, self.isServerUnverified) = (
            first, verifier, binding, isStranger
        )
    }

    /// Returns the bytes to send in reply to the server's Authentication message `frame`. The result is empty
    /// if the message needs no reply.
    mutating func answer(_ frame: ProtocolMessage) throws(SessionObstacle) -> [UInt8] {
        let data = Array(frame.body.dropFirst(4))
        switch AuthenticationRequest(frame) {
        case .accepted where !isServerUnverified && expectedSignature == nil:
            isAccepted = true
            return []
        case .mechanisms where first.proof != nil: return try begin(among: data.split(separator: 0))
        case .challenge where !channel.isEmpty: return try prove(to: data)
        case .signature:
            guard let expected = expectedSignature.take(), let given = ScramSecret(base64: data.dropFirst(2)),
                HMACSHA256.matches(given.bytes, expected)
            else { throw .loginRefused }
            isServerUnverified = false
            return []
        default: throw .loginRefused
        }
    }

    private mutating func begin(among offered: [ArraySlice<UInt8>]) throws(SessionObstacle) -> [UInt8] {
        let isBound = !binding.isEmpty && offered.contains(SCRAM.boundMechanism[...])
        guard isBound || !isServerUnverified else { throw .loginRefused }
        let header = isBound ? SCRAM.boundHeader : SCRAM.unboundHeader
        channel = header + (isBound ? binding : [])
        let mechanism = isBound ? SCRAM.boundMechanism : SCRAM.mechanism
        return SCRAM.firstMessage(mechanism, header + "n=,r=\(nonce)".utf8).bytes
    }

    private mutating func prove(to challenge: [UInt8]) throws(SessionObstacle) -> [UInt8] {
        guard challenge.starts(with: "r=\(nonce)".utf8) else { throw .loginRefused }
        let final = [UInt8]("c=") + channel.base64 + [SCRAM.comma] + challenge.prefix { $0 != SCRAM.comma }
        let exchange = [UInt8]("n=,r=\(nonce),") + challenge + [SCRAM.comma] + final
        guard let verifier, let firstProof = first.proof,
            let proof = verifier.proof(of: exchange, from: firstProof, of: first.exchange)
        else { throw .passwordChanged }
        expectedSignature = verifier.signature(of: exchange)
        return ProtocolMessage("p", final + ",p=".utf8 + proof).bytes
    }
}
