internal import Platform

/// The first packet of a client, read just far enough to know what to do with it.
struct StartupPacket: Equatable {
    enum Kind: Equatable {
        /// SSLRequest: the client waits for one byte before it goes on.
        case encryptionRequest
        /// GSSENCRequest, likewise.
        case kerberosRequest
        case cancel(CancelRequest)
        /// From another proxy.
        case hold(HoldRequest)
        /// From another proxy, which has a cancel for a session that may have moved.
        case keyLookup
        /// From another proxy, which brings a client of that port.
        case hop(ProxyPurpose)
        case session
        /// `replication` is asked for: a standby, pg_basebackup or pg_receivewal, which belong on the node
        /// itself.
        case replication
        /// A TLS handshake without SSLRequest (`sslnegotiation=direct`): nothing in it can be read or
        /// answered.
        case tls

        var isCancel: Bool { if case .cancel = self { true } else { false } }
        /// The proxy that the client has connected to deals with all other kinds itself.
        var isForServer: Bool { self == .session || self == .encryptionRequest || self == .tls }
    }

    enum Parsed: Equatable {
        case incomplete
        case packet(StartupPacket)
        case invalid(String)
    }

    /// What Postgres itself accepts (MAX_STARTUP_PACKET_LENGTH).
    static let limit = 10_000
    static let tlsHandshake: UInt8 = 0x16
    private static let sslCode: UInt32 = 80_877_103
    private static let gssCode: UInt32 = 80_877_104
    static let sslRequest = [8, sslCode].flatMap(\.bigEndianBytes)

    let kind: Kind
    /// Bytes of the packet, its length word included; for `.tls` all that has come.
    let length: Int

    /// Looks at what a client has sent so far; packets may come in pieces.
    ///
    /// - Parameter answered: requests for encryption that the client has its answer to; none is taken twice.
    static func parse(_ bytes: [UInt8], answered: [Kind] = []) -> Parsed {
        if bytes.first == tlsHandshake { return .packet(StartupPacket(kind: .tls, length: bytes.count)) }
        guard bytes.count >= 4 else { return .incomplete }
        let length = Int(uint32(bytes, at: 0))
        guard (8...limit).contains(length) else { return .invalid("invalid length of startup packet") }
        guard bytes.count >= 8 else { return .incomplete }
        let code = uint32(bytes, at: 4)
        let isRequest = code == sslCode || code == gssCode
        if isRequest, length != 8 { return .invalid("invalid length of encryption request") }
        let isCancel = CancelRequest.codes.contains(code)
        if isCancel, length < CancelRequest.shortest { return .invalid("invalid length of cancel request") }
        let isHold = code == HoldRequest.code && length == HoldRequest.length
        let isHop = code == HopRequest.code && length == HopRequest.length
        if !isRequest, !isCancel, !isHold, !isHop, code >> 16 != 3 {
            return .invalid("unsupported frontend protocol \(code >> 16).\(code & 0xFFFF)")
        }
        guard bytes.count >= length else { return .incomplete }
        if isRequest {
            let kind = code == sslCode ? Kind.encryptionRequest : .kerberosRequest
            if answered.contains(kind) {
                return .invalid("the client requested encryption again after the request had been refused")
            }
            return .packet(StartupPacket(kind: kind, length: length))
        }
        if isHop {
            return .packet(StartupPacket(kind: .hop(bytes[8] == 0 ? .writes : .reads), length: length))
        }
        if isHold {
            let long = { UInt64(uint32(bytes, at: $0)) << 32 | UInt64(uint32(bytes, at: $0 + 4)) }
            return .packet(
                StartupPacket(kind: .hold(HoldRequest(epoch: long(8), mark: long(16))), length: length))
        }
        if code == CancelRequest.lookupCode {
            return .packet(StartupPacket(kind: .keyLookup, length: length))
        }
        if isCancel {
            let request = CancelRequest(
                process: Int32(bitPattern: uint32(bytes, at: 8)),
                isPassedOn: code == CancelRequest.passedOnCode
            )
            return .packet(StartupPacket(kind: .cancel(request), length: length))
        }
        let asksReplication = parameters(bytes[8..<length]).contains { name, value in
            name == "replication" && !isFalse(value)
        }
        return .packet(StartupPacket(kind: asksReplication ? .replication : .session, length: length))
    }

    /// Whether a session's packet logs in as `role`. Servers cut names at 63 bytes.
    static func logsIn(as role: String, _ bytes: [UInt8]) -> Bool {
        parameters(bytes[8..<Int(uint32(bytes, at: 0))]).contains { name, value in
            name == "user" && value.utf8.prefix(63).elementsEqual(role.utf8)
        }
    }

    /// What a session's packet says of a parameter. The server takes the last of several.
    static func value(of name: String, in bytes: [UInt8]) -> [UInt8]? {
        let texts = bytes.dropFirst(8).split(separator: 0, omittingEmptySubsequences: false)
        return stride(from: 0, to: texts.count - 1, by: 2).prefix { !texts[$0].isEmpty }
            .last { texts[$0].elementsEqual(name.utf8) }.map { Array(texts[$0 + 1]) }
    }

