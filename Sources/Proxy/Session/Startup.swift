internal import Platform

/// The first packet of a client's connection. The proxy parses only as much of it as is needed to decide how
/// to handle the connection.
struct StartupPacket: Equatable {
    /// What a first packet asks for.
    enum Kind: Equatable {
        /// An SSLRequest. The client waits for a one-byte answer before it continues.
        case encryptionRequest
        /// A GSSENCRequest. The client waits for a one-byte answer before it continues.
        case kerberosRequest
        case cancel(CancelRequest)
        /// Another proxy asks this proxy to hold back the primary's replies while a possible cancel request
        /// is delivered.
        case hold(ReplyHoldRequest)
        /// Another proxy has a cancel request for a session that may have moved to a new primary, and asks
        /// for that session's current cancel key.
        case keyLookup
        /// Another proxy forwards a client that connected to its port for the given purpose (writes or
        /// reads).
        case hop(ProxyPurpose)
        case session
        /// A startup packet with the `replication` parameter, as sent by a standby, `pg_basebackup` or
        /// `pg_receivewal`. These clients should connect directly to Postgres.
        case replication
        /// A TLS handshake without a preceding SSLRequest (`sslnegotiation=direct`). The proxy can neither
        /// read nor answer it as a packet of the PostgreSQL protocol.
        case tls

        var isCancel: Bool { if case .cancel = self { true } else { false } }
        /// Whether a packet of this kind may be forwarded to the proxy on the server's machine. All other
        /// kinds are handled by the proxy to which the client connected.
        var isForServer: Bool { self == .session || self == .encryptionRequest || self == .tls }
    }

    /// The result of parsing the bytes that a client has sent so far.
    enum ParseResult: Equatable {
        case incomplete
        case packet(StartupPacket)
        case invalid(String)
    }

    /// The maximum length of a startup packet, in bytes. It equals Postgres' own `MAX_STARTUP_PACKET_LENGTH`.
    static let limit = 10_000
    static let tlsHandshake: UInt8 = 0x16
    private static let sslCode: UInt32 = 80_877_103
    private static let gssCode: UInt32 = 80_877_104
    static let sslRequest = [8, sslCode].flatMap(\.bigEndianBytes)

    let kind: Kind
    /// The length of the packet in bytes, including its length field. For `.tls` it is the number of bytes
    /// received so far.
    let length: Int

    /// Parses the bytes that a client has sent so far. The packet may still be incomplete.
    ///
    /// - Parameter answered: the requests for encryption that the proxy has already answered. Repeating one
    ///   of them is invalid.
    static func parse(_ bytes: [UInt8], answered: [Kind] = []) -> ParseResult {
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
        let isHold = code == ReplyHoldRequest.code && length == ReplyHoldRequest.length
        let isHop = code == ForwardingRequest.code && length == ForwardingRequest.length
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
                StartupPacket(kind: .hold(ReplyHoldRequest(epoch: long(8), mark: long(16))), length: length))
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

    /// Returns whether the startup packet in `bytes` logs in as `role`. Only the first 63 bytes of the user
    /// name are compared, because Postgres truncates names to that length.
    static func logsIn(as role: String, _ bytes: [UInt8]) -> Bool {
        parameters(bytes[8..<Int(uint32(bytes, at: 0))]).contains { name, value in
            name == "user" && value.utf8.prefix(63).elementsEqual(role.utf8)
        }
    }

    /// Returns the value of the parameter `name` in a startup packet, or nil if it is absent. If the
    /// parameter occurs several times, the last value counts, as in Postgres.
    static func value(of name: String, in bytes: [UInt8]) -> [UInt8]? {
        let texts = bytes.dropFirst(8).split(separator: 0, omittingEmptySubsequences: false)
        return stride(from: 0, to: texts.count - 1, by: 2).prefix { !texts[$0].isEmpty }
            .last { texts[$0].elementsEqual(name.utf8) }.map { Array(texts[$0 + 1]) }
    }

    /// Returns the user name in a startup packet, truncated to 63 bytes as Postgres truncates it.
    static func user(in bytes: [UInt8]) -> [UInt8] { Array(value(of: "user", in: bytes)?.prefix(63) ?? []) }

    private static func uint32(_ bytes: [UInt8], at offset: Int) -> UInt32 {
        UInt32(bigEndianBytes: bytes[offset..<offset + 4])
    }

