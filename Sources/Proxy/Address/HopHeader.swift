internal import Platform

/// The first packet with which a proxy brings a client to the proxy beside the server, on the clients' port.
///
///     first proxy                          last proxy
///     request                          →
///                                      ←   `C`, a nonce
///     header, the client's first packet →
///                                      ←   `A` and the server's bytes, or `D` and a reason
enum HopRequest {
    static let code: UInt32 = 80_877_200
    static let length = 9
    static let nonceLength = 16
    static let challenge = UInt8(ascii: "C")
    static let accepted = UInt8(ascii: "A")
    static let declined = UInt8(ascii: "D")

    static func bytes(for purpose: ProxyPurpose) -> [UInt8] {
        [UInt32(length), code].flatMap(\.bigEndianBytes) + [purpose == .writes ? 0 : 1]
    }
}

/// Tells the last proxy who comes, and for which server.
///
/// Its bytes are the text's length (2), the number of codes (1), the text, and a `MessageCode` of nonce and
/// text under each key. The nonce makes a header worthless on any other connection.
struct HopHeader: Equatable {
    enum Parsed: Equatable {
        case incomplete
        case header(HopHeader, length: Int)
        case invalid(String)
    }

    static let textLimit = 512

    /// `.unix` for a client of the first proxy's unix socket.
    var client: SocketAddress
    /// The node of the first proxy.
    var node: String
    /// The member whose Postgres is meant.
    var member: String
    /// 0 for a standby.
    var epoch: UInt64
    var purpose: ProxyPurpose

    /// - Returns: nil without a key, or when OpenSSL fails.
    func bytes(nonce: [UInt8], keys: [HopSettings.Key]) -> [UInt8]? {
        let text = Array(
            "client=\(client.word) node=\(node) member=\(member) epoch=\(epoch) purpose=\(purpose.rawValue)"
                .utf8)
        let codes = Self.codes(nonce + text, keys)
        guard !codes.isEmpty, text.count <= Self.textLimit else { return nil }
        return [UInt8(text.count >> 8), UInt8(text.count & 0xFF), UInt8(codes.count)] + text + codes.joined()
    }

    /// Reads the text only after one of its codes has proved right.
    static func parse(_ bytes: [UInt8], nonce: [UInt8], keys: [HopSettings.Key]) -> Parsed {
        guard bytes.count >= 3 else { return .incomplete }
        let (textLength, count) = (Int(bytes[0]) << 8 | Int(bytes[1]), Int(bytes[2]))
        guard textLength <= textLimit, (1...HopSettings.mostKeys).contains(count) else {
            return .invalid("the header is malformed")
        }
        let (textEnd, length) = (3 + textLength, 3 + textLength + count * MessageCode.length)
        guard bytes.count >= length else { return .incomplete }
        let expected = codes(nonce + bytes[3..<textEnd], keys)
        let isSigned = stride(from: textEnd, to: length, by: MessageCode.length).contains { start in
            expected.contains { MessageCode.matches($0, Array(bytes[start..<start + MessageCode.length])) }
        }
        guard isSigned else {
            return .invalid("the connecting proxy's header is not signed with this cluster's key")
        }
        guard let header = HopHeader(Fields(String(decoding: bytes[3..<textEnd], as: UTF8.self))) else {
            return .invalid("the header is malformed")
        }
        return .header(header, length: length)
    }

    private static func codes(_ message: [UInt8], _ keys: [HopSettings.Key]) -> [[UInt8]] {
        keys.compactMap { MessageCode.of(message, key: Array($0.hex.utf8)) }
    }
}

extension HopHeader {
    init?(_ fields: Fields) {
        guard let client = fields["client"].flatMap(SocketAddress.init(word:)), let node = fields["node"],
            let member = fields["member"], let epoch: UInt64 = fields.number("epoch"),
            let purpose = fields["purpose"].flatMap(ProxyPurpose.init(rawValue:))
        else { return nil }
        self.init(client: client, node: node, member: member, epoch: epoch, purpose: purpose)
    }
}

extension SocketAddress {
    private static let socketWord = "local"

    /// A client's address in a line. Every client of a unix socket is `local`.
    var word: String { if case .unix = self { Self.socketWord } else { description } }

    init?(word: String) {
        if word == Self.socketWord { self = .unix("") } else { self.init(word) }
    }
}
