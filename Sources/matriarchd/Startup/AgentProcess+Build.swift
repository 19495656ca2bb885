import Config
import Consensus
import Peers
import Platform
import Postgres
import Supervision
import Synchronization

/// Builds the agent's parts and connects them.
extension AgentProcess {
    func build(_ loop: EventLoop) throws -> Agent {
        try configuration.checkBootstrap()
        var directory = try openStateDirectory()
        var settings = try configuration.nodeSettings()
        let loaded = try directory.load(member: settings.member.id)
        for notice in loaded.notices { Log.warning(notice) }
        try configuration.checkLease(in: loaded.durable)
        var instance = configuration.postgresInstance
        // Only a data node runs Postgres, so other kinds of node need no Postgres installation.
        if configuration.nodeKind == .data {
            let isMember = loaded.durable.hard.committed != nil
            if !isMember { try instance.forgetProgramsOfRemovedData() }
            try checkPostgres(instance, &settings, isMember: isMember)
        }
        let proof = try configuration.loadProof(
            instance: loaded.durable.instance,
            rotated: loaded.durable.hard.committed?.document.security?.secret)
        instance.secretMark = proof.secret.map { DataCopyOrigin.mark(ofSecret: $0.hexadecimal) }
        settings.member.keyFingerprint = proof.certificate?.keyFingerprint
        let journal = try journal(loop)
        settings.changedSettings = journal.changedSettings
        let nonce = SecureRandom.seed()
        let node = Node(
            settings: settings, durable: loaded.durable, promise: loaded.promise,
            sameBoot: loaded.promise != nil, nonce: nonce, seed: SecureRandom.seed(), now: BootClock.now())
        let reference = AgentReference()
        let keeper = try GuardSupervisor(
            loop: loop, program: try configuration.guardProgram(),
            timeout: configuration.timings.shutdownMargin,
            spawns: Sidecar.areStartedByAgent)
        let states = try StateWriter(file: directory.file) { report in
            loop.post { reference.agent?.feed(report.event) }
        }
        let poller = try poller(instance, loop, reference)
        let writeProbe = try writeProbe(instance, loop, reference)
        let guardControl = GuardEndpoint(socketPath: keeper.socketPath, session: keeper.session)
        let health = try health(instance, guardControl, loop, reference)
        let executor = try PostgresExecutor(
            instance: instance, guardEndpoint: guardControl, loop: loop, poller: poller)
        let resolver = try resolver(loop)
        let agent = try Agent(
            loop: loop, configuration: configuration, journal: journal,
            publisher: try publisher(node, loop),
            network: try network(loop, resolver, proof, loaded.durable.instance, nonce, settings),
            guardKeeper: keeper, proxyLink: try proxyLink(loop, resolver), executor: executor,
            poller: poller, writeProbe: writeProbe, health: health,
            paths: PathWatch(loop: loop, resolver: resolver), sampling: sampling(loop, poller, reference),
            clients: try ClientFinder(instance: instance, loop: loop),
            places: try LSNWatch(instance: instance),
            certificates: try CertificateWatch(proof, instance: instance, loop: loop),
            secret: proof.secret,
            hooks: try Hooks(configuration, loop: loop), states: states, directory: directory, node: node)
        reference.agent = agent
        listen(to: keeper, for: agent, reference, on: loop)
        return agent
    }

    /// Locks the state directory, and records in it that this agent runs.
    private func openStateDirectory() throws -> StateDirectory {
        let directory = try StateDirectory(
            path: configuration.stateDirectory, runtime: configuration.runtimeDirectory)
        runs = AgentRunFile(directory: directory.path)
        return directory
    }

    private func listen(
        to keeper: GuardSupervisor, for agent: Agent, _ reference: AgentReference, on loop: EventLoop
    ) {
        let limiter = RateLimiter(every: Agent.gatheringInterval)
        agent.publisher.onPageViewed = {
            if limiter.admits { loop.post { reference.agent?.fetchClusterEvents() } }
        }
        keeper.onReport = { [unowned agent] report in
            if report.isPostgresAlive != agent.lastGuardReport?.isPostgresAlive { agent.poller.hurry() }
            agent.lastGuardReport = report
            agent.feed(.guardReported(report))
        }
        keeper.onLost = { [unowned agent] in agent.feed(.guardLost) }
    }

    private func writeProbe(_ instance: PostgresInstance, _ loop: EventLoop, _ reference: AgentReference)
        throws -> WriteProbe
    {
        try WriteProbe(instance: instance) { began, error in
            loop.post {
                reference.agent?.feed(.writeProbed(began, error: error))
                if let began { reference.agent?.helpers.proxyHandler.committed(began: began) }
            }
        }
    }

    private func resolver(_ loop: EventLoop) throws -> Resolver {
        let resolver = try Resolver(loop: loop, memory: configuration.stateDirectory + "/addresses")
        HostAddressCache.remember(resolver.lastGood)
        return resolver
    }

    private func journal(_ loop: EventLoop) throws -> EventJournal {
        do { return try EventJournal(directory: configuration.stateDirectory, loop: loop) } catch {
            throw StartError("state_directory = '\(configuration.stateDirectory)': \(error)")
        }
    }

    private func publisher(_ node: Node, _ loop: EventLoop) throws -> StatusPublisher {
        let manager = try SystemdNotifier(loop: loop)
        self.manager = manager
        return StatusPublisher(
            initial: node.status(at: BootClock.now()), readyLag: configuration.maximumLagOnFailover,
            port: UInt16(clamping: configuration.httpPort),
            manager: manager)
    }

