internal import Platform

/// How a session handles a client's CancelRequest.
extension Session {
    func cancel(_ request: CancelRequest) {
        wantClient([])
        received = CancelRequest.packet(received, passedOn: false)
        translate(request) { session, request in
            session.unread = nil
            // A request that another proxy forwarded is always meant for the primary.
            guard request.isPassedOn || session.worker.purpose == .writes else {
                return session.cancelRead(request)
            }
            session.cancelling = session.worker.primaryRoute.map { [$0.target] } ?? []
            session.cancelNext(request)
        }
    }

    /// Handles a cancel request on the read port. The session to be cancelled may belong to another worker,
    /// and may use a server that the directive no longer names.
    private func cancelRead(_ request: CancelRequest) {
        stage = .cancelling
        setTimer(nil)
        worker.findServersOfSessions { [id, worker] servers in
            guard let session = worker.sessions[id] else { return }
            session.cancelling = worker.serversForReadCancel(servers)
            session.cancelNext(request)
        }
    }

    /// Sends the cancel request to the next server that it could be for, or ends the session if no server is
    /// left.
    func cancelNext(_ request: CancelRequest) {
        closeServer()
        setTimer(nil)
        guard !cancelling.isEmpty else { return end() }
        let next = cancelling.removeFirst()
        target = next
        // A standby can get the request at once. No commit waits for replication on a standby, and Postgres
        // ignores a cancel request for a backend that it does not have.
        if next.isStandby { return connect(to: next.address) }
        // A pooler can get the request at once too. The pooler then sends its own cancel request through the
        // Unix socket of its local proxy, which protects the session at that point.
        if let pooler = pooler(beside: next) { return connect(to: pooler) }
        stage = .cancelling
        worker.cancelHandler.handle(
            CancelHandler.PendingCancel(
                session: id, worker: worker, request: request, key: givenKey, connection: cancelDestination,
                primary: next))
    }

    /// Reports that the server never got the cancel request, so that the session to be cancelled can stop
    /// holding back its replies.
    func withdrawCancel() {
        if let cancelled { worker.cancelHandler.withdrawn(from: cancelled) }
        cancelled = nil
    }

    func decide(_ verdict: CancelHandler.CancelDestination) {
        guard let target else { return }
        switch verdict {
        case .nowhere: end()
        case .server(let connection):
            cancelled = connection
            connect(to: target.address)
        case .proxy(let client):
            received = CancelRequest.packet(received, passedOn: true)
            // If Postgres sees the session coming from an alias (a loopback address that stands for a
            // client's network), the session belongs to the proxy on the primary's machine.
            let last = client.isAlias ? worker.primaryRoute?.proxy : nil
            guard let proxy = last ?? worker.options.ports[.writes].map(client.withPort) else { return end() }
            connect(to: proxy)
        }
    }

    /// Whether the cancel request must be sent to the server inside TLS. If the client encrypted its cancel
    /// key, the key is also encrypted on the way to Postgres. Other proxies accept the request only
    /// unencrypted.
    var sendsCancelInsideTLS: Bool { clientTLS != nil && (cancelled != nil || target?.isStandby == true) }

    /// Sends the cancel request on the open connection, and waits for the server to close that connection.
    func signal() {
        // A standby that was promoted after it was chosen must not get the request. A commit there may be
        // waiting for synchronous standbys, and no session is holding back its replies.
        guard let server, let target, !target.isStandby || worker.current(target) == target,
            received.withUnsafeBytes({ toServer.write($0, to: server.fd, through: serverTLS) }) == .goOn,
            !toServer.isBlocked
        else { return signalLost() }
        stage = .signalling
        let limit = target.isStandby ? ProxyLimits.connect : ProxyLimits.startup
        setTimer(.after(limit)) { $0.signalLost() }
        wantServer(.read)
    }

    /// Handles a failure after which it is unknown whether the server has signalled the backend, or still
    /// will. On a standby that is harmless, so the next server is tried. Otherwise this session ends.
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

extension RelayWorker {
    /// Collects the servers of the sessions of all workers of this worker's port.
    ///
    /// - Parameter done: called on this worker's thread, and never before this method returns.
    fileprivate func findServersOfSessions(_ done: @escaping @Sendable ([ProxyTarget]) -> Void) {
        cancelHandler.loop.post { [self] in
            let workers: [RelayWorker] = cancelHandler.workers.filter { $0.entrance == entrance }
            WorkerAnswerCollector<Set<ProxyTarget>>.run(workers.count, on: loop) { index, answer in
                let worker: RelayWorker = workers[index]
                worker.loop.post { answer(Set(worker.sessions.values.lazy.compactMap(\.target))) }
            } _: { servers in
                done(servers.flatMap { $0 })
            }
        }
    }

    /// Returns the servers that a cancel request on the read port may be for, in the order in which they get
    /// it: the standbys among `serversOfSessions`, then the other standbys, and the primary last.
    fileprivate func serversForReadCancel(_ serversOfSessions: [ProxyTarget]) -> [ProxyTarget] {
        let here: Set<ProxyTarget> = Set(serversOfSessions.compactMap(current))
        let elsewhere: [ProxyTarget] = directive.targets.compactMap(current).filter { !here.contains($0) }
        return (Array(here) + elsewhere).sorted { $0.epoch < $1.epoch }
    }
}
