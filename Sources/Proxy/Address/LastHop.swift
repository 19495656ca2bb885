internal import Platform
internal import Synchronization

/// Describes a client that another proxy has forwarded to this proxy.
struct ForwardedClientOrigin: Equatable, Sendable {
    /// The name of the node to whose proxy the client connected.
    let node: String
    /// The epoch (election term) of the primary that the forwarding proxy expects; 0 for a standby.
    let epoch: UInt64
    /// Whether the forwarding proxy is still waiting to learn if this proxy accepts or declines the client.
    var owesVerdict = true
}

/// The steps by which the proxy on the server's machine accepts a client that another proxy forwards.
///
/// This proxy connects such a client only to its local Postgres, and never makes the client wait. If Postgres
/// is not available, this proxy declines. The forwarding proxy then keeps the client waiting and retries,
/// here or at the next primary.
extension Session {
    func challenge(for purpose: ProxyPurpose) {
        guard worker.entrance == .port(purpose) else { return move(to: .port(purpose)) }
        closeServer()
        let nonce = (0..<ForwardingRequest.nonceLength / 8).flatMap { _ in
            withUnsafeBytes(of: UInt64.random(in: 0...UInt64.max)) { Array($0) }
        }
        guard
            (try? Sockets.write(client.fd, [ForwardingRequest.challenge] + nonce)) == .bytes(1 + nonce.count)
        else {
            return end()
        }
        received.removeFirst(ForwardingRequest.length)
        stage = .challenged(nonce: nonce)
        setTimer(.after(ProxyLimits.connect)) { session in
            session.worker.count(.silent)
            session.end()
        }
        examine()
    }

    /// Transfers the session to a worker of another port. Proxies forward all clients to the same port, but a
    /// session must be handled by a worker for its own purpose (writes or reads).
    private func move(to entrance: ClientListener) {
        let (record, cancelHandler) = (pack(), worker.cancelHandler)
        worker.counters.sessions.add(1, ordering: .relaxed)
        worker.forget(self)
        cancelHandler.loop.post {
            cancelHandler.workers.filter { $0.entrance == entrance }.randomElement()?.adopt([record])
        }
    }

    func examineHeader(nonce: [UInt8]) {
        guard !received.isEmpty else { return }
        guard let settings = worker.hopSettings else {
            return decline(
                "that proxy has not yet received from its agent the key that proxies use to "
                    + "authenticate each other")
        }
        switch ForwardedClientHeader.parse(received, nonce: nonce, keys: settings.keys) {
        case .incomplete: worker.noteUnfinished(self)
        case .invalid(let why): refuseHeader(why)
        case .header(let header, _) where header.member != settings.node:
            refuseHeader("the connection is meant for \(header.member), but this node is \(settings.node)")
        case .header(let header, _) where header.purpose != worker.purpose:
            refuseHeader("the connection is meant for another proxy port")
        case .header(let header, let length):
            received.removeFirst(length)
            (peer, arrival) = (header.client, ForwardedClientOrigin(node: header.node, epoch: header.epoch))
            stage = .startup
            wantClient(.read)
            examine()
        }
    }

    private func refuseHeader(_ why: String) {
        worker.refusedHeader(from: peer, why)
        decline(why)
    }

    func connectArrived(_ arrival: ForwardedClientOrigin) {
        guard let local = worker.hopSettings?.server else {
            return decline("that proxy knows of no Postgres on its own node")
        }
        // No route is checked for a standby. The forwarding node's agent has chosen this standby, just as it
        // does when its proxy connects to standbys directly.
        if arrival.epoch == 0, worker.purpose == .reads {
            target = ProxyTarget(epoch: 0, address: local)
            return connectFromAlias(to: local)
        }
        guard let route = worker.primaryRoute, route.target.epoch == arrival.epoch,
            route.member == worker.hopSettings?.node
        else {
            return decline(
                "its Postgres is not the writable primary that the forwarding proxy expects "
                    + "(term \(arrival.epoch))")
        }
        // An expired route is accepted while a switchover pauses the sessions. At that time the other proxy
        // forwards only possible cancel requests, and sessions that it had disconnected ahead of the
        // switchover.
        guard !route.validUntil.isPast || worker.keeper.isHolding else {
            return decline("its Postgres is not accepting new clients at the moment")
        }
        target = route.target
        connectFromAlias(to: route.target.address)
    }

    /// Tells the forwarding proxy that the client is accepted, so that all further bytes are for the client.
    func acceptArrival() {
        guard arrival?.owesVerdict == true else { return }
        arrival?.owesVerdict = false
        // A failed write is ignored. The broken connection is noticed at the next read or write.
        _ = try? Sockets.write(client.fd, [ForwardingRequest.accepted])
    }

    /// Sends the forwarding proxy the reason why the client is declined, and ends the session. If the client
    /// was already accepted, no reason is sent, and the forwarding proxy only sees the connection close.
    func decline(_ reason: String) {
        if arrival?.owesVerdict != false {
            // A failed write is ignored. The forwarding proxy still sees the connection close.
            _ = try? Sockets.write(client.fd, [ForwardingRequest.declined] + reason.utf8)
        }
        end()
    }
}
