import Consensus
import Glibc
import Platform
import Postgres
import Proxy
import Supervision

/// Keeps the proxy running, and sends it routes, which tell it to which server clients go and until when. The
/// proxy is a separate process, so client sessions survive a restart of the agent.
final class ProxyLink {
    /// The initial delay before a failed proxy is started again. The delay doubles with each attempt, up to
    /// `longestPause`.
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
    private let pooler: PgBouncerControl?
    private var client: ProxyControlClient?
    private var isLeaving = false
    /// Whether the agent has already replaced an outdated proxy. It does so only once, because systemd may
    /// start every new proxy with settings that differ from the agent's.
    private var isRenewed = false
    private var pause = shortestPause
    private var recheck: TimerID?
    private var newest: Route?
    /// The standby that receives read-only sessions; nil if they go to the primary. `routeReads` resends the
    /// route to this standby before the route expires.
    private var standby: Member?
    private var standbySaidAt = Instant.distantPast
    /// Whether the proxy refuses read-only sessions that have no standby, instead of keeping them waiting.
    var refusesReads = false {
        didSet { if refusesReads != oldValue, let newest { route(newest) } }
    }
    private var addresses: [String: SocketAddress] = [:]
    /// When each host name was last resolved.
    private var lookedUp: [String: Instant] = [:]
    private static let lookUpEvery = Duration.seconds(5)
    /// For each host name, the number of consecutive DNS answers that lacked the address in use.
    private var misses: [String: Int] = [:]
    private static let mostMisses = 3
    /// The timer that detects a hanging proxy. It runs while a request for the proxy's state is unanswered.
    private var silence: TimerID?
    private static let hangSeconds = 10
    /// The proxy that was connected last, with the kernel's count of OOM kills at that time. It is nil after
    /// that proxy was terminated on purpose.
    private var known: (process: Int32, kills: UInt64?)?
    var hops: ClientAddressForwarding?
    var onCrash: (Crash) -> Void = { _ in }
    var onShortage: (Shortage) -> Void = { _ in }
    /// The handler for the proxy's questions about the primary.
    var onQuestion: ((ProxyQuestion, _ answer: @escaping (ProxyAnswer) -> Void) -> Void)?

    init(
        loop: EventLoop, sidecar: Sidecar, runtime: String, cluster: String, lease: Duration,
        resolver: Resolver, pooler: PgBouncerControl?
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
        client = ProxyControlClient(
            loop: loop, runtimeDirectory: runtime, session: UInt64(BootClock.now().nanoseconds),
            cluster: cluster,
            question: { [weak self] question, answer in self?.onQuestion?(question, answer) }
        ) { [weak self] report in
            switch report {
            case .connected: self?.connected()
            case .stopping: self?.known = nil
            case .lost(let reason): self?.lost(reason)
            // An ignored route is normal right after a switchover, when the former primary's agent can still
            // send a route of an older epoch (election term) than the proxy has seen.
            case .ignored(let reason): Log.info("the proxy ignored a routing update (\(reason))")
            case .refused(let reason): Log.error("the proxy refused this agent's connection: \(reason)")
            }
        }
    }

    private func connected() {
        pause = ProxyLink.shortestPause
        if let timer = silence.take() { loop.cancel(timer) }
        if let timer = recheck.take() { loop.cancel(timer) }
        guard let process = client?.proxyProcess else { return }
        if let former = exchange(&known, with: (process, OOMKillCounter.kills)), former.process != process {
            let cause = OOMKillCounter.describeKills(since: former.kills)
            onCrash(Crash(of: .proxy, at: BootClock.now(), cause: cause))
        }
        guard !isRenewed else { return }
        guard sidecar.hasOtherSettings(process) else {
            guard ProcessTable.isOutdated(process) else { return }
            isRenewed = true
            // On SIGUSR2 the proxy re-executes itself with the binary and the libraries on disk, and keeps
            // its sessions.
            kill(process, SIGUSR2)
            return
        }
        isRenewed = true
        // The proxy was started with outdated settings, so it is terminated. systemd or this agent then
        // starts it with the new settings.
        Log.notice("restarting the proxy, because its settings have changed")
        known = nil
        kill(process, SIGTERM)
    }

    private func lost(_ reason: String) {
        guard !isLeaving else { return }
        guard Sidecar.areStartedByAgent else { return Log.warning("no connection to the proxy: \(reason)") }
        restartIfGone()
    }

