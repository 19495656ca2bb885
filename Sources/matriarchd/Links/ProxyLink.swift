import Consensus
import Glibc
import Platform
import Postgres
import Proxy
import Supervision

/// Keeps the proxy running and sends it routes. The proxy is a separate process, so sessions outlive this
/// agent.
final class ProxyLink {
    /// The backoff before a failed proxy is started again. It doubles up to the longest.
    private static let shortestPause = Duration.seconds(1)
    private static let longestPause = Duration.seconds(30)

    private let loop: EventLoop
    private let sidecar: Sidecar
    private let runtime: String
    private let cluster: String
    /// The cluster's lease duration.
    private var lease: Duration
    private var document: ClusterDocument?
    private var peerProxies: [(host: String, port: Int)]?
    private let resolver: Resolver
    private let pooler: Pooler?
    private var client: ProxyClient?
    private var isLeaving = false
    /// The agent replaces the proxy only once, because a service manager may insist on other settings.
    private var isRenewed = false
    private var pause = shortestPause
    private var recheck: TimerID?
    private var newest: Route?
    /// The standby for read-only sessions; nil when they go to the primary. Its route is renewed before it
    /// expires.
    private var standby: Member?
    private var standbySaidAt = Instant.distantPast
    private var addresses: [String: SocketAddress] = [:]
    /// When each name was looked up last.
    private var lookedUp: [String: Instant] = [:]
    private static let lookUpEvery = Duration.seconds(5)
    /// How many answers in a row were without the address in use.
    private var misses: [String: Int] = [:]
    private static let mostMisses = 3
    /// Runs while the proxy owes an answer about its state.
    private var silence: TimerID?
    private static let hangSeconds = 10
    var hops: HopPlanner?
    /// Answers what the proxy wants to know of the primary.
    var onQuestion: ((ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) -> Void)?

    init(
        loop: EventLoop, sidecar: Sidecar, runtime: String, cluster: String, lease: Duration,
        resolver: Resolver, pooler: Pooler?
    ) {
        self.pooler = pooler
        self.loop = loop
        self.sidecar = sidecar
        self.runtime = runtime
        self.cluster = cluster
        self.lease = lease
        self.resolver = resolver
    }

    func start() {
        client = ProxyClient(
            loop: loop, runtimeDirectory: runtime, session: UInt64(BootClock.now().nanoseconds),
            cluster: cluster,
            question: { [weak self] question, answer in self?.onQuestion?(question, answer) }
        ) { [weak self] report in
            switch report {
            case .connected: self?.connected()
            case .lost(let reason): self?.lost(reason)
            // Right after a switchover the former primary's last news of another is of an older epoch.
            case .ignored(let reason): Log.info("the proxy ignored a routing update (\(reason))")
            case .refused(let reason): Log.error("the proxy refused this agent's connection: \(reason)")
            }
        }
    }

    private func connected() {
        pause = ProxyLink.shortestPause
        if let timer = silence.take() { loop.cancel(timer) }
        if let timer = recheck.take() { loop.cancel(timer) }
        guard !isRenewed, let process = client?.proxyProcess else { return }
        guard sidecar.hasOtherSettings(process) else {
            guard ProcessTable.isOutdated(process) else { return }
            isRenewed = true
            // The proxy re-executes with the binary and the libraries on disk, and keeps its sessions.
            kill(process, SIGUSR2)
            return
        }
        isRenewed = true
        // The proxy was started with older settings. systemd or this agent restarts it with the new ones.
        Log.notice("restarting the proxy, because its settings have changed")
        kill(process, SIGTERM)
    }

    private func lost(_ reason: String) {
        guard !isLeaving else { return }
        guard Sidecar.areStartedByAgent else { return Log.warning("no connection to the proxy: \(reason)") }
        restartIfGone()
    }

