import Glibc
import Platform

/// An incoming link that has not said hello.
struct Stranger {
    let link: Link
    /// Without the port: what the limit per address counts.
    let host: String
    let connection: ConnectionID
}

extension PeerNetwork {
    /// Connections that are taken per readiness of a listener; more wait for the next round of the loop.
    private static let acceptsPerTurn = 64
    /// How long a listener rests when the process is out of descriptors or memory, or the port is flooded.
    private static let acceptPause: Duration = .milliseconds(100)

    /// Begins to listen.
    ///
    /// - Throws: `PeerListenError`, which names the address and the port.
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
                    return rest(listener)
                }
            }
        } catch {
            Log.error(
                "cannot accept connections from other members, and will try again shortly",
                [("reason", error.reason)])
            rest(listener)
        }
    }

    /// Leaves waiting connections alone for a moment. They keep the listener readable, so that a loop which
    /// watched it would spin.
    private func rest(_ listener: Int32) {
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
        strangers.append(Stranger(link: link, host: host, connection: connection))
        setGreetingDeadline(of: link)
        link.advance(into: readBuffer)
    }

    /// A flood from anywhere must not use up what peers need to come back: whoever is at an address that
    /// we dial ourselves is counted apart. A certificate costs us a signature for each.
    private func mayGreet(_ host: String) -> Bool {
        let now = BootClock.now()
        return isDialled(host)
            ? greetingsOfPeers.admits(limits.greetingsPerSecond, at: now)
            : greetings.admits(limits.greetingsPerSecond / (tls.end == nil ? 1 : 4), at: now)
    }

    private func isDialled(_ host: String) -> Bool {
        dialers.values.contains { $0.addresses.contains { $0.host == host } }
    }

    /// An honest stranger is done in milliseconds, so the one that has stood there longest is the one to
    /// send away; but before those at addresses of peers any other.
    private func makeRoom(for host: String) {
        let sameHost = strangers.filter { $0.host == host }
        if sameHost.count >= limits.strangersPerAddress {
            sameHost.first?.link.end(
                .lost(
                    "this unauthenticated connection was closed to make room for a newer one from the "
                        + "same address"))
        }
        if strangers.count >= limits.strangers {
            let oldest = strangers.first { !isDialled($0.host) } ?? strangers.first
            oldest?.link.end(.lost("this unauthenticated connection was closed to make room for a newer one"))
        }
    }
}
