public import Platform

// This file makes sure that the local proxy can always reach Postgres over IPv4. The proxy connects from an
// *alias*, an IPv4 loopback address that tells Postgres which network the real client is in. So Postgres must
// listen on an IPv4 address even if it is configured with an IPv6 address.

extension PostgresInstance {
    /// The IPv4 address and port at which the local proxy connects to this server.
    public var aliasEntry: SocketAddress {
        let port = UInt16(clamping: port)
        switch SocketAddress(host: listenAddresses, port: port) {
        case .ipv4(let bytes, _) where bytes != [0, 0, 0, 0]: return .ipv4(bytes, port: port)
        case .ipv6(let bytes, _, _):
            // Two servers on one machine may use the same port on different IPv6 addresses. Each server
            // therefore gets its own loopback address, derived from a checksum of its IPv6 address. The
            // result lies above 127.0.0.0/16 and below the range of the aliases, 127.128.0.0/9.
            let sum = CRC32C.checksum(bytes)
            let host = [127, 1 + sum % 127, sum >> 8, sum >> 16].map { UInt8(truncatingIfNeeded: $0) }
            return .ipv4(host, port: port)
        default: return .ipv4([127, 0, 0, 1], port: port)
        }
    }

    /// The value for `listen_addresses`. If the configured address is an IPv6 address, the IPv4 address of
    /// `aliasEntry` is added.
    var listenAddressesWithAliasEntry: String {
        guard case .ipv6 = SocketAddress(host: listenAddresses, port: 0) else { return listenAddresses }
        return "\(listenAddresses),\(aliasEntry.host)"
    }
}