    /// Starts the proxy unless it runs, and checks again later, so that a proxy whose port was taken is
    /// retried.
    private func restartIfGone() {
        guard !isLeaving, recheck == nil, client?.isConnected != true else { return }
        recheck = loop.after(pause) { [weak self] in
            self?.recheck = nil
            self?.restartIfGone()
        }
        pause = min(pause * 2, ProxyLink.longestPause)
        do { try sidecar.start() } catch { Log.error("the proxy can't be started: \(error)") }
    }

    /// - Parameters:
    ///   - document: what the cluster has agreed on; this node's settings may say something else.
    ///   - peerProxies: see `ProxyRoute.peerProxies`.
    func route(_ route: Route, _ document: ClusterDocument?, peerProxies: [(host: String, port: Int)]?) {
        self.peerProxies = peerProxies
        // Any member may become the primary while the name server is silent.
        for member in document?.members ?? [] where member.kind == .data && lookedUp[member.address] == nil {
            _ = address(member.address, member.postgresPort)
        }
        if let document { (self.document, lease) = (document, document.lease) }
        switch route {
        case .stay(_, _, _, _, isSwitchover: true): pooler?.pause(true)
        case .primary: pooler?.pause(false)
        case .stay, .hold: break
        }
        self.route(route)
    }

    private func route(_ route: Route) {
        newest = route
        guard let writes = order(route, for: .writes) else { return }
        send(writes, for: .writes)
        if standby == nil, let reads = order(route, for: .reads) { send(reads, for: .reads) }
    }

    private func send(_ directive: ProxyDirective, for purpose: ProxyPurpose) {
        client?.hopSettings = hops?.settings(resolve: address)
        client?.send(directive, for: purpose)
    }

    /// A change of the rules or the keys must not wait for the next heartbeat: this node reports it as in
    /// force.
    private func followSecurity() {
        guard hops?.takeChange() == true else { return }
        client?.hopSettings = hops?.settings(resolve: address)
        standbySaidAt = .distantPast
        if let newest { route(newest) }
    }

    /// The agent calls this after every step of the node.
    ///
    /// - Parameter others: the other standbys, which also get cancel requests.
    func routeReads(to nearest: Member?, others: @autoclosure () -> [Member]) {
        followSecurity()
        let isRenewal = nearest?.address == standby?.address && nearest?.postgresPort == standby?.postgresPort
        let now = BootClock.now()
        if isRenewal, nearest == nil || now - standbySaidAt < lease / 4 { return }
        (standby, standbySaidAt) = (nearest, now)
        guard let nearest else { return newest.map(route) ?? () }
        let way = Route.primary(
            epoch: 0, host: nearest.address, port: nearest.postgresPort,
            validUntil: now + lease)
        guard case .route(var reads)? = order(way, for: .reads) else { return }
        reads.others = others().compactMap { address($0.address, $0.postgresPort) }
        send(.route(reads), for: .reads)
    }

    /// How long sessions outlive their route. Readers are cut only when their server has been silent for
    /// three times as long, so half of it brings them through the same outage.
    private func grace(for purpose: ProxyPurpose) -> Duration {
        let grace = document?.sessionGrace ?? lease
        return purpose == .writes ? grace : max(lease, grace / 2)
    }

    private func order(_ route: Route, for purpose: ProxyPurpose) -> ProxyDirective? {
        switch route {
        case .hold(_, .upgrade): return .hold(reason: StandingHold.patient.rawValue)
        case .hold(_, .standbyCluster): return .hold(reason: StandingHold.lasting.rawValue)
        case .hold(let reason, _): return .hold(reason: reason)
        case .primary(let epoch, let host, let port, let validUntil):
            return self.order(epoch, host, port, validUntil, cutAt: validUntil + grace(for: purpose))
        case .stay(let epoch, let host, let port, let until, let isSwitchover):
            return self.order(epoch, host, port, BootClock.now(), cutAt: until, isDraining: isSwitchover)
        }
    }

