internal import Platform

/// Builds the header of the PROXY protocol, version 2. The proxy sends this header first on a connection to a
/// pooler, so that the pooler knows the client's address.
///
/// Postgres itself does not understand the header. Source: "The PROXY protocol", section 2.2 (haproxy.org).
enum ProxyProtocolHeader {
    private static let signature: [UInt8] = [
        0x0D, 0x0A, 0x0D, 0x0A, 0x00, 0x0D, 0x0A, 0x51, 0x55, 0x49, 0x54, 0x0A,
    ]
    /// The values of the header's command byte. The upper four bits are the version, 2. The lower four bits
    /// say whether the connection is the proxy's own (`local`) or is made for a client (`proxied`).
    private static let local: UInt8 = 0x20
    private static let proxied: UInt8 = 0x21
    /// The values of the header's family byte, for TCP over IPv4 and for TCP over IPv6.
    private static let overIPv4: UInt8 = 0x11
    private static let overIPv6: UInt8 = 0x21

    /// Returns the header for one client. The header has no addresses unless both addresses are IPv4 or both
    /// are IPv6.
    ///
    /// - Parameters:
    ///   - client: the client's address; nil if the client has disconnected already.
    ///   - listener: the proxy's address to which the client connected.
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
        // A cancel request that another proxy forwarded is for a session that this proxy has with Postgres
        // itself: the pooler's, or that of another local client. So the request bypasses the pooler.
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
        // The result is ignored. The send buffer of a new socket has room for the header, and a failed
        // connection is noticed at the next write.
        _ = try? Sockets.write(server.fd, header)
    }
}
