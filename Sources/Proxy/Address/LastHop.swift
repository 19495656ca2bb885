internal import Platform
internal import Synchronization

/// Marks a session that another proxy has brought.
struct Arrival: Equatable, Sendable {
    /// The node that the client connected to.
    let node: String
    /// 0 for a standby.
    let epoch: UInt64
    /// The first proxy waits to hear whether the local Postgres takes the client.
    var owesVerdict = true
}

/// How the proxy beside the server takes a client from another proxy.
///
/// It serves such a client only to its own Postgres, and never holds it: it declines, and the first proxy
/// holds the client and tries again, here or at the next primary.
extension Session {
    func challenge(for purpose: ProxyPurpose) {
        guard worker.entrance == .port(purpose) else { return move(to: .port(purpose)) }
        closeServer()
        let nonce = (0..<HopRequest.nonceLength / 8).flatMap { _ in
            withUnsafeBytes(of: UInt64.random(in: 0...UInt64.max)) { Array($0) }
        }
        guard (try? Sockets.write(client.fd, [HopRequest.challenge] + nonce)) == .bytes(1 + nonce.count)
        else {
            return end()
        }
        received.removeFirst(HopRequest.length)
        stage = .challenged(nonce: nonce)
        setTimer(.after(Limit.connect)) { session in
            session.worker.count(.silent)
            session.end()
        }
        examine()
    }

    /// Proxies know one port of each other, but a session needs a worker with the rules of its own port.
    private func move(to entrance: Entrance) {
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
        switch HopHeader.parse(received, nonce: nonce, keys: settings.keys) {
        case .incomplete: worker.noteUnfinished(self)
        case .invalid(let why): refuseHeader(why)
        case .header(let header, _) where header.member != settings.node:
            refuseHeader("the connection is meant for \(header.member), but this node is \(settings.node)")
        case .header(let header, _) where header.purpose != worker.purpose:
            refuseHeader("the connection is meant for another proxy port")
        case .header(let header, let length):
            received.removeFirst(length)
            (peer, arrival) = (header.client, Arrival(node: header.node, epoch: header.epoch))
            stage = .startup
            wantClient(.read)
            examine()
        }
    }

    private func refuseHeader(_ why: String) {
        worker.refusedHeader(from: peer, why)
        decline(why)
    }

    func connectArrived(_ arrival: Arrival) {
        guard let local = worker.hopSettings?.server else {
            return decline("that proxy knows of no Postgres on its own node")
        }
        // The other node's agent has chosen this standby, as it does when its clients come directly.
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
        // During a drain the first proxy brings only what may be a cancel, and sessions that it has parked.
        guard !route.validUntil.isPast || worker.keeper.isHolding else {
            return decline("its Postgres is not accepting new clients at the moment")
        }
        target = route.target
        connectFromAlias(to: route.target.address)
    }

    /// Tells the first proxy that all further bytes are for the client.
    func acceptArrival() {
        guard arrival?.owesVerdict == true else { return }
        arrival?.owesVerdict = false
        // A connection that has failed is noticed at the next read or write.
        _ = try? Sockets.write(client.fd, [HopRequest.accepted])
    }

    /// Ends the session. After the verdict the first proxy sees a server that closes without a word.
    func decline(_ reason: String) {
        if arrival?.owesVerdict != false {
            // Without the reason the first proxy still sees the close.
            _ = try? Sockets.write(client.fd, [HopRequest.declined] + reason.utf8)
        }
        end()
    }
}
