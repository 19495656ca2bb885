import Glibc
import Platform

/// An incoming connection that has not completed the handshake, so that the peer's identity is not known yet.
struct UnauthenticatedConnection {
    let link: PeerLink
    /// The source IP address, without the port. `PeerLimits.strangersPerAddress` counts connections by this
    /// value.
    let host: String
    let connection: ConnectionID
}

/// Accepts incoming connections from peers, and protects the agent against connection floods.
extension PeerNetwork {
    /// The maximum number of connections that are accepted each time a listening socket becomes readable.
    /// Further connections wait for the next iteration of the event loop.
    private static let acceptsPerTurn = 64
    /// How long to stop accepting connections when the process is out of descriptors or memory, or when the
    /// port is flooded.
    private static let acceptPause: Duration = .milliseconds(100)

    /// Starts listening for connections from peers.
    ///
    /// - Throws: A `PeerListenError`, which names the address and the port.
    public func start() throws(PeerListenError) {
        let addresses = SocketAddress.listening(on: listenOn.host, port: listenOn.port)
        guard !addresses.isEmpty else {
            let reason = "listen_address must be * or a numeric address"
            throw PeerListenError(endpoint: listenOn, reason: reason, isInUse: false)
        }
        do throws(SystemError) {
            for address in addresses {
                let listener = try Sockets.listen(on: address)
                listeners.append(listener)
                try loop.watch(listener, .read) { [weak self] _ in self?.acceptAll(listener) }
            }
        } catch {
            stopListening()
            throw PeerListenError(endpoint: listenOn, reason: error.reason, isInUse: error.code == EADDRINUSE)
        }
    }

    func stopListening() {
        for listener in listeners {
            loop.unwatch(listener)
            Glibc.close(listener)
        }
        listeners = []
    }

    private func acceptAll(_ listener: Int32) {
        do {
            for _ in 0..<PeerNetwork.acceptsPerTurn {
                guard !isClosed, let accepted = try Sockets.accept(listener) else { return }
                welcome(accepted.fd, from: accepted.peer)
                guard accepts.admits(limits.acceptsPerSecond, at: BootClock.now()) else {
                    return pauseAccepting(listener)
                }
            }
        } catch {
            Log.error(
                "cannot accept connections from other members, and will try again shortly",
                [("reason", error.reason)])
            pauseAccepting(listener)
        }
    }

    /// Stops accepting connections on `listener` for `acceptPause`. The event loop must ignore the socket
    /// during the pause, because pending connections keep it readable and the loop would spin.
    private func pauseAccepting(_ listener: Int32) {
        loop.change(listener, [])
        loop.after(PeerNetwork.acceptPause) { [weak self] in
            guard let self, self.listeners.contains(listener) else { return }
            self.loop.change(listener, .read)
        }
    }

    private func welcome(_ socket: Int32, from address: SocketAddress?) {
        let host = address?.host ?? "?"
        guard mayGreet(host) else {
            Glibc.close(socket)
            return
        }
        makeRoom(for: host)
        lastConnection += 1
        let connection = ConnectionID(lastConnection)
        let link = begin(socket, direction: .incoming(connection), remote: address.map { "\($0)" } ?? host)
        guard let link else { return }
        pendingIncomingLinks.append(UnauthenticatedConnection(link: link, host: host, connection: connection))
        setGreetingDeadline(of: link)
        link.advance(into: readBuffer)
    }

    /// Returns whether the rate limit allows a TLS handshake with `host`. Addresses that this agent itself
    /// connects to have a separate quota, so that a flood from other addresses cannot keep real peers from
    /// reconnecting.
    ///
    /// The quota for other addresses is reduced to a quarter if this agent uses a certificate, because each
    /// handshake then costs a signature.
    private func mayGreet(_ host: String) -> Bool {
        let now = BootClock.now()
        return isDialled(host)
            ? greetingsOfPeers.admits(limits.greetingsPerSecond, at: now)
            : greetings.admits(limits.greetingsPerSecond / (tls.end == nil ? 1 : 4), at: now)
    }

    private func isDialled(_ host: String) -> Bool {
        dialers.values.contains { $0.addresses.contains { $0.host == host } }
    }

    /// Closes an unfinished incoming connection if their number has reached the limit for `host` or the
    /// overall limit. The oldest is closed, because a genuine peer completes the handshake in milliseconds.
    /// For the overall limit, connections from unknown addresses are closed before those from the addresses
    /// of peers.
    private func makeRoom(for host: String) {
        let sameHost = pendingIncomingLinks.filter { $0.host == host }
        if sameHost.count >= limits.strangersPerAddress {
            sameHost.first?.link.end(
                .lost(
                    "this unauthenticated connection was closed to make room for a newer one from the "
                        + "same address"))
        }
        if pendingIncomingLinks.count >= limits.strangers {
            let oldest = pendingIncomingLinks.first { !isDialled($0.host) } ?? pendingIncomingLinks.first
            oldest?.link.end(.lost("this unauthenticated connection was closed to make room for a newer one"))
        }
    }
}