    /// Parses the parameters of a startup packet. Each name and each value ends with a zero byte, and an
    /// empty name ends the list.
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

    /// Returns whether Postgres reads this value of the `replication` parameter as false: "0", or a prefix of
    /// "false", "no" or "off" other than "o". Any other value may start a walsender.
    private static func isFalse(_ value: String) -> Bool {
        let value = value.lowercased()
        if value.isEmpty || value == "o" { return false }
        return value == "0" || ["false", "no", "off"].contains { $0.hasPrefix(value) }
    }
}

/// A client's CancelRequest packet, which asks a backend to cancel its current statement. The packet also
/// contains a secret key that authorizes the request, which is not stored here.
struct CancelRequest: Equatable {
    static let code: UInt32 = 80_877_102
    /// The request code that replaces `code` when one proxy forwards a cancel request to the proxy on the
    /// machine that the session comes from.
    static let passedOnCode: UInt32 = 80_877_198
    static let lookupCode: UInt32 = 80_877_201
    fileprivate static let codes = [code, passedOnCode, lookupCode]
    /// The minimum length of the packet, in bytes: the length field, the code, the process ID, and a secret
    /// of at least four bytes.
    fileprivate static let shortest = 16

    let process: Int32
    let isPassedOn: Bool

    /// Builds a cancel packet with the given request code.
    ///
    /// - Parameter key: the backend's process ID, followed by its secret.
    static func packet(key: [UInt8], code: UInt32) -> [UInt8] {
        [UInt32(key.count + 8), code].flatMap(\.bigEndianBytes) + key
    }

    /// Returns a copy of the cancel packet whose request code is `passedOnCode` if `passedOn` is true, and
    /// the standard `code` otherwise.
    static func packet(_ bytes: [UInt8], passedOn: Bool) -> [UInt8] {
        let code = passedOn ? passedOnCode : code
        var packet = bytes
        packet.replaceSubrange(4..<8, with: code.bigEndianBytes)
        return packet
    }
}

/// An error with which the proxy refuses a client or terminates its session. It is sent as a FATAL
/// ErrorResponse, like an error from Postgres.
struct FatalClientError: Error, Equatable {
    /// The reason under which the refusal is counted; nil if the error terminates a session that was already
    /// established.
    let kind: RefusalKind?
    let state: String
    let message: String
    let hint: String?

    /// Returns the error for a client for which no server is available. Clients and connection pools treat
    /// its SQLSTATE, 57P03, as "try again".
    static func nowhere(_ purpose: ProxyPurpose, _ reason: String, kind: RefusalKind = .noServer)
        -> FatalClientError
    {
        let (what, next) =
            switch purpose {
            case .writes: ("writable primary", "the new primary")
            case .reads: ("member to read from", "a readable member")
            }
        return FatalClientError(
            kind: kind, state: "57P03", message: "the cluster has no \(what) at the moment: \(reason)",
            hint: SpecialHoldReason(rawValue: reason) == .lasting
                ? "For read-only queries, connect to the read port (5434 by default)."
                : "Try again; the connection goes to \(next) as soon as there is one.")
    }

    /// The error that terminates a session when the primary changes. Its SQLSTATE, 57P01, is the one that
    /// Postgres sends when it shuts down.
    static let cut = FatalClientError(
        kind: nil, state: "57P01",
        message: "terminating connection because the cluster's primary has changed",
        hint: "Reconnect. If a statement was running, it may or may not have taken effect.")

    /// The error for a server that has answered the request for TLS with an error. Postgres does so only if
    /// it can't fork. Its own text is not passed on, because it was sent without TLS.
    static let forkFailure = FatalClientError(
        kind: .noServer, state: "53000", message: "Postgres could not fork new process for connection",
        hint: "Its machine has run out of processes or memory. `matriarch alarms` names the limit.")

    static let unreplicated = FatalClientError(
        kind: nil, state: cut.state,
        message: "terminating connection because a commit may not have reached the synchronous standbys",
        hint: "A cancel request ended the commit's wait for them. Reconnect, and check whether the last "
            + "statement took effect.")

    static let replication = FatalClientError(
        kind: .replication, state: "0A000",
        message:
            "replication connections, and sessions of the replication role, are not relayed by the proxy",
        hint: "Connect directly to the member's Postgres port, not through the proxy.")

    static func protocolViolation(_ what: String) -> FatalClientError {
        FatalClientError(kind: .malformed, state: "08P01", message: what, hint: nil)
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
