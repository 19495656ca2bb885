internal import Glibc
public import Platform
internal import Synchronization

/// The proxy of one node. It runs the listening sockets and the control socket on one event loop, and hands
/// each accepted client to a worker thread.
///
/// The proxy knows nothing about the cluster except the agent's newest *directives*, which say where to route
/// clients. Until the first directive arrives, clients wait.
public final class ProxyServer {

    private let options: ProxyOptions
    private let loop: EventLoop
    private let counters = ProxyCounters()
    private let lock: FileLock
    private let sessionLimit: Int
    private var listenerGroups: [ClientListener: ListenerGroup] = [:]
    private var control: ControlSocket?
    private let cancelHandler: CancelHandler
    private var unixListener: UnixListener?
    private var isPaused = false
    private var isPacking = false
    private var pauseWarning = ThrottledWarning()
    private var socketWarning = ThrottledWarning()

    /// The listening sockets of one client port, or of the Unix socket, and the workers that serve their
    /// clients.
    private struct ListenerGroup {
        var listeners: [Int32] = []
        var workers: [(worker: RelayWorker, thread: Thread)] = []
        var nextWorker = 0
        var directive = DirectiveTracker().directive
    }

    /// Returns the path of the control socket in the given runtime directory.
    public static func socketPath(_ runtimeDirectory: String) -> String { runtimeDirectory + "/proxy.sock" }

    /// Starts to listen. Clients wait until the event loop runs and the agent has sent a directive. If the
    /// proxy has just re-executed itself, it takes over the sockets and sessions in the inherited
    /// `UpgradeState`.
    ///
    /// - Throws: `Failure`, or a `SystemError` such as EADDRINUSE for a port, or ENOENT or EACCES for the
    ///   runtime directory.
    public init(options: ProxyOptions, loop: EventLoop) throws {
        self.options = options
        self.loop = loop
        cancelHandler = CancelHandler(loop: loop)
        let upgradeState = try UpgradeState.claim()
        do {
            let path = options.runtimeDirectory + "/proxy.lock"
            lock = try upgradeState.map { FileLock(fd: $0.lock, path: path) } ?? Files.lock(path)
        } catch let held as FileLock.AlreadyLockedError {
            throw Failure("another matriarch-proxy is already running: \(held)")
        }
        sessionLimit = Self.raiseDescriptorLimit()
        do {
            for (purpose, port) in options.ports {
                let inherited = upgradeState?.listeners(at: .port(purpose))
                listenerGroups[.port(purpose)] = ListenerGroup(
                    listeners: try inherited ?? Self.listen(options.listenAddress, port))
            }
            // A port that is turned off still gets a worker, because other proxies may forward the clients of
            // their own port to this proxy.
            for purpose in ProxyPurpose.allCases where options.ports[purpose] == nil {
                listenerGroups[.port(purpose)] = ListenerGroup()
            }
            if options.socketDirectory != nil, options.ports[.writes] != nil {
                listenerGroups[.socket] = ListenerGroup()
            }
            let path = Self.socketPath(options.runtimeDirectory)
            control = try ControlSocket(
                path: path, loop: loop, delegate: self, upgradeState: upgradeState?.control)
            cancelHandler.control = control
            for entrance in listenerGroups.keys { try startWorkers(for: entrance) }
            cancelHandler.workers = workers
            for (entrance, group) in listenerGroups {
                for listener in group.listeners { try watch(listener, entrance) }
            }
            openSocket(upgradeState?.listeners(at: .socket)?.first)
            if let upgradeState { resumeAfterReexec(upgradeState) }
        } catch {
            stop()
            throw error
        }
    }

    /// Opens the Unix socket for clients, if one is configured. A failure is logged and retried later,
    /// because the TCP ports work without that socket.
    private func openSocket(_ inherited: Int32? = nil) {
        guard let directory = options.socketDirectory, let port = port(for: .writes),
            listenerGroups[.socket] != nil
        else { return }
        do throws(SystemError) {
            let group = try UnixListener(in: directory, port: port, inherited: inherited)
            unixListener = group
            listenerGroups[.socket]?.listeners = [group.listener]
            try watch(group.listener, .socket)
        } catch {
            socketWarning.log(
                "cannot create the Unix socket for clients yet; the proxy will try again",
                [("error", "\(error)")])
            loop.after(ProxyLimits.socketRetry) { [weak self] in self?.openSocket() }
        }
    }

