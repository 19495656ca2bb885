internal import CLinux
package import Platform

/// A range of IPv4 or IPv6 addresses with a common prefix.
package struct IPNetwork: Hashable, Comparable, CustomStringConvertible {
    /// Four or sixteen, with zeros after the prefix.
    let bytes: [UInt8]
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

    /// One numeric address.
    package init?(address: String) {
        switch address.hasPrefix("[") ? nil : SocketAddress(host: address, port: 0) {
        case .ipv4(let bytes, _), .ipv6(let bytes, _, _): self.init(bytes, length: bytes.count * 8)
        case .unix, nil: return nil
        }
    }

    /// Nil unless the mask is of the same family, and ones followed by zeros.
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

    /// An IPv4 address in place of its IPv6 form, `::ffff:10.0.0.1`.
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

    /// A network comes right before those that it contains.
    package static func < (left: IPNetwork, right: IPNetwork) -> Bool {
        if left.bytes.count != right.bytes.count { return left.bytes.count < right.bytes.count }
        if left.bytes == right.bytes { return left.length < right.length }
        return left.bytes.lexicographicallyPrecedes(right.bytes)
    }
}

/// What `samehost`, `samenet` and host names stand for on this machine.
package struct OwnNetworks {
    var hosts: [IPNetwork] = []
    var subnets: [IPNetwork] = []
    var named: HostAddresses.Table = [:]

    /// Adds the host names of these rules. This call may wait for a name server.
    mutating func resolve(_ rules: [HBARule]) {
        let missing = Set(rules.compactMap(\.hostName)).subtracting(named.keys)
        named.merge(HostAddresses.table(of: missing)) { $1 }
    }

    /// Adds those addresses of members that are host names. This call may wait for a name server.
    mutating func resolve(members hosts: some Sequence<String>) {
        let names = hosts.filter { IPNetwork(address: $0) == nil }.map { HostAddresses.memberMark + $0 }
        named.merge(HostAddresses.table(of: Set(names).subtracting(named.keys))) { $1 }
    }

    /// What a member's `node_address` stands for. A name's loopback addresses are not that machine's.
    func addresses(ofMemberAt host: String) -> [IPNetwork] {
        if let address = IPNetwork(address: host) { return [address.unmapped] }
        return named[HostAddresses.memberMark + host, default: []].filter { !$0.isLoopback }
    }

    /// The same as text, with loopback addresses: members that share a machine come from those.
    func numeric(_ host: String) -> [String] {
        if SocketAddress(host: host, port: 0) != nil { return [host] }
        return named[HostAddresses.memberMark + host, default: []].map(\.host)
    }

    /// Whether an interface of this machine has that numeric address.
    package static func has(_ address: String) throws(SystemError) -> Bool {
        guard let wanted = IPNetwork(address: address)?.unmapped else { return false }
        if wanted.isLoopback { return true }
        return try read().hosts.contains(wanted)
    }

    package static func read(for rules: [HBARule]) throws(SystemError) -> OwnNetworks {
        var own = try read()
        own.resolve(rules)
        return own
    }

    static func read() throws(SystemError) -> OwnNetworks {
        var list: UnsafeMutablePointer<ifaddrs>?
        try system("getifaddrs") { getifaddrs(&list) }
        defer { freeifaddrs(list) }
        var own = OwnNetworks()
        var entry = list
        while let current = entry?.pointee {
            entry = current.ifa_next
            guard let address = bytes(of: current.ifa_addr) else { continue }
            let host = IPNetwork(address, length: address.count * 8)
            let subnet = bytes(of: current.ifa_netmask).flatMap { IPNetwork(address, mask: $0) } ?? host
            own.hosts.append(host)
            // Postgres takes a mask of zeros for a single address.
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
