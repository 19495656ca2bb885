public import Platform

/// The settings that a proxy needs in order to forward clients to another proxy, and to accept clients that
/// other proxies forward. The agent sends them only while the `pg_hba.conf` rules depend on the clients'
/// addresses.
public struct ProxyForwardingSettings: Hashable, Sendable {
    /// A key with which proxies authenticate each other. It is derived from the cluster's key, which can't be
    /// recovered from it. Its description is a placeholder, so that the key never appears in a log.
    public struct Key: Hashable, Sendable, CustomStringConvertible {
        let hex: String

        init(hex: String) { self.hex = hex }

        /// Derives the proxies' key from the cluster's key. Returns nil if OpenSSL fails.
        public init?(derivedFrom clusterKey: String) {
            let purpose = Array("matriarch proxy hop 1".utf8)
            guard let code = HMACSHA256.of(purpose, key: Array(clusterKey.utf8)) else { return nil }
            hex = code.hexadecimal
        }

        public var description: String { "(key)" }
    }

    /// The maximum number of keys: the current key, and the previous one during a key rotation.
    static let mostKeys = 2

    /// The name of this node.
    let node: String
    /// The address under which this node's routes name the local Postgres; nil on a node that runs no
    /// Postgres.
    let server: SocketAddress?
    /// The IPv4 address to which the proxy connects in order to reach the local Postgres from an alias (a
    /// loopback address that stands for a client's network).
    let entry: SocketAddress?
    /// The keys for the `ForwardedClientHeader`. The sender signs with every key, and the receiver accepts a
    /// signature by any key, so forwarding still works when only one of the two proxies has a rotated key.
    let keys: [Key]

    public init(node: String, server: SocketAddress?, entry: SocketAddress?, keys: [Key]) {
        (self.node, self.server, self.entry) = (node, server, entry)
        self.keys = Array(keys.prefix(Self.mostKeys))
    }

    init?(fields: KeyValueFields) {
        guard let node = fields["node"], let keys = fields["keys"] else { return nil }
        self.init(
            node: node, server: fields["server"].flatMap { SocketAddress($0) },
            entry: fields["entry"].flatMap { SocketAddress($0) },
            keys: keys.split(separator: ",").map { Key(hex: String($0)) })
    }

    var text: String {
        "node=\(node)" + (server.map { " server=\($0)" } ?? "") + (entry.map { " entry=\($0)" } ?? "")
            + " keys=\(keys.map(\.hex).joined(separator: ","))"
    }
}