    private func startWorkers(for entrance: ClientListener) throws {
        // Workers need the actual port number to reach the other proxies, which all listen on the same port.
        var options = options
        options.ports[.writes] = port(for: .writes)
        if entrance == .socket { options.poolerPort = nil }
        let purpose = entrance.purpose
        let isOpenPort: Bool = entrance != .socket && options.ports[purpose] != nil
        for number in 1...(isOpenPort ? options.threads : 1) {
            let worker = try RelayWorker(
                at: entrance, options: options, counters: counters, cancelHandler: cancelHandler)
            let name = entrance == .socket ? "socket" : "\(purpose) \(number)"
            let thread = try Thread.start(name: name, stackBytes: ProxyLimits.workerStackBytes) {
                worker.loop.run()
            }
            listenerGroups[entrance]?.workers.append((worker, thread))
        }
    }

    private var workers: [RelayWorker] { listenerGroups.values.flatMap(\.workers).map(\.worker) }
    private var listeners: [Int32] { listenerGroups.values.flatMap(\.listeners) }

    /// Returns the port on which the proxy actually listens for `purpose`, or nil if there is none. It
    /// differs from the configured port if that is 0.
    public func port(for purpose: ProxyPurpose) -> UInt16? {
        listenerGroups[.port(purpose)]?.listeners.first.flatMap { Sockets.localAddress($0)?.port }
    }

    /// Closes the listening sockets, the control socket and all sessions. Returns after the worker threads
    /// have exited.
    public func stop() {
        for listener in listeners {
            loop.unwatch(listener)
            close(listener)
        }
        unixListener?.remove()
        control?.stop()
        for worker in workers { worker.stop() }
        for (_, thread) in listenerGroups.values.flatMap(\.workers) { thread.join() }
        for worker in workers { worker.loop.discardPendingWork() }
        cancelHandler.workers = []
        listenerGroups = [:]
    }

    // MARK: Listening

    private static func listen(_ host: String, _ port: UInt16) throws(SystemError) -> [Int32] {
        let addresses = SocketAddress.listening(on: host, port: port)
        guard !addresses.isEmpty else {
            let rule = "\(host): must be * or a numeric IP address"
            throw SystemError(call: "--listen-address", code: EINVAL, detail: rule)
        }
        var listeners: [Int32] = []
        do {
            for address in addresses { listeners.append(try Sockets.listen(on: address)) }
        } catch {
            for listener in listeners { close(listener) }
            throw error
        }
        return listeners
    }

    /// Raises the process's limit on file descriptors as far as allowed.
    ///
    /// - Returns: the number of sessions that the new limit allows, at two descriptors per session.
    private static func raiseDescriptorLimit() -> Int {
        let descriptors = min(ProcessUsage.raiseDescriptorLimit() ?? 1024, 1 << 20)
        return max(1, (descriptors - ProxyLimits.spareDescriptors) / 2)
    }

    // MARK: Accepting

    private func watch(_ listener: Int32, _ entrance: ClientListener) throws(SystemError) {
        // Accepted sockets inherit the keepalive settings of the listener, which saves four system calls per
        // connection.
        if entrance != .socket { try Sockets.setKeepalive(listener, seconds: ProxyLimits.keepaliveSeconds) }
        try loop.watch(listener, .read) { [unowned self] _ in accept(listener, entrance) }
    }