    /// The role of a session's packet. Servers cut names at 63 bytes.
    static func user(in bytes: [UInt8]) -> [UInt8] { Array(value(of: "user", in: bytes)?.prefix(63) ?? []) }

    private static func uint32(_ bytes: [UInt8], at offset: Int) -> UInt32 {
        UInt32(bigEndianBytes: bytes[offset..<offset + 4])
    }

    /// Names and values, each ended by a zero byte; an empty name ends the list.
    private static func parameters(_ bytes: ArraySlice<UInt8>) -> [(name: String, value: String)] {
        let texts = bytes.split(separator: 0, omittingEmptySubsequences: false)
        var pairs: [(String, String)] = []
        for index in stride(from: 0, to: texts.count - 1, by: 2) {
            if texts[index].isEmpty { break }
            let value = String(decoding: texts[index + 1], as: UTF8.self)
            pairs.append((String(decoding: texts[index], as: UTF8.self), value))
        }
        return pairs
    }

    /// What the server reads as false: a prefix of false, no or off (but not "o"), or 0. All else may start a
    /// walsender.
    private static func isFalse(_ value: String) -> Bool {
        let value = value.lowercased()
        if value.isEmpty || value == "o" { return false }
        return value == "0" || ["false", "no", "off"].contains { $0.hasPrefix(value) }
    }
}

/// A client's request that a server process end what it is doing; the rest of the packet authorizes it.
struct CancelRequest: Equatable {
    static let code: UInt32 = 80_877_102
    /// The proxies' own code for the same packet: another proxy has looked for the session and sends the
    /// cancel to its machine.
    static let passedOnCode: UInt32 = 80_877_198
    static let lookupCode: UInt32 = 80_877_201
    fileprivate static let codes = [code, passedOnCode, lookupCode]
    /// Length, code, process, and a secret of at least four bytes.
    fileprivate static let shortest = 16

    let process: Int32
    let isPassedOn: Bool

    /// - Parameter key: the process and the secret.
    static func packet(key: [UInt8], code: UInt32) -> [UInt8] {
        [UInt32(key.count + 8), code].flatMap(\.bigEndianBytes) + key
    }

    /// The packet with its code exchanged.
    static func packet(_ bytes: [UInt8], passedOn: Bool) -> [UInt8] {
        let code = passedOn ? passedOnCode : code
        var packet = bytes
        packet.replaceSubrange(4..<8, with: code.bigEndianBytes)
        return packet
    }
}

/// Why a client is turned away, in the form of Postgres' own ErrorResponse.
struct Refusal: Error, Equatable {
    /// The kind is nil for a client that had been admitted.
    let kind: RefusalKind?
    let state: String
    let message: String
    let hint: String?

    /// Nobody can serve the client now; clients and pools know this state as "try again".
    static func nowhere(_ purpose: ProxyPurpose, _ reason: String, kind: RefusalKind = .noServer) -> Refusal {
        let (what, next) =
            switch purpose {
            case .writes: ("writable primary", "the new primary")
            case .reads: ("member to read from", "a readable member")
            }
        return Refusal(
            kind: kind, state: "57P03", message: "the cluster has no \(what) at the moment: \(reason)",
            hint: StandingHold(rawValue: reason) == .lasting
                ? "For read-only queries, connect to the read port (5434 by default)."
                : "Try again; the connection goes to \(next) as soon as there is one.")
    }

    /// This is the error that Postgres itself sends when it is shut down.
    static let cut = Refusal(
        kind: nil, state: "57P01",
        message: "terminating connection because the cluster's primary has changed",
        hint: "Reconnect. If a statement was running, it may or may not have taken effect.")

    static let unreplicated = Refusal(
        kind: nil, state: cut.state,
        message: "terminating connection because a commit may not have reached the synchronous standbys",
        hint: "A cancel request ended the commit's wait for them. Reconnect, and check whether the last "
            + "statement took effect.")

    static let replication = Refusal(
        kind: .replication, state: "0A000",
        message:
            "replication connections, and sessions of the replication role, are not relayed by the proxy",
        hint: "Connect directly to the member's Postgres port, not through the proxy.")

    static func protocolViolation(_ what: String) -> Refusal {
        Refusal(kind: .malformed, state: "08P01", message: what, hint: nil)
    }

    var bytes: [UInt8] {
        var fields: [(Character, String)] = [
            ("S", "FATAL"), ("V", "FATAL"), ("C", state), ("M", message),
        ]
        if let hint { fields.append(("H", hint)) }
        var body: [UInt8] = []
        for (code, text) in fields { body += Array("\(code)\(text)".utf8) + [0] }
        body.append(0)
        return [UInt8(ascii: "E")] + UInt32(body.count + 4).bigEndianBytes + body
    }
}
