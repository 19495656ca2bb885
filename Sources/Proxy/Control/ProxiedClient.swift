public import Platform

/// One session that a proxy has with the primary.
public struct ProxiedClient: Hashable, Sendable {
    /// The client's end of the connection as Postgres sees it.
    public let seenAs: SocketAddress
    /// The client's true address; `.unix` for a client of a proxy's unix socket.
    public let client: SocketAddress
    /// The node that the client connected to; nil for this proxy's own.
    public let node: String?

    var word: String { "\(seenAs),\(client.word)" + (node.map { ",\($0)" } ?? "") }

    /// The entries from `start` on that fit into one packet.
    static func page(of all: [ProxiedClient], from start: Int) -> [ProxiedClient] {
        var bytes = 0
        return Array(
            all.dropFirst(start).prefix {
                bytes += $0.word.utf8.count + 1
                return bytes <= Message.listLimit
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
    /// This session's end of its connection to the server.
    var seenAs: SocketAddress? {
        if knownSeenAs == nil { knownSeenAs = server.flatMap { Sockets.localAddress($0.fd) } }
        return knownSeenAs
    }
}

extension Worker {
    /// Calls `done` on the worker's thread with the sessions that are connected to the primary itself.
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
