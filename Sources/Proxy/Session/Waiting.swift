internal import Glibc
internal import Platform
internal import Synchronization

/// How a session finds its server, and waits while there is none.
extension Session {
    /// Goes to the primary if there is one, else waits.
    ///
    /// - Parameter asProbe: tries although the last attempt of another session failed.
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
            return greet(showing: certificate)
        }
        if followed == nil, let startup = packet == .session ? received : greeting?.login,
            !worker.keeper.admits(self, with: startup)
        {
            hold()
            // Another session must try in its place.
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
            connectFailed("\(error)")
        }
    }

    func awaitConnection(_ fd: Int32) throws(SystemError) {
        server = Endpoint(fd: fd)
        try Sockets.setKeepalive(fd, seconds: worker.directive.serverSilenceSeconds)
        stage = .connecting
        let limit = BootClock.now() + Limit.connect
        setTimer(min(limit, holdUntil ?? .never)) { session in
            // The end of the hold time says nothing of the server, and must not replace what is known of it.
            if !limit.isPast { return session.giveUpHolding() }
            let address = session.serverAddress.map { "\($0)" } ?? ""
            let text = "\(address): no answer within \(Limit.connect.wholeSeconds) s"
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
        // This comes first, so that the retry finds this session waiting.
        hold()
        worker.connectFailed(error)
    }

    func hold() {
        if packet.isCancel { return end() }
        // By the next attempt other sessions may be absent.
        if slot != nil, kept == nil { (slot, clearedScopes) = (nil, []) }
        if arrival != nil { return decline("the primary has changed") }
        if worker.holdReason == StandingHold.lasting.rawValue {
            return refuse(.nowhere(worker.purpose, StandingHold.lasting.rawValue))
        }
        // A session that moves has its own deadline, and does not count as a new client.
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
            return greet(showing: certificate)
        }
        stage = .waiting
        worker.enqueue(self)
        setTimer(holdUntil) { $0.giveUpHolding() }
    }

    /// A hold for an upgrade goes on while there is an agent to end it, or one may be restarting.
    private func giveUpHolding() {
        let (reason, time) = (worker.holdReason, worker.options.holdTime)
        let hasAgent = worker.counters.agentSeenAt.load(ordering: .relaxed) > BootClock.now() - time
        guard StandingHold(rawValue: reason) == .patient, time > .zero, hasAgent else {
            return refuse(.nowhere(worker.purpose, reason))
        }
        holdUntil = BootClock.now() + time
        setTimer(holdUntil) { $0.giveUpHolding() }
    }

    /// Resumes a hold that began in another worker or before a re-exec.
    func goOnHolding(until end: Deadline) {
        holdUntil = end
        worker.counters.held.add(1, ordering: .relaxed)
    }

    /// Stops counting the session as held.
    func release() {
        if holdUntil == nil { return }
        holdUntil = nil
        worker.counters.held.subtract(1, ordering: .relaxed)
    }
}
