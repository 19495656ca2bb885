internal import Platform
internal import Synchronization

/// One thread that relays the bytes of its sessions, and knows the newest directive.
///
/// It holds and cuts sessions by its own clock: even when the agent and the rest of this process fall silent,
/// sessions end when the route is too old.
///
/// `@unchecked Sendable`: all state is touched on the loop's thread only; others use `adopt`, `take` and
/// `stop`, which post to it.
final class Worker: @unchecked Sendable {
    let loop: EventLoop
    let counters: Counters
    let traffic = Traffic()
    let options: ProxyOptions
    let cancelHandler: CancelHandler
    let entrance: Entrance
    let purpose: ProxyPurpose
    /// All sessions share this buffer. A session writes or keeps what one read brought before the next read.
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: Limit.chunkBytes, alignment: 4096)

    private(set) var directive = DirectiveBook().directive
    /// A worker for `reads` keeps the directive for writes here.
    private var primary = DirectiveBook().directive
    private(set) var hopSettings: HopSettings?
    var classes: ClientClassFile
    /// The newest route of this worker's purpose. It stays while there is no server.
    private(set) var newestRoute: ProxyRoute?
    private(set) lazy var tls = TLSTermination(worker: self)
    private(set) lazy var keeper = SessionKeeper(worker: self)
    /// Why the last attempt to connect failed.
    private var obstacle = ""
    /// The primary is named but refuses or does not answer: one session at a time tries, the rest wait.
    private(set) var isFailing = false
    private var failingSince = Instant.zero
    private(set) var sessions: [UInt64: Session] = [:]
    private var nextID: UInt64 = 0
    /// Held sessions in the order of their coming; some may have ended since.
    private var queue: [UInt64] = []
    /// Sessions that have sent a part of a packet, in that order; some may have sent the rest since.
    private var unfinished: [UInt64] = []
    private var cutTimer: TimerID?
    private var retryTimer: TimerID?
    private var sweepTimer: TimerID?
    /// The session that tries to connect while `isFailing` is set.
    private var prober: UInt64?
    private var connectWarning = ThrottledWarning()
    private var refusalWarning = ThrottledWarning()
    private var headerWarning = ThrottledWarning()
    private var failedLogins = FailedLogins()
    /// The sessions whose held reply waits for replication: those that the pending question covers, and those
    /// that came later.
    private var unreplicated: (asked: [Unreplicated], next: [Unreplicated]) = ([], [])
    private typealias Unreplicated = (session: UInt64, reply: HeldReply)
    private var replicationWarning = ThrottledWarning()

    init(
        at entrance: Entrance, options: ProxyOptions, counters: Counters, cancelHandler: CancelHandler
    ) throws(SystemError) {
        loop = try EventLoop()
        (self.entrance, purpose) = (entrance, entrance.purpose)
        classes = ClientClassFile(in: options.runtimeDirectory)
        self.options = options
        self.counters = counters
        self.cancelHandler = cancelHandler
    }

    deinit { buffer.deallocate() }

    // MARK: From other threads

    /// Takes over an accepted client; `counters.sessions` has been raised for it.
    func adopt(_ client: Int32, from peer: SocketAddress?) {
        loop.post { [self] in
            nextID += 1
            let session = Session(id: nextID, client: client, peer: peer, worker: self)
            sessions[nextID] = session
            armSweep()
            session.start()
        }
    }

    func take(_ directive: ProxyDirective) {
        loop.post { [self] in apply(directive) }
    }

    func take(_ settings: HopSettings?) {
        loop.post { [self] in hopSettings = settings }
    }

    func take(_ order: SessionOrder, _ done: @escaping @Sendable (SessionTally) -> Void) {
        loop.post { [self] in keeper.take(order, done) }
    }

    private var isPackable: Bool {
        keeper.isAtRest && tls.handshakes.isIdle && sessions.values.allSatisfy(\.canBePacked)
    }

    /// Calls `done` on the worker's thread with whether all sessions can be packed now.
    func askWhetherPackable(_ done: @escaping @Sendable (Bool) -> Void) {
        loop.post { [self] in done(isPackable) }
    }

    /// Lets go of all sessions without ending them.
    ///
    /// - Parameter done: called on our thread, with nil when one can't be packed now; then all go on.
    func pack(_ done: @escaping @Sendable ([SessionRecord]?) -> Void) {
        loop.post { [self] in
            guard isPackable else { return done(nil) }
            let records = sessions.values.map { $0.pack() }
            (sessions, queue, isFailing) = ([:], [], false)
            done(records)
        }
    }

    /// Goes on with sessions that were packed; `counters.sessions` counts them already.
    func adopt(_ records: [SessionRecord]) {
        loop.post { [self] in
            for record in records {
                nextID += 1
                let peer = record.peer ?? Sockets.peerAddress(record.client)
                let session = Session(id: nextID, client: record.client, peer: peer, worker: self)
                sessions[nextID] = session
                armSweep()
                session.goOn(record)
                // A directive may have come meanwhile.
                if purpose == .writes, let target = session.target, target != directive.target {
                    _ = session.leaveTarget()
                }
            }
        }
    }

    /// Closes all sessions and ends `loop.run`.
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
        if old.target != new.target {
            (isFailing, obstacle) = (false, "")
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
        // Clients that wait when the site stops taking writes are refused, so that they try the other site.
        let isRefusing = holdReason == StandingHold.lasting.rawValue
        if isRefusing || !isFailing && new.target(forNewSessionsAt: BootClock.now()) != nil { wakeAll() }
    }

    /// Ends the sessions with any other target than the directive's. Read sessions stay once their server has
    /// answered.
    private func leaveOtherTargets() {
        var count = 0
        for session in Array(sessions.values)
        where purpose == .writes || session.stage == .greeting && session.arrival == nil {
            if let target = session.target, target != directive.target, session.leaveTarget() { count += 1 }
        }
        if count > 0 {
            let destination = directive.target.map { "\($0.address) term \($0.epoch)" } ?? "nowhere"
            Log.notice(
                "sessions terminated: the primary changed", [("count", "\(count)"), ("now", destination)])
        }
    }

    /// Keeps one timer for the moment at which the newest route is too old even for established sessions.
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

    /// Ends the sessions one of whose machines is gone, while there are sessions.
    private func armSweep() {
        guard sweepTimer == nil, !sessions.isEmpty else { return }
        sweepTimer = loop.after(Limit.sweep) { [unowned self] in
            sweepTimer = nil
            for session in Array(sessions.values) where session.isUnanswered {
                counters.cut.add(1, ordering: .relaxed)
                session.end()
            }
            armSweep()
        }
    }

    // MARK: Waiting sessions

    /// Each unfinished session keeps its bytes in memory, so the oldest is ended when there are too many.
    func noteUnfinished(_ session: Session) {
        if !session.isUnfinished || unfinished.contains(session.id) { return }
        unfinished.append(session.id)
        if unfinished.count <= Limit.unfinished { return }
        unfinished.removeAll { sessions[$0]?.isUnfinished != true }
        if unfinished.count <= Limit.unfinished { return }
        count(.silent)
        sessions[unfinished.removeFirst()]?.end()
    }

    func enqueue(_ session: Session) { queue.append(session.id) }

    /// The keeper bars no session any more.
    func admitWaiting() {
        isFailing = false
        wakeAll()
    }

    private func wakeAll() {
        let ids = queue
        queue = []
        for id in ids { sessions[id]?.tryConnect() }
    }

    /// What a client is told when it has waited in vain.
    var holdReason: String {
        let now = BootClock.now()
        guard case .route(let route) = directive, route.keepsAddresses, now < route.validUntil,
            !obstacle.isEmpty
        else { return directive.holdReason(at: now) }
        return "none that this proxy can reach. Connecting to the \(route.target.name) failed: \(obstacle)"
    }

    func connectFailed(_ error: String) {
        // In a switchover the proxies learn of the new primary a moment apart.
        let now = BootClock.now()
        if !isFailing { failingSince = now }
        if now - failingSince >= .milliseconds(500) {
            let server: String = directive.target.map { "\($0.address)" } ?? ""
            connectWarning.log(
                "the proxy can't forward clients to Postgres, and retries while they wait",
                [("server", server), ("error", error)])
        }
        (isFailing, obstacle) = (true, error)
        armRetry()
    }

    func connectSucceeded() {
        guard isFailing else { return }
        isFailing = false
        wakeAll()
    }

    private func armRetry() {
        guard retryTimer == nil else { return }
        retryTimer = loop.after(Limit.retry) { [unowned self] in
            retryTimer = nil
            probe()
        }
    }

    /// Lets the session that has waited longest try to connect.
    private func probe() {
        guard isFailing else { return }
        prober = nil
        // Without a valid route nobody can try; the next one wakes all.
        while directive.target(forNewSessionsAt: BootClock.now()) != nil, !queue.isEmpty {
            guard let session = sessions[queue.removeFirst()], session.isWaiting else { continue }
            prober = session.id
            return session.tryConnect(asProbe: true)
        }
        // Nobody waits any more: the next one that comes tries at once.
        isFailing = false
    }

    // MARK: Cancels

    /// Records where write sessions go, because a standby that was read from may have become the primary.
    func notePrimary(_ directive: ProxyDirective) {
        loop.post { [self] in primary = directive }
    }

    /// The newest route to the primary, even if it takes no new sessions.
    var primaryRoute: ProxyRoute? {
        if case .route(let route) = purpose == .writes ? directive : primary { route } else { nil }
    }

    /// The primary, while it takes new sessions.
    var openPrimary: ProxyTarget? {
        (purpose == .writes ? directive : primary).target(forNewSessionsAt: BootClock.now())
    }

    var peerProxies: [SocketAddress]? { primaryRoute?.peerProxies }

    /// The servers that a cancel could be for: first those that sessions here are with, the primary last.
    var cancellable: [ProxyTarget] {
        switch purpose {
        case .writes: return primaryRoute.map { [$0.target] } ?? []
        case .reads:
            let here = Set(sessions.values.compactMap(\.target).compactMap(current))
            let elsewhere = directive.targets.compactMap(current).filter { !here.contains($0) }
            return (Array(here) + elsewhere).sorted { $0.epoch < $1.epoch }
        }
    }

    /// What a server is by now: a standby that was read from may have become the primary.
    ///
    /// - Returns: nil while nobody is known to be the primary, for then any of them may be about to.
    func current(_ target: ProxyTarget) -> ProxyTarget? {
        guard let primary = openPrimary else { return nil }
        return target.address == primary.address ? primary : target
    }

    /// From now on the session that has this connection holds back what its server says.
    ///
    /// - Parameter done: called on this worker's thread with where the cancel goes; nil if the worker has no
    ///   such session.
    func beginCancelHold(
        _ connection: ServerConnection, for cancel: CancelHandler.Cancel,
        then done: @escaping @Sendable (CancelHandler.Verdict?) -> Void
    ) {
        loop.post { [self] in
            guard let session = sessions.values.first(where: { $0.connection == connection }) else {
                return done(nil)
            }
            // Postgres would ignore a wrong key, so somebody who guesses process IDs delays no reply.
            if let given = session.followed?.flow.cancelKey, let key = cancelHandler.keys.current(given),
                key != cancel.key
            {
                return done(.nowhere)
            }
            session.beginCancelHold(under: cancel.primary.epoch)
            done(.server(connection))
        }
    }

    func decide(_ session: UInt64, _ verdict: CancelHandler.Verdict) {
        loop.post { [self] in
            if let asking = sessions[session], asking.stage == .cancelling { return asking.decide(verdict) }
            // The client that sent the cancel is gone, and the session that it meant is still holding back
            // replies.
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

    /// `session` holds back what it read until all that is committed now is replicated.
    func awaitReplication(_ session: Session) {
        guard let reply = session.heldReply else { return }
        // The end of a hold releases replies too; their entries must not pile up while a question waits.
        if unreplicated.next.count > 2 * sessions.count { unreplicated.next.removeAll { !isHeld($0) } }
        unreplicated.next.append((session.id, reply))
        askWhetherReplicated()
    }

    private func isHeld(_ entry: Unreplicated) -> Bool {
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

    /// Waits for `interest` on a session's descriptor, and for nothing at all when that is empty.
    ///
    /// - Returns: false when the kernel has no room to watch it.
    func watch(
        _ endpoint: inout Endpoint, _ interest: Interest, _ handler: @escaping (Readiness) -> Void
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

    func refused(_ refusal: Refusal) {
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
            loop.after(FailedLogins.window) { [unowned self] in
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
        // An ended session leaves its number in the queue; it must not grow by clients that come and go.
        if queue.count > 2 * sessions.count + 64 { queue.removeAll { sessions[$0] == nil } }
    }
}
