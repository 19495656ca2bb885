public import Platform

/// A network of clients.
struct AddressRange: Equatable {
    private static let mappedPrefix = [UInt8](repeating: 0, count: 10) + [0xFF, 0xFF]

    private let bytes: [UInt8]
    let prefix: Int

    /// - Parameter text: in CIDR notation.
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

/// The networks that the access rules tell apart, each with the alias that stands for it in Postgres.
///
/// The agent writes them to `client-classes` in the runtime directory, as lines of `CIDR alias`.
struct ClientClasses: Equatable {
    private struct Network: Equatable {
        let range: AddressRange
        let alias: [UInt8]
    }

    static let fileName = "client-classes"

    /// The longest prefixes come first.
    private let networks: [Network]

    /// - Throws: for any wrong line. Without it a client would get the alias of a wider network.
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

    /// The alias of the narrowest network that has the client, in four bytes.
    func alias(of client: SocketAddress) -> [UInt8]? { networks.first { $0.range.contains(client) }?.alias }
}

extension SocketAddress {
    /// Whether the address is in 127.128.0.0/9, where the aliases lie.
    public var isAlias: Bool {
        if case .ipv4(let bytes, _) = self { bytes[0] == 127 && bytes[1] >= 128 } else { false }
    }

    /// A client of the unix socket counts as 127.0.0.1.
    fileprivate var octets: [UInt8] {
        switch self {
        case .ipv4(let bytes, _), .ipv6(let bytes, _, _): bytes
        case .unix: [127, 0, 0, 1]
        }
    }
}

/// The classes of each member's local clients: `loopback-classes` has lines of `member CIDR alias`.
struct LoopbackClasses {
    static let fileName = "loopback-classes"
    private static let ranges = ["127.0.0.0/8", "::1/128"].compactMap { AddressRange($0[...]) }

    /// Empty while the rules need no classes.
    private(set) var members: [String: ClientClasses] = [:]

    init(_ text: String) throws(Failure) {
        let lines = Dictionary(grouping: text.split(separator: "\n")) { String($0.prefix { $0 != " " }) }
        for (member, own) in lines {
            members[member] = try ClientClasses(
                own.map { $0.dropFirst(member.count) }.joined(separator: "\n"))
        }
    }

    static func covers(_ client: SocketAddress) -> Bool { ranges.contains { $0.contains(client) } }
}

/// The agent's files of classes.
struct ClientClassFile {
    private var ordinary: WatchedFile<ClientClasses>
    private var loopback: WatchedFile<LoopbackClasses>

    init(in runtimeDirectory: String) {
        ordinary = WatchedFile("\(runtimeDirectory)/\(ClientClasses.fileName)", ClientClasses.init)
        loopback = WatchedFile("\(runtimeDirectory)/\(LoopbackClasses.fileName)", LoopbackClasses.init)
    }

    /// - Parameter node: the member whose proxy has brought the client; nil for this one.
    mutating func alias(of client: SocketAddress, through node: String?) throws(Failure) -> [UInt8] {
        var path = ordinary.path
        do throws(Failure) {
            var classes = try ordinary.value()
            // An agent of release 0.4 writes no such file.
            if let node, LoopbackClasses.covers(client), Files.exists(loopback.path) {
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
