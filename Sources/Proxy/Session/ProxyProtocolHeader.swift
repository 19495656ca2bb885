internal import Platform

/// The first bytes that a pooler gets, so that it knows the client's address: PROXY protocol, version 2.
///
/// Postgres itself does not understand them. Source: "The PROXY protocol", section 2.2 (haproxy.org).
enum ProxyProtocolHeader {
    private static let signature: [UInt8] = [
        0x0D, 0x0A, 0x0D, 0x0A, 0x00, 0x0D, 0x0A, 0x51, 0x55, 0x49, 0x54, 0x0A,
    ]
    /// Version 2 in the upper half; the lower says who speaks: the proxy for itself, or for a client.
    private static let local: UInt8 = 0x20
    private static let proxied: UInt8 = 0x21
    /// Stream sockets of one address family.
    private static let overIPv4: UInt8 = 0x11
    private static let overIPv6: UInt8 = 0x21

    /// - Parameters:
    ///   - client: where it comes from; nil when it has gone already.
    ///   - listener: the address that it connected to.
    static func bytes(client: SocketAddress?, listener: SocketAddress?) -> [UInt8] {
        switch (client, listener) {
        case (.ipv4(let client, let from), .ipv4(let listener, let to)):
            header(proxied, overIPv4, client + listener + [from, to].flatMap(\.bigEndianBytes))
        case (.ipv6(let client, let from, _), .ipv6(let listener, let to, _)):
            header(proxied, overIPv6, client + listener + [from, to].flatMap(\.bigEndianBytes))
        default: header(local, 0, [])
        }
    }

    private static func header(_ command: UInt8, _ family: UInt8, _ addresses: [UInt8]) -> [UInt8] {
        signature + [command, family] + UInt16(addresses.count).bigEndianBytes + addresses
    }
}

extension Session {
    /// Whether the session goes through a pooler on the primary's machine.
    var isPooled: Bool {
        // A cancel that another proxy passed on is for the session of a pooler, or of a client beside it.
        if case .cancel(let request) = packet, request.isPassedOn { return false }
        return worker.purpose == .writes && worker.options.poolerPort != nil && arrival == nil
    }

    func pooler(beside target: ProxyTarget) -> SocketAddress? {
        isPooled ? worker.options.poolerPort.map(target.address.withPort) : nil
    }

    /// Sends the client's address to the pooler.
    func introduceClient() {
        guard isPooled, worker.options.introducesClients, let server else { return }
        let header = ProxyProtocolHeader.bytes(
            client: Sockets.peerAddress(client.fd), listener: Sockets.localAddress(client.fd))
        // A socket that has carried nothing yet has room for it; one that has failed is noticed at the next
        // write.
        _ = try? Sockets.write(server.fd, header)
    }
}