    /// Starts the proxy unless the agent is connected to it. The check is repeated after a growing delay, so
    /// that a proxy that found its port in use is started again.
    private func restartIfGone() {
        guard !isLeaving, recheck == nil, client?.isConnected != true else { return }
        recheck = loop.after(pause) { [weak self] in
            self?.recheck = nil
            self?.restartIfGone()
        }
        pause = min(pause * 2, ProxyLink.longestPause)
        do { try sidecar.start() } catch { Log.error("the proxy can't be started: \(error)") }
    }

    /// Sends the proxy the node's current route to the primary, and pauses or resumes the connection pooler
    /// for a switchover.
    ///
    /// - Parameters:
    ///   - document: the cluster's committed state. Its values take precedence over this node's
    ///     configuration.
    ///   - peerProxies: the addresses of the other members' proxies; see `ProxyRoute.peerProxies`.
    func route(_ route: Route, _ document: ClusterDocument?, peerProxies: [(host: String, port: Int)]?) {
        self.peerProxies = peerProxies
        // All data members' names are resolved in advance, because any of them may become the primary while
        // the DNS server is unavailable.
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

    /// Sends changed access rules or keys to the proxy immediately. Waiting for the next heartbeat would be
    /// too late, because this node already reports the change as applied.
    private func followSecurity() {
        guard hops?.takeChange() == true else { return }
        client?.hopSettings = hops?.settings(resolve: address)
        standbySaidAt = .distantPast
        if let newest { route(newest) }
    }

    /// Routes read-only sessions to the standby `nearest`, or to the primary if `nearest` is nil. The agent
    /// calls this after every event that the node handles.
    ///
    /// - Parameter others: the remaining standbys, to which the proxy also forwards cancel requests.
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

    /// Returns how long open sessions may continue after their route has expired. The proxy closes a
    /// read-only session only when its server has been silent for three times the returned value. So half of
    /// the grace period lets read-only sessions survive the same outage as writing sessions.
    private func grace(for purpose: ProxyPurpose) -> Duration {
        let grace = document?.sessionGrace ?? lease
        return purpose == .writes ? grace : max(lease, grace / 2)
    }

    private func order(_ route: Route, for purpose: ProxyPurpose) -> ProxyDirective? {
        if document?.successorSite != nil, document?.refusesWrites == false,
            purpose == .writes || refusesReads
        {
            return .hold(reason: SpecialHoldReason.superseded.rawValue)
        }
        if purpose == .reads, refusesReads { return .hold(reason: SpecialHoldReason.unknownLag.rawValue) }
        switch route {
        case .hold(_, .upgrade): return .hold(reason: SpecialHoldReason.patient.rawValue)
        case .hold(_, .standbyCluster): return .hold(reason: SpecialHoldReason.lasting.rawValue)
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
            route.rotations = CredentialRotationCounts(
                secret: security.rotatedAt, password: security.operatorPasswordRevision)
        }
        hops?.complete(&route, host: host, port: port, standby: target.isStandby ? standby : nil)
        if !target.isStandby {
            route.peerProxies = peerProxies?.compactMap { self.address($0.host, $0.port) }
        }
        return .route(route)
    }

    /// Returns the socket address for `host` without blocking: a numeric address as it is, and for a host
    /// name the last known address, if any. Names are resolved again periodically, because a machine may come
    /// back with another address.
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

    /// Handles a DNS answer for `host`. A name may have several addresses in any order, and an answer may
    /// omit some. So the address in use is replaced only after several consecutive answers have lacked it.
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

    /// Disconnects from the proxy when the node stops, and terminates the proxy if the agent started it. A
    /// proxy that systemd manages keeps serving clients, unless its binary has been replaced on disk.
    func leave() {
        isLeaving = true
        // The connection pooler must not stay paused. Nothing on this node could resume it later, and its
        // clients can still be served by another node.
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
            if let code = state?.shortage { self?.reportShortage(code) }
            answer(state)
        }
    }

    private func reportShortage(_ code: Int32) {
        let (resource, what): (Shortage.Resource, String) =
            switch code {
            case EADDRNOTAVAIL: (.ports, "finds no free local port for connections to the servers")
            case EMFILE, ENFILE: (.descriptors, "can't open more files")
            default: (.memory, "lacks memory for connections")
            }
        let limits = client?.proxyProcess.map { ResourceLimits(of: $0).describe(resource) } ?? ""
        onShortage(Shortage(resource, "the proxy \(what), so new clients have to wait\(limits)"))
    }

    /// Kills the proxy if it does not answer within `seconds`, so that it is restarted. A hanging proxy
    /// stalls its own clients. On the primary's node it stalls all clients if the access rules depend on
    /// client addresses.
    ///
    /// The wait uses a series of one-second timers, so that time during which the whole machine was paused
    /// does not count against the proxy.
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