    private func accept(_ listener: Int32, _ entrance: ClientListener) {
        // Accept nothing while a re-exec is being prepared. The listener may have become ready in the same
        // turn of the event loop in which the preparation began.
        for _ in 0..<(isPacking ? 0 : ProxyLimits.acceptBatch) {
            if counters.sessions.load(ordering: .relaxed) >= sessionLimit {
                counters.noteFailure(SystemError(call: "accept", code: EMFILE))
                return pause(
                    "\(sessionLimit) sessions are open, and the proxy's open file limit allows no more")
            }
            do {
                guard let (client, peer) = try Sockets.accept(listener) else { return }
                handOver(client, from: peer, entrance)
            } catch {
                counters.noteFailure(error)
                return pause("\(error)")
            }
        }
    }

    private func handOver(_ client: Int32, from peer: SocketAddress?, _ entrance: ClientListener) {
        guard var group = listenerGroups[entrance] else { return }
        counters.sessions.add(1, ordering: .relaxed)
        counters.accepted.add(1, ordering: .relaxed)
        group.workers[group.nextWorker].worker.adopt(client, from: peer)
        group.nextWorker = (group.nextWorker + 1) % group.workers.count
        listenerGroups[entrance] = group
    }

    /// Stops accepting for a short time, instead of spinning on an `accept` that cannot succeed. New clients
    /// wait in the kernel's listen queue.
    private func pause(_ why: String) {
        pauseWarning.log(
            "the proxy can't accept connections at the moment, so new clients have to wait", [("reason", why)]
        )
        if isPaused { return }
        isPaused = true
        watchListeners()
        loop.after(ProxyLimits.acceptPause) { [weak self] in
            self?.isPaused = false
            self?.watchListeners()
        }
    }

    private func watchListeners() {
        for listener in listeners { loop.change(listener, isPaused || isPacking ? [] : .read) }
    }
}

// MARK: Re-exec

extension ProxyServer {
    private var served: [(entrance: ClientListener, worker: RelayWorker)] {
        listenerGroups.flatMap { entrance, group in group.workers.map { (entrance, $0.worker) } }
    }

    /// Prepares a re-exec: takes all sessions from the workers without closing them, and records them with
    /// the sockets in an `UpgradeState`. Meanwhile new clients wait in the kernel's listen queue.
    ///
    /// - Parameter done: called on the event loop with the state. It gets nil if some session can't be
    ///   recorded at the moment, and all sessions then continue as before.
    func pack(_ done: @escaping (UpgradeState?) -> Void) {
        let served = served
        isPacking = true
        watchListeners()
        loop.after(ProxyLimits.settling) { [self] in
            WorkerAnswerCollector<Bool>.run(
                served.count, on: loop, { served[$0].worker.askWhetherPackable($1) }
            ) {
                [self] in
                if $0.allSatisfy(\.self) { return packAll(served, done) }
                unpack(UpgradeState())
                done(nil)
            }
        }
    }

    private func packAll(
        _ served: [(entrance: ClientListener, worker: RelayWorker)], _ done: @escaping (UpgradeState?) -> Void
    ) {
        cancelHandler.areSessionsPacked = true
        WorkerAnswerCollector<[SessionRecord]?>.run(served.count, on: loop, { served[$0].worker.pack($1) }) {
            [self] packed in
            var upgradeState = UpgradeState()
            (upgradeState.lock, upgradeState.control) = (
                lock.fd, control?.upgradeState ?? UpgradeState.Control()
            )
            upgradeState.listenerGroups = listenerGroups.map { ($0, $1.listeners) }
            upgradeState.readDirective =
                listenerGroups[.port(.reads)]?.directive ?? upgradeState.readDirective
            for (origin, records) in zip(served, packed) {
                upgradeState.sessions += (records ?? []).map { (origin.entrance, $0) }
            }
            let isWhole = !packed.contains(nil)
            if !isWhole { unpack(upgradeState) }
            done(isWhole ? upgradeState : nil)
        }
    }

    /// Hands the recorded sessions to the workers, and resumes accepting. `counters.sessions` must include
    /// these sessions already. Clients that were waiting for a server keep their order.
    func unpack(_ upgradeState: UpgradeState) {
        let sessions = upgradeState.sessions.sorted {
            ($0.record.holdUntil ?? .zero) < ($1.record.holdUntil ?? .zero)
        }
        for (entrance, own) in Dictionary(grouping: sessions, by: \.entrance) {
            let workers = listenerGroups[entrance]?.workers.map(\.worker) ?? []
            for (index, worker) in workers.enumerated() {
                worker.adopt(stride(from: index, to: own.count, by: workers.count).map { own[$0].record })
            }
        }
        isPacking = false
        cancelHandler.areSessionsPacked = false
        watchListeners()
    }