    private func order(
        _ epoch: Term, _ host: String, _ port: Int, _ validUntil: Instant, cutAt: Instant,
        isDraining: Bool = false
    ) -> ProxyDirective? {
        guard let address = address(host, port) else { return nil }
        let target = ProxyTarget(epoch: epoch, address: address)
        let left = max(.zero, cutAt - validUntil)
        var route = ProxyRoute(target: target, validUntil: validUntil, cutAfter: left)
        route.clusterID = document?.clusterID
        route.replicationRole = document?.credentials.replicationRole
        route.relaysReplication = document?.security?.access != nil
        route.keepsSessions = document?.keepsSessions == true
        (route.terminatesTLS, route.isDraining) = (document?.terminatesTLS == true, isDraining)
        if let security = document?.security {
            route.rotations = Rotations(
                secret: security.rotatedAt, password: security.operatorPasswordRevision)
        }
        hops?.complete(&route, host: host, port: port, standby: target.isStandby ? standby : nil)
        if !target.isStandby {
            route.peerProxies = peerProxies?.compactMap { self.address($0.host, $0.port) }
        }
        return .route(route)
    }

    /// A numeric address at once, or a name's last known address. Names are resolved periodically, since a
    /// machine may come back with another address.
    private func address(_ host: String, _ port: Int) -> SocketAddress? {
        let port = UInt16(clamping: port)
        if let numeric = SocketAddress(host: host, port: port) { return numeric }
        let now = BootClock.now()
        if now - lookedUp[host, default: .distantPast] >= ProxyLink.lookUpEvery {
            lookedUp[host] = now
            resolver.resolve(host, port: port) { [weak self] in self?.learn($0.addresses, of: host) }
        }
        return addresses[host]?.withPort(port) ?? resolver.known(host, port: port).first
    }

    /// A name may stand for several addresses in any order, and an answer may lack some: the one in use stays
    /// until several answers in a row are without it.
    private func learn(_ found: [SocketAddress], of host: String) {
        guard let first = found.first else { return }
        if let known = addresses[host] {
            let isThere = found.contains { $0.host == known.host }
            misses[host] = isThere ? 0 : misses[host, default: 0] + 1
            guard misses[host, default: 0] >= ProxyLink.mostMisses else { return }
        }
        (addresses[host], misses[host]) = (first, 0)
        if let newest { route(newest) }
    }

    /// Disconnects when the node stops, and ends a proxy that the agent started. A proxy under systemd goes
    /// on serving unless its binary was replaced.
    func leave() {
        isLeaving = true
        // Nothing on this node could resume the pooler later, and its clients may go to another node.
        pooler?.release()
        let process = client?.proxyProcess
        client?.stop()
        guard let process else { return }
        if Sidecar.areStartedByAgent || ProcessTable.program(process)?.isReplaced == true {
            kill(process, SIGTERM)
        }
    }

    func ask(_ answer: @escaping (ProxyState?) -> Void) {
        guard let client else { return answer(nil) }
        if silence == nil { awaitAnswer(seconds: ProxyLink.hangSeconds) }
        client.askState { [weak self] state in
            if state != nil, let self, let timer = silence.take() { loop.cancel(timer) }
            answer(state)
        }
    }

    /// Kills a proxy that hangs, so that it is started again. It stalls its clients, and beside the primary
    /// all clients whose address the rules need. The seconds are counted one by one, since a machine that
    /// stood still has not seen the proxy be silent.
    private func awaitAnswer(seconds: Int) {
        silence = loop.after(.seconds(1)) { [weak self] in
            guard let self else { return }
            silence = nil
            guard !isLeaving, let process = client?.proxyProcess else { return }
            guard seconds <= 1 else { return awaitAnswer(seconds: seconds - 1) }
            Log.warning("the proxy has not answered for \(ProxyLink.hangSeconds) s, and is being killed")
            kill(process, SIGKILL)
        }
    }
}
