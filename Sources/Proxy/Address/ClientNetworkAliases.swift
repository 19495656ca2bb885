public import Platform

/// An IPv4 or IPv6 network, against which the addresses of clients are matched.
struct AddressRange: Equatable {
    private static let mappedPrefix = [UInt8](repeating: 0, count: 10) + [0xFF, 0xFF]

    private let bytes: [UInt8]
    let prefix: Int

    /// Parses a network in CIDR notation. Returns nil if the text is invalid.
    init?(_ text: Substring) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let bytes = SocketAddress(host: String(parts[0]), port: 0)?.octets,
            let prefix = Int(parts[1]), (0...8 * bytes.count).contains(prefix)
        else { return nil }
        (self.bytes, self.prefix) = (bytes, prefix)
    }

    func contains(_ client: SocketAddress) -> Bool {
        let octets = client.octets
        let address = octets.starts(with: Self.mappedPrefix) ? Array(octets.suffix(4)) : octets
        let (whole, rest) = prefix.quotientAndRemainder(dividingBy: 8)
        guard address.count == bytes.count, address[..<whole] == bytes[..<whole] else { return false }
        return rest == 0 || (address[whole] ^ bytes[whole]) >> (8 - rest) == 0
    }
}

/// The client networks that the `pg_hba.conf` rules distinguish, each with its *alias*. An alias is a
/// loopback address from which the proxy connects to Postgres for the clients of that network, so that the
/// right rules apply.
///
/// The agent writes the networks to the file `client-classes` in the runtime directory, as lines of `CIDR
/// alias`.
struct ClientNetworkAliases: Equatable {
    private struct Network: Equatable {
        let range: AddressRange
        let alias: [UInt8]
    }

    static let fileName = "client-classes"

    /// The networks, sorted so that those with the longest prefix come first.
    private let networks: [Network]

    /// Parses the contents of the file.
    ///
    /// - Throws: if any line is malformed. Skipping the line would give its clients the alias of a wider
    ///   network, and so the wrong access rules.
    init(_ text: String) throws(Failure) {
        var networks: [Network] = []
        for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
        where !line.isEmpty {
            let words = line.split(separator: " ")
            guard words.count == 2, let range = AddressRange(words[0]),
                let alias = SocketAddress(host: String(words[1]), port: 0), alias.isAlias
            else {
                throw Failure(
                    "line \(index + 1) is malformed (expected: a network, then an address in 127.128.0.0/9)")
            }
            networks.append(Network(range: range, alias: alias.octets))
        }
        self.networks = networks.sorted { $0.range.prefix > $1.range.prefix }
    }

    /// Returns the four bytes of the alias of the narrowest network that contains the client; nil if no
    /// network contains it.
    func alias(of client: SocketAddress) -> [UInt8]? { networks.first { $0.range.contains(client) }?.alias }
}

extension SocketAddress {
    /// Whether the address is in 127.128.0.0/9, the range that is reserved for the aliases of client
    /// networks.
    public var isAlias: Bool {
        if case .ipv4(let bytes, _) = self { bytes[0] == 127 && bytes[1] >= 128 } else { false }
    }

    /// The bytes of the IP address. A client of the Unix socket counts as 127.0.0.1.
    fileprivate var octets: [UInt8] {
        switch self {
        case .ipv4(let bytes, _), .ipv6(let bytes, _, _): bytes
        case .unix: [127, 0, 0, 1]
        }
    }
}

/// The aliases for clients that connect to a member's proxy from a loopback address, separately for each
/// member. The agent writes them to the file `loopback-classes`, as lines of `member CIDR alias`.
struct LoopbackClientAliases {
    static let fileName = "loopback-classes"
    private static let ranges = ["127.0.0.0/8", "::1/128"].compactMap { AddressRange($0[...]) }

    /// The networks and aliases for each member's name. The map is empty if the access rules need no aliases.
    private(set) var members: [String: ClientNetworkAliases] = [:]

    init(_ text: String) throws(Failure) {
        let lines = Dictionary(grouping: text.split(separator: "\n")) { String($0.prefix { $0 != " " }) }
        for (member, own) in lines {
            members[member] = try ClientNetworkAliases(
                own.map { $0.dropFirst(member.count) }.joined(separator: "\n"))
        }
    }

    static func covers(_ client: SocketAddress) -> Bool { ranges.contains { $0.contains(client) } }
}

/// Looks up a client's alias in the agent's files `client-classes` and `loopback-classes`, which are read
/// again when they change.
struct ClientAliasFiles {
    private var ordinary: WatchedFile<ClientNetworkAliases>
    private var loopback: WatchedFile<LoopbackClientAliases>

    init(in runtimeDirectory: String) {
        ordinary = WatchedFile(
            "\(runtimeDirectory)/\(ClientNetworkAliases.fileName)", ClientNetworkAliases.init)
        loopback = WatchedFile(
            "\(runtimeDirectory)/\(LoopbackClientAliases.fileName)", LoopbackClientAliases.init)
    }

    /// Returns the four bytes of the loopback address from which the proxy connects to Postgres for this
    /// client.
    ///
    /// - Parameter node: the member whose proxy forwarded the client; nil if the client connected directly to
    ///   this proxy.
    mutating func alias(of client: SocketAddress, through node: String?) throws(Failure) -> [UInt8] {
        var path = ordinary.path
        do throws(Failure) {
            var classes = try ordinary.value()
            if let node, LoopbackClientAliases.covers(client) {
                path = loopback.path
                let members = try loopback.value().members
                guard members.isEmpty || members[node] != nil else {
                    throw Failure("the file has no entry for clients that connect through \(node)")
                }
                classes = members[node] ?? classes
            }
            if let alias = classes.alias(of: client) { return alias }
            throw Failure("no line covers \(client.host)")
        } catch {
            throw Failure(
                "the proxy can't use \(path), which the agent generates so that pg_hba.conf "
                    + "rules apply to each client's real address: \(error)")
        }
    }
}