    /// Restores the proxy's state after a re-exec. The directives are applied before the sessions are
    /// restored, because a worker terminates any session whose server is not the target of the current route.
    private func resumeAfterReexec(_ upgradeState: UpgradeState) {
        handle(upgradeState.control.hopSettings)
        handle(upgradeState.control.book.directive, for: .writes)
        handle(upgradeState.readDirective, for: .reads)
        counters.sessions.store(upgradeState.sessions.count, ordering: .relaxed)
        unpack(upgradeState)
    }
}

extension ProxyServer: ControlSocketDelegate {
    func handle(_ directive: ProxyDirective, for purpose: ProxyPurpose) {
        for entrance in listenerGroups.keys where entrance.purpose == purpose {
            listenerGroups[entrance]?.directive = directive
            for (worker, _) in listenerGroups[entrance]?.workers ?? [] { worker.handle(directive) }
        }
        guard purpose == .writes else { return }
        for (worker, _) in listenerGroups[.port(.reads)]?.workers ?? [] { worker.notePrimary(directive) }
    }

    func handle(hasAgent: Bool) {
        counters.agentSeenAt.store(hasAgent ? .never : BootClock.now(), ordering: .relaxed)
    }

    func handle(_ settings: ProxyForwardingSettings?) {
        for worker in workers { worker.handle(settings) }
    }

    func listClients(_ done: @escaping ([ProxiedClient]) -> Void) {
        let workers = workers
        WorkerAnswerCollector<[ProxiedClient]>.run(workers.count, on: loop, { workers[$0].listClients($1) }) {
            done(Array($0.joined()))
        }
    }

    func handle(_ order: ProxySessionCommand, _ done: @escaping (SessionTally) -> Void) {
        let workers = workers.filter { $0.purpose == .writes }
        guard !workers.isEmpty else { return done(SessionTally()) }
        if let slots = order.slots { cancelHandler.slots.share(slots) }
        WorkerAnswerCollector<SessionTally>.run(workers.count, on: loop, { workers[$0].handle(order, $1) }) {
            tallies in
            done(tallies.reduce(into: SessionTally()) { $0.add($1) })
        }
    }

    func state(of directive: ProxyDirective) -> ProxyState {
        var state = ProxyState()
        let now = BootClock.now()
        if case .route(let route) = directive {
            state.epoch = route.target.epoch
            state.host = route.target.address.host
            state.port = route.target.address.port
            // The value is rounded up, so that it is 0 only when the route has really expired.
            state.validForMilliseconds = max(0, (route.validUntil - now + .nanoseconds(999_999)).milliseconds)
        }
        if directive.target(forNewSessionsAt: now) == nil { state.holdReason = directive.holdReason(at: now) }
        if case .route(let route) = listenerGroups[.port(.reads)]?.directive, now < route.validUntil,
            options.ports[.reads] != nil
        {
            state.readHost = route.target.address.host
            state.readPort = route.target.address.port
        }
        state.sessions = counters.sessions.load(ordering: .relaxed)
        state.held = counters.held.load(ordering: .relaxed)
        state.accepted = counters.accepted.load(ordering: .relaxed)
        state.refused = counters.refused.withLock { $0 }
        state.shortage = counters.recentShortage
        state.cut = counters.cut.load(ordering: .relaxed)
        (state.kept, state.moving) = cancelHandler.keys.counts
        (state.moved, state.ended) = (counters.moved.load(ordering: .relaxed), counters.ended.withLock { $0 })
        for worker in workers {
            state.bytesToServer += worker.traffic.toServer.load(ordering: .relaxed)
            state.bytesToClient += worker.traffic.toClient.load(ordering: .relaxed)
        }
        return state
    }
}