    private func poller(_ instance: PostgresInstance, _ loop: EventLoop, _ to: AgentReference) throws
        -> PostgresPoller
    {
        try PostgresPoller(
            instance: instance, tell: { text in loop.post { to.agent?.tell(.note, .notice, text) } },
            publish: { report in loop.post { to.agent?.feed(.postgresReported(report)) } })
    }

    private func health(
        _ instance: PostgresInstance, _ guardControl: GuardEndpoint, _ loop: EventLoop, _ to: AgentReference
    ) throws -> HealthWatch {
        // The readiness probe skips the proxy's port if a connection pooler is behind the proxy. The pooler
        // would log every probe, because the probe disconnects without logging in.
        let port = configuration.proxyPoolerPort == 0 ? UInt16(clamping: configuration.proxyPort) : 0
        let probe = try ReadinessProbe(
            instance: instance, stateDirectory: configuration.stateDirectory,
            proxy: port == 0
                ? nil : SocketAddress.listening(on: configuration.listenAddress, port: port).first
        ) {
            loop.post { to.agent?.executor.releasePreviousData() }
        } publish: { report in
            loop.post {
                to.agent?.feed(.readinessReported(report))
                to.agent?.health.readiness.reported(report)
            }
        }
        let tell: @Sendable (Shortage) -> Void = { shortage in
            loop.post { to.agent?.feed(.ranShort(shortage)) }
        }
        return HealthWatch(
            loop: loop, connection: try ConnectionProbe(instance: instance, tell: tell),
            storage: try StorageProbe(instance: instance), space: try SpaceProbe(instance: instance),
            resources: try ResourceProbe(instance: instance, guardEndpoint: guardControl, tell: tell),
            readiness: ReadinessWatch(probe)
        ) { report in
            to.agent?.publisher.note(report)
            to.agent?.feed(.healthReported(report))
        }
    }

    private func sampling(_ loop: EventLoop, _ poller: PostgresPoller, _ to: AgentReference) -> MetricsSampler
    {
        MetricsSampler(configuration, poller: poller) { [disks] sample in
            loop.post { to.agent?.handle(sample) }
            disks.record()
            ProcessUsage.trimHeap()
        }
    }

    private func checkPostgres(
        _ instance: PostgresInstance, _ settings: inout NodeSettings, isMember: Bool
    ) throws {
        do throws(Failure) {
            try instance.finishMovingWAL()
            let major = try instance.preflight()
            settings.postgresMajor = major
            if !UpgradeCheck.majors.contains(major) {
                Log.warning("Matriarch \(MatriarchVersion.version) was not tested with PostgreSQL \(major)")
            }
            try checkDurability(instance, &settings, isMember: isMember)
        } catch {
            throw StartError(error.description)
        }
    }

    /// Checks that this Postgres installation can make commits wait for synchronous standbys. If it can't,
    /// the member may still vote and be a standby, but can't be the primary in the modes `quorum` and
    /// `quorum_strict`. The start fails only if this node would bootstrap a cluster in one of those modes.
    private func checkDurability(_ instance: PostgresInstance, _ settings: inout NodeSettings, isMember: Bool)
        throws(Failure)
    {
        do { try instance.checkWaitingCommits() } catch {
            let isNamed = settings.initial.mode == .quorum || settings.initial.mode == .quorumStrict
            if isNamed, !isMember, settings.bootstrapExpect != nil { throw error }
            Log.warning(
                "this node can't be the primary in the modes quorum and quorum_strict until "
                    + "you update or repair its PostgreSQL installation. Reason: \(error)")
            settings.unfitForQuorum =
                "\(error). Update or repair PostgreSQL on that node, and restart matriarchd"
        }
    }

    /// Lets at most one call through per interval. It may be used from any thread.
    private final class RateLimiter: Sendable {
        private let interval: Duration
        private let next = Atomic(Instant.distantPast)

        init(every interval: Duration) { self.interval = interval }

        var admits: Bool {
            let (now, due) = (BootClock.now(), next.load(ordering: .relaxed))
            return now >= due
                && next.compareExchange(expected: due, desired: now + interval, ordering: .relaxed).exchanged
        }
    }

    /// A reference to the agent that is filled in later, so that callbacks can be created before the agent
    /// that they call.
    private final class AgentReference: @unchecked Sendable {
        // This property needs no lock, because all callbacks post their work to the control thread.
        var agent: Agent?
    }

    private func network(
        _ loop: EventLoop, _ resolver: Resolver, _ proof: PeerAuthentication, _ instance: String,
        _ nonce: UInt64,
        _ settings: NodeSettings
    ) throws -> PeerNetwork {
        let identity = LocalIdentity(
            clusterName: configuration.clusterName, nodeName: configuration.nodeName, instance: instance,
            nonce: nonce, agentVersion: MatriarchVersion.version,
            advertised: Endpoint(
                host: settings.member.address, port: UInt16(clamping: settings.member.peerPort)))
        return try PeerNetwork(
            loop: loop, identity: identity, proof: proof,
            listen: Endpoint(
                host: configuration.listenAddress, port: UInt16(clamping: configuration.peerPort)),
            resolver: resolver)
    }

    private func proxyLink(_ loop: EventLoop, _ resolver: Resolver) throws -> ProxyLink? {
        guard let sidecar = configuration.proxySidecar else { return nil }
        return ProxyLink(
            loop: loop, sidecar: sidecar, runtime: configuration.runtimeDirectory,
            cluster: configuration.clusterName, lease: configuration.leaseDuration, resolver: resolver,
            pooler: try configuration.pgbouncerSocket.flatMap { try PgBouncerControl(socket: $0, loop: loop) }
        )
    }
}
