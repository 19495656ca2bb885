public import Platform

// A proxy tells Postgres a client's class by connecting from an IPv4 loopback address.

extension PostgresInstance {
    /// Where the local proxy reaches this server by IPv4.
    public var aliasEntry: SocketAddress {
        let port = UInt16(clamping: port)
        switch SocketAddress(host: listenAddresses, port: port) {
        case .ipv4(let bytes, _) where bytes != [0, 0, 0, 0]: return .ipv4(bytes, port: port)
        case .ipv6(let bytes, _, _):
            // Servers on two IPv6 addresses of one machine may have the same port, so each needs a loopback
            // address of its own. It lies between 127.0.0.0/16 and the aliases.
            let sum = CRC32C.checksum(bytes)
            let host = [127, 1 + sum % 127, sum >> 8, sum >> 16].map { UInt8(truncatingIfNeeded: $0) }
            return .ipv4(host, port: port)
        default: return .ipv4([127, 0, 0, 1], port: port)
        }
    }

    /// The value of `listen_addresses`, which has `aliasEntry` beside an IPv6 address.
    var listenAddressesWithAliasEntry: String {
        guard case .ipv6 = SocketAddress(host: listenAddresses, port: 0) else { return listenAddresses }
        return "\(listenAddresses),\(aliasEntry.host)"
    }
}
