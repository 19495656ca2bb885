public import Platform

/// What a proxy needs to send clients to another proxy, and to take theirs. The agent sends it only while the
/// access rules depend on addresses.
public struct HopSettings: Hashable, Sendable {
    /// A key of the proxies. It reveals nothing of the cluster's key, and prints as nothing.
    public struct Key: Hashable, Sendable, CustomStringConvertible {
        let hex: String

        init(hex: String) { self.hex = hex }

        /// - Returns: nil when OpenSSL fails.
        public init?(derivedFrom clusterKey: String) {
            let purpose = Array("matriarch proxy hop 1".utf8)
            guard let code = MessageCode.of(purpose, key: Array(clusterKey.utf8)) else { return nil }
            hex = code.hexadecimal
        }

        public var description: String { "(key)" }
    }

    /// The current key and the former one.
    static let mostKeys = 2

    /// The name of this node.
    let node: String
    /// The local Postgres, as this node's routes name it; nil on a witness.
    let server: SocketAddress?
    /// The IPv4 address at which the local Postgres can be reached from an alias.
    let entry: SocketAddress?
    /// A header is signed with each key and accepted under any, so the two ends may differ by a rotation.
    let keys: [Key]

    public init(node: String, server: SocketAddress?, entry: SocketAddress?, keys: [Key]) {
        (self.node, self.server, self.entry) = (node, server, entry)
        self.keys = Array(keys.prefix(Self.mostKeys))
    }

    init?(fields: Fields) {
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
