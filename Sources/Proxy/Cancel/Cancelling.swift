internal import Platform

/// How a session handles a client's CancelRequest.
extension Session {
    func cancel(_ request: CancelRequest) {
        wantClient([])
        received = CancelRequest.packet(received, passedOn: false)
        translate(request) { session, request in
            let worker = session.worker
            session.unread = nil
            // Another proxy passes on only what is meant for the primary.
            session.cancelling =
                request.isPassedOn ? worker.primaryRoute.map { [$0.target] } ?? [] : worker.cancellable
            session.cancelNext(request)
        }
    }

    /// Turns to the next server that could be meant.
    func cancelNext(_ request: CancelRequest) {
        closeServer()
        setTimer(nil)
        guard !cancelling.isEmpty else { return end() }
        let next = cancelling.removeFirst()
        target = next
        // No commit waits for replication on a standby, and a server ignores a cancel that is not meant for
        // it.
        if next.isStandby { return connect(to: next.address) }
        // The pooler's own cancel comes back to us by the unix socket.
        if let pooler = pooler(beside: next) { return connect(to: pooler) }
        stage = .cancelling
        worker.cancelHandler.take(
            CancelHandler.Cancel(
                session: id, worker: worker, request: request, key: givenKey, connection: cancelDestination,
                primary: next))
    }

    /// The server never got the cancel, so no session needs to hold anything back.
    func withdrawCancel() {
        if let cancelled { worker.cancelHandler.withdrawn(from: cancelled) }
        cancelled = nil
    }

    func decide(_ verdict: CancelHandler.Verdict) {
        guard let target else { return }
        switch verdict {
        case .nowhere: end()
        case .server(let connection):
            cancelled = connection
            connect(to: target.address)
        case .proxy(let client):
            received = CancelRequest.packet(received, passedOn: true)
            // A session that comes from an alias belongs to the proxy beside the primary.
            let last = client.isAlias ? worker.primaryRoute?.proxy : nil
            guard let proxy = last ?? worker.options.ports[.writes].map(client.withPort) else { return end() }
            connect(to: proxy)
        }
    }

    /// A key that the client has encrypted goes to Postgres encrypted too. Other proxies take it only in
    /// clear.
    var sendsCancelInsideTLS: Bool { clientTLS != nil && (cancelled != nil || target?.isStandby == true) }

    func signal() {
        // A standby may have become the primary since it was chosen, and commits there wait for standbys.
        guard let server, let target, !target.isStandby || worker.current(target) == target,
            received.withUnsafeBytes({ toServer.write($0, to: server.fd, through: serverTLS) }) == .goOn,
            !toServer.isBlocked
        else { return signalLost() }
        stage = .signalling
        let limit = target.isStandby ? Limit.connect : Limit.startup
        setTimer(.after(limit)) { $0.signalLost() }
        wantServer(.read)
    }

    /// Whether the signal was sent, or still will be, is not known. At a standby that does no harm, and
    /// another server may be meant.
    private func signalLost() {
        guard target?.isStandby == true, case .cancel(let request) = packet else { return end() }
        cancelNext(request)
    }

    func readSignalled() {
        guard let server else { return }
        switch try? Sockets.read(server.fd, into: worker.buffer) {
        case .bytes, .wouldBlock: return
        case .closed:
            if let cancelled { worker.cancelHandler.delivered(to: cancelled) }
            cancelled = nil
            if case .cancel(let request) = packet { cancelNext(request) }
        case nil: signalLost()
        }
    }
}
