internal import Glibc
internal import Platform
internal import Synchronization

/// The steps by which a session connects to its server. While no server is available, the client is *held*:
/// it waits in the worker's queue for a limited time.
extension Session {
    /// Connects the session to the server of the current route, or makes the session wait if no server is
    /// available.
    ///
    /// - Parameter asProbe: true to try even though the worker's last attempt to connect failed.
    func tryConnect(asProbe: Bool = false) {
        guard isWaiting else { return }
        if let arrival { return connectArrived(arrival) }
        let now = BootClock.now()
        let open = worker.keeper.bars(self) ? nil : worker.directive.target(forNewSessionsAt: now)
        let draining = unread == nil ? kept?.move?.drainingPrimary : worker.keeper.excusingPrimary
        guard let target = open ?? (draining == worker.directive.target ? draining : nil),
            asProbe || !worker.isFailing
        else {
            clearedScopes = []
            return hold()
        }
        if !asProbe, let certificate = worker.tls.freshCertificate(of: target, for: self) {
            return startClientHandshake(showing: certificate)
        }
        if followed == nil, let startup = packet == .session ? received : greeting?.login,
            !worker.keeper.admits(self, with: startup)
        {
            hold()
            // This session was chosen to test the server for all waiting sessions, but must itself wait for a
            // connection slot. Wake the others, so that one of them tries instead.
            if asProbe { worker.admitWaiting() }
            return
        }
        self.target = target
        if let pooler = pooler(beside: target) { return connect(to: pooler) }
        if case .route(let route) = worker.directive, route.keepsAddresses {
            return connect(keepingAddressBy: route)
        }
        connect(to: target.address)
    }

    func connect(to address: SocketAddress) {
        serverAddress = address
        do {
            try awaitConnection(try Sockets.connect(to: address))
        } catch {
            worker.counters.noteFailure(error)
            connectFailed("\(error)")
        }
    }

    func awaitConnection(_ fd: Int32) throws(SystemError) {
        server = WatchedSocket(fd: fd)
        try Sockets.setKeepalive(fd, seconds: worker.directive.serverSilenceSeconds)
        stage = .connecting
        let limit = BootClock.now() + ProxyLimits.connect
        setTimer(min(limit, holdUntil ?? .never)) { session in
            // The client's time to wait ran out before the connect timeout. That is no failure of the server,
            // so it must not overwrite the last recorded connection error.
            if !limit.isPast { return session.giveUpHolding() }
            let address = session.serverAddress.map { "\($0)" } ?? ""
            let text = "\(address): no answer within \(ProxyLimits.connect.wholeSeconds) s"
            session.connectFailed("\(SystemError(call: "connect", code: ETIMEDOUT, detail: text))")
        }
        wantServer(.write)
    }

    func connectFailed(_ error: String) {
        if arrival != nil { return decline(error) }
        if case .cancel(let request) = packet {
            withdrawCancel()
            return cancelNext(request)
        }
        closeServer()
        // The session is queued before the failure is reported, so that the worker's retry finds it waiting.
        hold()
        worker.connectFailed(error)
    }

    /// Queues the session until a server is available. The session is ended or refused instead if it may not
    /// wait, for example because too many clients are waiting already.
    func hold() {
        if packet.isCancel { return end() }
        // Give the connection slot back. By the next attempt, other sessions that are moving to a new primary
        // may need it.
        if slot != nil, kept == nil { (slot, clearedScopes) = (nil, []) }
        if arrival != nil { return decline("the primary has changed") }
        if SpecialHoldReason.refusesAtOnce(worker.holdReason) {
            return refuse(.nowhere(worker.purpose, worker.holdReason))
        }
        // A session that is moving to a new primary has its own deadline, and does not count against the
        // limit on waiting clients.
        if holdUntil == nil, kept == nil {
            let limit = worker.options.holdLimit
            if worker.counters.held.add(1, ordering: .relaxed).newValue > limit {
                worker.counters.held.subtract(1, ordering: .relaxed)
                let why = "the proxy's queue of clients that wait for one is full (\(limit) clients)"
                return refuse(.nowhere(worker.purpose, why, kind: .crowded))
            }
            holdUntil = BootClock.now() + worker.options.holdTime
        }
        if unread == nil, worker.keeper.mayFindCancel(in: self) {
            unread = .init(in: worker.cancelHandler.unread)
        }
        if let certificate = worker.tls.certificateDuringDrain(for: self) {
            return startClientHandshake(showing: certificate)
        }
        stage = .waiting
        worker.enqueue(self)
        setTimer(holdUntil) { $0.giveUpHolding() }
    }

    /// Refuses the client, whose time to wait has run out. During an upgrade of PostgreSQL the wait is
    /// extended instead, as long as the agent is connected or was connected so recently that it may be
    /// restarting.
    private func giveUpHolding() {
        let (reason, time) = (worker.holdReason, worker.options.holdTime)
        let hasAgent = worker.counters.agentSeenAt.load(ordering: .relaxed) > BootClock.now() - time
        guard SpecialHoldReason(rawValue: reason) == .patient, time > .zero, hasAgent else {
            return refuse(.nowhere(worker.purpose, reason))
        }
        holdUntil = BootClock.now() + time
        setTimer(holdUntil) { $0.giveUpHolding() }
    }

    /// Counts the session as waiting until `end`. It is used for a wait that began in another worker, or
    /// before the proxy re-executed itself.
    func resumeHolding(until end: Deadline) {
        holdUntil = end
        worker.counters.held.add(1, ordering: .relaxed)
    }

    /// Stops counting the session among the clients that wait for a server.
    func release() {
        if holdUntil == nil { return }
        holdUntil = nil
        worker.counters.held.subtract(1, ordering: .relaxed)
    }
}
