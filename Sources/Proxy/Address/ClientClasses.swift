internal import Glibc
public import Platform

/// The networks that the access rules tell apart, each with the alias that stands for it in Postgres.
///
/// The agent writes them to `client-classes` in the runtime directory, as lines of `CIDR alias`.
struct ClientClasses: Equatable {
    struct Unusable: Error, Equatable, CustomStringConvertible {
        let description: String
    }

    private struct Network: Equatable {
        let bytes: [UInt8]
        let prefix: Int
        let alias: [UInt8]

        func contains(_ address: [UInt8]) -> Bool {
            let (whole, rest) = prefix.quotientAndRemainder(dividingBy: 8)
            guard address.count == bytes.count, address[..<whole] == bytes[..<whole] else { return false }
            return rest == 0 || (address[whole] ^ bytes[whole]) >> (8 - rest) == 0
        }
    }

    static let fileName = "client-classes"
    static let mostBytes = 1 << 20
    private static let mappedPrefix = [UInt8](repeating: 0, count: 10) + [0xFF, 0xFF]

    /// The longest prefixes come first.
    private let networks: [Network]

    /// - Throws: for any wrong line. Without it a client would get the alias of a wider network.
    init(_ text: String) throws(Unusable) {
        var networks: [Network] = []
        for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
        where !line.isEmpty {
            guard let network = Self.network(line) else {
                throw Unusable(
                    description: "line \(index + 1) is not a network and an alias in 127.128.0.0/9")
            }
            networks.append(network)
        }
        self.networks = networks.sorted { $0.prefix > $1.prefix }
    }

    private static func network(_ line: Substring) -> Network? {
        let words = line.split(separator: " ")
        guard words.count == 2 else { return nil }
        let parts = words[0].split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let bytes = SocketAddress(host: String(parts[0]), port: 0)?.octets,
            let prefix = Int(parts[1]), (0...8 * bytes.count).contains(prefix),
            let alias = SocketAddress(host: String(words[1]), port: 0), alias.isAlias
        else { return nil }
        return Network(bytes: bytes, prefix: prefix, alias: alias.octets)
    }

    /// The alias of the narrowest network that has the client, in four bytes.
    func alias(of client: SocketAddress) -> [UInt8]? {
        let octets = client.octets
        let address = octets.starts(with: Self.mappedPrefix) ? Array(octets.suffix(4)) : octets
        return networks.first { $0.contains(address) }?.alias
    }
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

/// The file of classes, read again whenever it has changed.
struct ClientClassFile {
    let path: String
    private var known: (stamp: [Int], classes: Result<ClientClasses, ClientClasses.Unusable>)?

    init(in runtimeDirectory: String) { path = "\(runtimeDirectory)/\(ClientClasses.fileName)" }

    mutating func alias(of client: SocketAddress) throws(ClientClasses.Unusable) -> [UInt8] {
        do throws(ClientClasses.Unusable) {
            if let alias = try classes().alias(of: client) { return alias }
            throw .init(description: "no line covers \(client.host)")
        } catch {
            throw .init(description: "the classes of client addresses in \(path) can't be used: \(error)")
        }
    }

    private mutating func classes() throws(ClientClasses.Unusable) -> ClientClasses {
        var status = stat()
        guard stat(path, &status) == 0 else {
            throw .init(description: SystemError(call: "stat", code: errno).reason)
        }
        let stamp = [
            Int(truncatingIfNeeded: status.st_ino), status.st_size, status.st_ctim.tv_sec,
            status.st_ctim.tv_nsec,
        ]
        if let known, known.stamp == stamp { return try known.classes.get() }
        let text: String
        do {
            text = try Files.readText(path, limit: ClientClasses.mostBytes)
        } catch {
            throw .init(description: error.reason)
        }
        let classes = Result { () throws(ClientClasses.Unusable) in try ClientClasses(text) }
        known = (stamp, classes)
        return try classes.get()
    }
}
