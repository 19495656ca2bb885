public import Platform

/// Describes one session that a proxy relays to the primary. It links the address that Postgres sees to the
/// client's real address.
public struct ProxiedClient: Hashable, Sendable {
    /// The address and port from which Postgres sees the session coming.
    public let seenAs: SocketAddress
    /// The client's real address; `.unix` for a client of a proxy's Unix socket.
    public let client: SocketAddress
    /// The node whose proxy the client connected to; nil if the client connected directly to this proxy.
    public let node: String?

    var word: String { "\(seenAs),\(client.word)" + (node.map { ",\($0)" } ?? "") }

    /// Returns as many entries of `all`, from the index `start` on, as fit into one packet of the control
    /// socket.
    static func page(of all: [ProxiedClient], from start: Int) -> [ProxiedClient] {
        var bytes = 0
        return Array(
            all.dropFirst(start).prefix {
                bytes += $0.word.utf8.count + 1
                return bytes <= ProxyControlMessage.listLimit
            })
    }
}

extension ProxiedClient {
    init?(word: Substring) {
        let parts = word.split(separator: ",", maxSplits: 2).map(String.init)
        guard parts.count >= 2, let seenAs = SocketAddress(parts[0]),
            let client = SocketAddress(word: parts[1])
        else { return nil }
        self.init(seenAs: seenAs, client: client, node: parts.dropFirst(2).first)
    }
}

extension Session {
    /// The local address of the session's connection to the server, which the server sees as the client's
    /// address; nil without a connection.
    var seenAs: SocketAddress? {
        if knownSeenAs == nil { knownSeenAs = server.flatMap { Sockets.localAddress($0.fd) } }
        return knownSeenAs
    }
}

extension RelayWorker {
    /// Calls `done` on the worker's thread with the sessions that are connected directly to the primary, and
    /// not to a pooler or another proxy.
    func listClients(_ done: @escaping @Sendable ([ProxiedClient]) -> Void) {
        loop.post { [self] in
            guard let primary = primaryRoute?.target.address else { return done([]) }
            done(
                sessions.values.compactMap { session in
                    guard session.serverAddress == primary, let seenAs = session.seenAs,
                        let peer = session.peer
                    else { return nil }
                    return ProxiedClient(seenAs: seenAs, client: peer, node: session.arrival?.node)
                })
        }
    }
}
