internal import CLinux
package import Platform

/// A range of IPv4 or IPv6 addresses with a common prefix.
package struct IPNetwork: Hashable, Comparable, CustomStringConvertible {
    /// The bytes of the network address: 4 for IPv4, or 16 for IPv6. All bits after the prefix are zero.
    let bytes: [UInt8]
    /// The length of the prefix, in bits.
    let length: Int

    static let everywhere = [4, 16].map { IPNetwork([UInt8](repeating: 0, count: $0), length: 0) }
    static let localhost = [[127, 0, 0, 1], [UInt8](repeating: 0, count: 15) + [1]].map {
        IPNetwork($0, length: $0.count * 8)
    }
    static let loopback = [IPNetwork([127, 0, 0, 0], length: 8), localhost[1]]

    package init(_ address: [UInt8], length: Int) {
        bytes = address.indices.map { address[$0] & Self.mask(length, at: $0) }
        self.length = length
    }

    /// Creates the network that contains only the given numeric address. Returns nil if the text is not a
    /// numeric IP address.
    package init?(address: String) {
        switch address.hasPrefix("[") ? nil : SocketAddress(host: address, port: 0) {
        case .ipv4(let bytes, _), .ipv6(let bytes, _, _): self.init(bytes, length: bytes.count * 8)
        case .unix, nil: return nil
        }
    }

    /// Creates a network from an address and a netmask. Returns nil unless the mask has the same IP version
    /// as the address and consists of one bits followed by zero bits.
    package init?(_ address: [UInt8], mask: [UInt8]) {
        let length = mask.reduce(0) { $0 + $1.nonzeroBitCount }
        guard mask == address.indices.map({ Self.mask(length, at: $0) }) else { return nil }
        self.init(address, length: length)
    }

    private static func mask(_ length: Int, at index: Int) -> UInt8 {
        ~(UInt8.max >> max(0, length - index * 8))
    }

    func contains(_ other: IPNetwork) -> Bool {
        guard bytes.count == other.bytes.count, length <= other.length else { return false }
        var index = 0
        while index * 8 < length {
            if other.bytes[index] & Self.mask(length, at: index) != bytes[index] { return false }
            index += 1
        }
        return true
    }

    /// The plain IPv4 address if this value is an IPv4-mapped IPv6 address such as `::ffff:10.0.0.1`. Any
    /// other value is returned unchanged.
    var unmapped: IPNetwork {
        let isMapped = length == 128 && bytes.starts(with: [UInt8](repeating: 0, count: 10) + [255, 255])
        return isMapped ? IPNetwork(Array(bytes[12...]), length: 32) : self
    }

    private var first: SocketAddress {
        bytes.count == 4 ? .ipv4(bytes, port: 0) : .ipv6(bytes, port: 0, scope: 0)
    }

    var isLoopback: Bool { length >= 8 && first.isLoopback }
    var host: String { first.host }
    package var description: String { "\(host)/\(length)" }

    /// Orders networks so that each network comes immediately before the networks that it contains.
    package static func < (left: IPNetwork, right: IPNetwork) -> Bool {
        if left.bytes.count != right.bytes.count { return left.bytes.count < right.bytes.count }
        if left.bytes == right.bytes { return left.length < right.length }
        return left.bytes.lexicographicallyPrecedes(right.bytes)
    }
}

/// The addresses that `samehost`, `samenet` and host names in pg_hba.conf resolve to on this machine.
package struct ResolvedNetworks {
    var hosts: [IPNetwork] = []
    var subnets: [IPNetwork] = []
    var named: HostAddressCache.AddressesByHostName = [:]

    /// Resolves the host names in `rules` and adds them to `named`. This call may block on DNS.
    mutating func resolve(_ rules: [HBARule]) {
        let missing = Set(rules.compactMap(\.hostName)).subtracting(named.keys)
        named.merge(HostAddressCache.table(of: missing)) { $1 }
    }

    /// Resolves those member addresses in `hosts` that are host names, and adds them to `named`. This call
    /// may block on DNS.
    mutating func resolve(members hosts: some Sequence<String>) {
        let names = hosts.filter { IPNetwork(address: $0) == nil }.map { HostAddressCache.memberMark + $0 }
        named.merge(HostAddressCache.table(of: Set(names).subtracting(named.keys))) { $1 }
    }

    /// Returns the IP addresses of a member's machine, given the member's `node_address`. If a host name
    /// resolves to loopback addresses, they are left out, because they do not identify the member's machine.
    func addresses(ofMemberAt host: String) -> [IPNetwork] {
        if let address = IPNetwork(address: host) { return [address.unmapped] }
        return named[HostAddressCache.memberMark + host, default: []].filter { !$0.isLoopback }
    }

    /// Returns the IP addresses of a member's `node_address` as text. Loopback addresses are included,
    /// because members that share a machine connect to each other from loopback addresses.
    func numeric(_ host: String) -> [String] {
        if SocketAddress(host: host, port: 0) != nil { return [host] }
        return named[HostAddressCache.memberMark + host, default: []].map(\.host)
    }

    /// Whether a network interface of this machine has the given numeric address. Every loopback address
    /// counts.
    package static func has(_ address: String) throws(SystemError) -> Bool {
        guard let wanted = IPNetwork(address: address)?.unmapped else { return false }
        if wanted.isLoopback { return true }
        return try read().hosts.contains(wanted)
    }

    package static func read(for rules: [HBARule]) throws(SystemError) -> ResolvedNetworks {
        var own = try read()
        own.resolve(rules)
        return own
    }

    static func read() throws(SystemError) -> ResolvedNetworks {
        var list: UnsafeMutablePointer<ifaddrs>?
        try system("getifaddrs") { getifaddrs(&list) }
        defer { freeifaddrs(list) }
        var own = ResolvedNetworks()
        var entry = list
        while let current = entry?.pointee {
            entry = current.ifa_next
            guard let address = bytes(of: current.ifa_addr) else { continue }
            let host = IPNetwork(address, length: address.count * 8)
            let subnet = bytes(of: current.ifa_netmask).flatMap { IPNetwork(address, mask: $0) } ?? host
            own.hosts.append(host)
            // Postgres treats an all-zero netmask as a single address, so this code does the same.
            own.subnets.append(subnet.length == 0 ? host : subnet)
        }
        return own
    }

    private static func bytes(of address: UnsafeMutablePointer<sockaddr>?) -> [UInt8]? {
        guard let address else { return nil }
        let raw = UnsafeRawPointer(address)
        switch Int32(address.pointee.sa_family) {
        case AF_INET:
            return withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in.self).sin_addr) { Array($0) }
        case AF_INET6:
            return withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in6.self).sin6_addr) { Array($0) }
        default: return nil
        }
    }
}
