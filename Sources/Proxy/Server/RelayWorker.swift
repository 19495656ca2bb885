internal import Platform
internal import Synchronization

/// One thread of the proxy, which relays the bytes of the sessions assigned to it. It keeps the agent's
/// newest *directive*: either a route to a server, with an expiry, or an order to make clients wait.
///
/// The worker enforces the expiry with its own timers. So sessions with an outdated primary are terminated
/// even if the agent and the proxy's other threads hang.
///
/// `@unchecked Sendable`: only the worker's thread accesses its state. Other threads call methods such as
/// `adopt`, `handle` and `stop`, which post their work to the worker's event loop.
final class RelayWorker: @unchecked Sendable {
    let loop: EventLoop
    let counters: ProxyCounters
    let traffic = TrafficCounters()
    let options: ProxyOptions
    let cancelHandler: CancelHandler
    let entrance: ClientListener
    let purpose: ProxyPurpose
    /// The read buffer that all sessions of this worker share. A session must forward or copy the bytes of
    /// one read before the next read.
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: ProxyLimits.chunkBytes, alignment: 4096)

    private(set) var directive = DirectiveTracker().directive
    /// The directive for the write port, which names the primary. Only a worker of the read port uses it.
    private var primary = DirectiveTracker().directive
    private(set) var hopSettings: ProxyForwardingSettings?
    var classes: ClientAliasFiles
    /// The last route that this worker received. It is kept even when a later directive names no server.
    private(set) var newestRoute: ProxyRoute?
    private(set) lazy var tls = TLSTermination(worker: self)
    private(set) lazy var keeper = SessionKeeper(worker: self)
    /// The error of the last failed attempt to connect to the server; empty if there was none.
    private var lastConnectError = ""
    /// Whether the server of the route refuses connections or does not answer. While this is true, only one
    /// session at a time tries to connect, and the others wait.
    private(set) var isFailing = false
    private var failingSince = Instant.zero
    private(set) var sessions: [UInt64: Session] = [:]
    private var nextID: UInt64 = 0
    /// The IDs of the sessions that wait for a server, oldest first. Some may have ended already.
    private var queue: [UInt64] = []
    /// The IDs of the sessions that have sent an incomplete packet, oldest first. Some may have completed
    /// their packet since.
    private var unfinished: [UInt64] = []
    private var cutTimer: TimerID?
    private var retryTimer: TimerID?
    private var sweepTimer: TimerID?
    /// The ID of the session that tries to connect for all waiting sessions while `isFailing` is true.
    private var prober: UInt64?
    private var connectWarning = ThrottledWarning()
    private var refusalWarning = ThrottledWarning()
    private var headerWarning = ThrottledWarning()
    private var failedLogins = FailedLoginLogLimiter()
    /// The replies that are held back until earlier commits are replicated, with their sessions. The pending
    /// question to the agent covers those in `asked`. Those in `next` need a further question.
    private var unreplicated: (asked: [UnreplicatedReply], next: [UnreplicatedReply]) = ([], [])
    private typealias UnreplicatedReply = (session: UInt64, reply: HeldReply)
    private var replicationWarning = ThrottledWarning()

    init(
        at entrance: ClientListener, options: ProxyOptions, counters: ProxyCounters,
        cancelHandler: CancelHandler
    ) throws(SystemError) {
        loop = try EventLoop()
        (self.entrance, purpose) = (entrance, entrance.purpose)
        classes = ClientAliasFiles(in: options.runtimeDirectory)
        self.options = options
        self.counters = counters
        self.cancelHandler = cancelHandler
    }

    deinit { buffer.deallocate() }

    // MARK: From other threads

    /// Creates a session for an accepted client. The caller has already incremented `counters.sessions`.
    func adopt(_ client: Int32, from peer: SocketAddress?) {
        loop.post { [self] in
            nextID += 1
            let session = Session(id: nextID, client: client, peer: peer, worker: self)
            sessions[nextID] = session
            armSweep()
            session.start()
        }
    }

    func handle(_ directive: ProxyDirective) {
        loop.post { [self] in apply(directive) }
    }

    func handle(_ settings: ProxyForwardingSettings?) {
        loop.post { [self] in hopSettings = settings }
    }

    func handle(_ order: ProxySessionCommand, _ done: @escaping @Sendable (SessionTally) -> Void) {
        loop.post { [self] in keeper.handle(order, done) }
    }

    private var isPackable: Bool {
        keeper.isAtRest && tls.handshakes.isIdle && sessions.values.allSatisfy(\.canBePacked)
    }

    /// Calls `done` on the worker's thread with whether all sessions can be recorded for a re-exec now.
    func askWhetherPackable(_ done: @escaping @Sendable (Bool) -> Void) {
        loop.post { [self] in done(isPackable) }
    }

    /// Turns all sessions into records for a re-exec, and removes them from the worker without closing them.
    ///
    /// - Parameter done: called on the worker's thread with the records. It gets nil if some session can't be
    ///   recorded at the moment, and all sessions then continue as before.
    func pack(_ done: @escaping @Sendable ([SessionRecord]?) -> Void) {
        loop.post { [self] in
            guard isPackable else { return done(nil) }
            let records = sessions.values.map { $0.pack() }
            (sessions, queue, isFailing) = ([:], [], false)
            done(records)
        }
    }

    /// Resumes sessions from their records. `counters.sessions` already includes these sessions.
    func adopt(_ records: [SessionRecord]) {
        loop.post { [self] in
            for record in records {
                nextID += 1
                let peer = record.peer ?? Sockets.peerAddress(record.client)
                let session = Session(id: nextID, client: record.client, peer: peer, worker: self)
                sessions[nextID] = session
                armSweep()
                session.goOn(record)
                // The primary may have changed while the session belonged to no worker.
                if purpose == .writes, let target = session.target, target != directive.target {
                    _ = session.leaveTarget()
                }
            }
        }
    }

    /// Closes all sessions and stops the worker's event loop.
    func stop() {
        loop.post { [self] in
            for session in Array(sessions.values) { session.end() }
            tls.handshakes.stop()
            loop.stop()
        }
    }

    // MARK: Directives

    private func apply(_ new: ProxyDirective) {
        let old = directive
        directive = new
        if case .route(let route) = new { newestRoute = route }
        if old.target != new.target || old != new && isLagUnknown {
            (isFailing, lastConnectError) = (false, "")
            leaveOtherTargets()
        }
        if case .route(let before) = old, case .route(let route) = new, route.cutAt < before.cutAt,
            let timer = cutTimer.take()
        {
            loop.cancel(timer)
        }
        if purpose == .writes { armCut() }
        keeper.follow(new)
        guard !queue.isEmpty else { return }
        // If waiting has become useless, wake the waiting clients too. They are then refused, and can try
        // another host.
        let isRefusing = SpecialHoldReason.refusesAtOnce(holdReason)
        if isRefusing || !isFailing && new.target(forNewSessionsAt: BootClock.now()) != nil { wakeAll() }
    }

    private var isLagUnknown: Bool {
        [SpecialHoldReason.unknownLag, .superseded].contains { directive == .hold(reason: $0.rawValue) }
    }

    /// Disconnects the sessions whose server is not the target of the current directive. A session on the
    /// read port is left alone once its server has replied, unless the age of its data has become unknown.
    private func leaveOtherTargets() {
        var count = 0
        for session in Array(sessions.values)
        where purpose == .writes || isLagUnknown || session.stage == .greeting && session.arrival == nil {
            if let target = session.target, target != directive.target, session.leaveTarget() { count += 1 }
        }
        if count > 0 {
            let destination = directive.target.map { "\($0.address) term \($0.epoch)" } ?? "nowhere"
            Log.notice(
                "sessions terminated: "
                    + (isLagUnknown ? directive.holdReason(at: BootClock.now()) : "the primary changed"),
                [("count", "\(count)"), ("now", destination)])
        }
    }

    /// Starts the timer, unless it is running, for the time at which the route is so old that even
    /// established sessions must be terminated.
    private func armCut() {
        guard cutTimer == nil, case .route(let route) = directive else { return }
        cutTimer = loop.at(route.cutAt) { [unowned self] in
            cutTimer = nil
            cutIfOverdue()
        }
    }

    private func cutIfOverdue() {
        guard case .route(let route) = directive else { return }
        if !route.cutAt.isPast { return armCut() }
        let why =
            "the agent has not confirmed in time that the primary (term \(route.target.epoch)) is "
            + "still the primary"
        apply(.hold(reason: why))
    }

    /// Schedules the periodic check that ends sessions whose client or server machine no longer responds. The
    /// check runs only while the worker has sessions.
    private func armSweep() {
        guard sweepTimer == nil, !sessions.isEmpty else { return }
        sweepTimer = loop.after(ProxyLimits.sweep) { [unowned self] in
            sweepTimer = nil
            for session in Array(sessions.values) where session.hasUnresponsivePeer {
                counters.cut.add(1, ordering: .relaxed)
                session.end()
            }
            armSweep()
        }
    }

    // MARK: Waiting sessions

    /// Records that a session has sent an incomplete packet. Each such session uses memory for its bytes, so
    /// the oldest one is ended when there are too many.
    func noteUnfinished(_ session: Session) {
        if !session.isUnfinished || unfinished.contains(session.id) { return }
        unfinished.append(session.id)
        if unfinished.count <= ProxyLimits.unfinished { return }
        unfinished.removeAll { sessions[$0]?.isUnfinished != true }
        if unfinished.count <= ProxyLimits.unfinished { return }
        count(.silent)
        sessions[unfinished.removeFirst()]?.end()
    }

    func enqueue(_ session: Session) { queue.append(session.id) }

    /// Lets all waiting sessions try to connect at once, even if the last attempt failed. It is called, for
    /// example, when `keeper` stops blocking new sessions.
    func admitWaiting() {
        isFailing = false
        wakeAll()
    }

    private func wakeAll() {
        let ids = queue
        queue = []
        for id in ids { sessions[id]?.tryConnect() }
    }

    /// The reason that a client is given when it is refused after waiting for a server.
    var holdReason: String {
        let now = BootClock.now()
        guard case .route(let route) = directive, route.keepsAddresses, now < route.validUntil,
            !lastConnectError.isEmpty
        else { return directive.holdReason(at: now) }
        let target = route.target.name
        return "none that this proxy can reach. Connecting to the \(target) failed: \(lastConnectError)"
    }

    func connectFailed(_ error: String) {
        // Warn only if the failures last. In a switchover they are normal for a moment, because the proxies
        // learn of the new primary at slightly different times.
        let now = BootClock.now()
        if !isFailing { failingSince = now }
        if now - failingSince >= .milliseconds(500) {
            let server: String = directive.target.map { "\($0.address)" } ?? ""
            connectWarning.log(
                "the proxy can't forward clients to Postgres, and retries while they wait",
                [("server", server), ("error", error)])
        }
        (isFailing, lastConnectError) = (true, error)
        armRetry()
    }

    func connectSucceeded() {
        guard isFailing else { return }
        isFailing = false
        wakeAll()
    }

    private func armRetry() {
        guard retryTimer == nil else { return }
        retryTimer = loop.after(ProxyLimits.retry) { [unowned self] in
            retryTimer = nil
            probe()
        }
    }

    /// Lets the session that has waited longest try to connect.
    private func probe() {
        guard isFailing else { return }
        prober = nil
        // No session can try without a valid route. The next valid route wakes all waiting sessions.
        while directive.target(forNewSessionsAt: BootClock.now()) != nil, !queue.isEmpty {
            guard let session = sessions[queue.removeFirst()], session.isWaiting else { continue }
            prober = session.id
            return session.tryConnect(asProbe: true)
        }
        // No session is trying, so the next client may connect at once.
        isFailing = false
    }

    // MARK: Cancels

    /// Gives a worker of the read port the directive for the write port. The worker needs it for cancel
    /// requests, because a standby that serves its sessions may have become the primary.
    func notePrimary(_ directive: ProxyDirective) {
        loop.post { [self] in primary = directive }
    }

    /// The current route to the primary, even if it has expired for new sessions; nil if the directive names
    /// no primary.
    var primaryRoute: ProxyRoute? {
        if case .route(let route) = purpose == .writes ? directive : primary { route } else { nil }
    }

    /// The primary, or nil if the proxy may not open new sessions to a primary at the moment.
    var openPrimary: ProxyTarget? {
        (purpose == .writes ? directive : primary).target(forNewSessionsAt: BootClock.now())
    }

    var peerProxies: [SocketAddress]? { primaryRoute?.peerProxies }

    /// Returns `target` with its current role, because a standby may have become the primary since it was
    /// chosen.
    ///
    /// - Returns: nil while no primary is known, because any standby may then be about to be promoted.
    func current(_ target: ProxyTarget) -> ProxyTarget? {
        guard let primary = openPrimary else { return nil }
        return target.address == primary.address ? primary : target
    }

    /// Makes the session that has this server connection hold back the server's replies, before a cancel
    /// request is sent for that session.
    ///
    /// - Parameter done: called on this worker's thread with the destination of the cancel request, or with
    ///   nil if this worker has no such session.
    func beginCancelHold(
        _ connection: ServerConnection, for cancel: CancelHandler.PendingCancel,
        then done: @escaping @Sendable (CancelHandler.CancelDestination?) -> Void
    ) {
        loop.post { [self] in
            guard let session = sessions.values.first(where: { $0.connection == connection }) else {
                return done(nil)
            }
            // Drop a request with a wrong key, which Postgres would ignore too. Otherwise anybody who guesses
            // process IDs could delay the replies of other sessions.
            if let given = session.followed?.flow.cancelKey, let key = cancelHandler.keys.current(given),
                key != cancel.key
            {
                return done(.nowhere)
            }
            session.beginCancelHold(under: cancel.primary.epoch)
            done(.server(connection))
        }
    }

    func decide(_ session: UInt64, _ verdict: CancelHandler.CancelDestination) {
        loop.post { [self] in
            if let asking = sessions[session], asking.stage == .cancelling { return asking.decide(verdict) }
            // The client that sent the cancel request is gone, so the request will not be delivered. Release
            // the session that is holding back its replies for that request.
            if case .server(let connection) = verdict { cancelHandler.withdrawn(from: connection) }
        }
    }

    func tell(_ session: UInt64, isStalled: Bool) {
        loop.post { [self] in sessions[session]?.learnWhetherStalled(isStalled) }
    }

    func deliverFirstPacket(of session: UInt64, isWatched: Bool) {
        loop.post { [self] in sessions[session]?.deliverFirstPacket(isWatched: isWatched) }
    }

    func end(_ session: UInt64) { loop.post { [self] in sessions[session]?.end() } }

    func cancelDelivered(to connection: ServerConnection) {
        loop.post { [self] in
            sessions.values.first { $0.connection == connection }?.cancelDelivered(isCertain: true)
        }
    }

    func cancelWithdrawn(from connection: ServerConnection) {
        loop.post { [self] in sessions.values.first { $0.connection == connection }?.cancelWithdrawn() }
    }

    /// Queues the reply that `session` is holding back. The reply is released when the agent confirms that
    /// all commits up to now are replicated.
    func awaitReplication(_ session: Session) {
        guard let reply = session.heldReply else { return }
        // A reply can also be released without the agent's answer, which leaves a stale entry. Remove stale
        // entries, so that the list does not grow while a question is pending.
        if unreplicated.next.count > 2 * sessions.count { unreplicated.next.removeAll { !isHeld($0) } }
        unreplicated.next.append((session.id, reply))
        askWhetherReplicated()
    }

    private func isHeld(_ entry: UnreplicatedReply) -> Bool {
        sessions[entry.session]?.heldReply?.number == entry.reply.number
    }

    private func askWhetherReplicated() {
        guard unreplicated.asked.isEmpty else { return }
        let all = unreplicated.next.filter(isHeld)
        guard let epoch = all.first?.reply.epoch else { return unreplicated.next = [] }
        unreplicated = (all.filter { $0.reply.epoch == epoch }, all.filter { $0.reply.epoch != epoch })
        cancelHandler.askWhetherReplicated(of: epoch, for: self)
    }

    func replicated(_ isSo: Bool) {
        loop.post { [self] in
            let asked = unreplicated.asked
            unreplicated.asked = []
            if isSo {
                for entry in asked where isHeld(entry) { sessions[entry.session]?.passOn() }
            } else {
                unreplicated.next = asked + unreplicated.next
            }
            askWhetherReplicated()
        }
    }

    func notReplicated() {
        replicationWarning.log(
            "a session was terminated, because a cancel request may have ended its wait for synchronous "
                + "standbys. Its transaction may be committed on the primary, but not on enough standbys")
    }

    // MARK: For sessions

    /// Makes the event loop watch a session's socket for the events in `interest`. If `interest` is empty,
    /// the socket is removed from the loop.
    ///
    /// - Returns: false if the socket could not be added to the loop, as when the kernel lacks resources.
    func watch(
        _ endpoint: inout WatchedSocket, _ interest: IOInterest, _ handler: @escaping (IOReadiness) -> Void
    ) -> Bool {
        let old = endpoint.interest
        if interest.isEmpty {
            loop.unwatch(endpoint.fd)
        } else if old.isEmpty {
            do {
                try loop.watch(endpoint.fd, interest, handler)
            } catch {
                connectWarning.log("cannot add a connection to the event loop", [("error", "\(error)")])
                return false
            }
        } else {
            loop.change(endpoint.fd, interest)
        }
        endpoint.interest = interest
        return true
    }

    func refused(_ refusal: FatalClientError) {
        if let kind = refusal.kind { count(kind) }
        refusalWarning.log("a client was refused", [("reason", refusal.message)])
    }

    func refusedHeader(from peer: SocketAddress?, _ why: String) {
        count(.malformed)
        headerWarning.log(
            "a connection that claims to come from another proxy was refused",
            [("from", peer?.word ?? "unknown"), ("reason", why)])
    }

    func loginFailed(from host: String, _ fields: Log.Fields) {
        if failedLogins.isEmpty {
            loop.after(FailedLoginLogLimiter.window) { [unowned self] in
                for (client, count) in failedLogins.endWindow() {
                    Log.warning("more logins failed", [("client", client), ("count", "\(count)")])
                }
            }
        }
        if failedLogins.admit(host) { Log.warning("a login failed", fields) }
    }

    func count(_ kind: RefusalKind) { counters.refused.withLock { $0[kind, default: 0] += 1 } }

    func forget(_ session: Session) {
        sessions[session.id] = nil
        counters.sessions.subtract(1, ordering: .relaxed)
        if session.id == prober { armRetry() }
        // An ended session leaves its ID in the queue. Remove such IDs occasionally, so that short-lived
        // clients can't make the queue grow without limit.
        if queue.count > 2 * sessions.count + 64 { queue.removeAll { sessions[$0] == nil } }
    }
}
