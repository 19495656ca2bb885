import Config
import Consensus
import Glibc
import Peers
import Platform
import Postgres
import Proxy
import Supervision

/// Connects the node's state machine, `Node`, to the outside world. The agent feeds events to the node and
/// performs the effects that the node returns. The node makes all decisions.
///
/// This class runs only on the control thread, which runs the event loop. Work that could block runs on other
/// threads, and its result comes back as an event.
final class Agent {
    let loop: EventLoop
    private let local: LocalNode
    let journal: EventJournal
    let publisher: StatusPublisher
    let network: PeerNetwork
    let guardKeeper: GuardSupervisor
    let proxyLink: ProxyLink?
    let executor: PostgresExecutor
    let poller: PostgresPoller
    let writeProbe: WriteProbe
    let lsnWatch: LSNWatch
    let certificates: CertificateWatch?
    let health: HealthWatch
    private let paths: PathWatch
    let sampling: MetricsSampler
    let helpers: AgentComponents
    private let credentialFiles: CredentialFiles
    /// Applies rotations of the cluster secret; nil on a node that authenticates only by certificates.
    private let secrets: SecretRotationApplier?
    private let hooks: Hooks
    private let alarmFile: AlarmFile
    let states: StateWriter
    private let directory: StateDirectory
    private var differences: LocalSettingDifferences
    private var comparedVersion: Version?
    private var waiting: [NodeEvent] = []
    private var isStepping = false
    private var lastOpenPrimary: MemberID?
    private var timer: TimerID?
    private var answers: [RequestID: (CommandAnswer) -> Void] = [:]
    private var nextRequest: RequestID = 1
    private(set) var exitCode: Int32?
    var onExit: (() -> Void)?
    var onStartOver: (() -> Void)?
    var lastGuardReport: GuardReport?

    init(
        loop: EventLoop, configuration: Configuration, journal: EventJournal, publisher: StatusPublisher,
        network: PeerNetwork, guardKeeper: GuardSupervisor, proxyLink: ProxyLink?, executor: PostgresExecutor,
        poller: PostgresPoller, writeProbe: WriteProbe, health: HealthWatch, paths: PathWatch,
        sampling: MetricsSampler,
        clients: ClientFinder, places: LSNWatch, certificates: CertificateWatch?, secret: ClusterSecret?,
        hooks: Hooks, states: StateWriter, directory: StateDirectory, node: Node
    ) throws {
        self.loop = loop
        local = LocalNode(node, configuration)
        self.journal = journal
        self.publisher = publisher
        self.network = network
        self.guardKeeper = guardKeeper
        self.proxyLink = proxyLink
        self.executor = executor
        self.poller = poller
        self.writeProbe = writeProbe
        self.lsnWatch = places
        self.certificates = certificates
        self.health = health
        self.paths = paths
        self.sampling = sampling
        self.states = states
        self.directory = directory
        self.hooks = hooks
        alarmFile = try AlarmFile(directory: directory.path, loop: loop)
        let saved = alarmFile.read()
        local.node.inherit(saved.memory)
        credentialFiles = CredentialFiles(configuration, loop: loop)
        differences = LocalSettingDifferences(
            configuration, node.settings.credentials,
            isReplicationRotated: credentialFiles.wasReplicationRotated())
        secrets = try secret.map { secret in
            let files = SecretFiles(configuration)
            return SecretRotationApplier(
                secret: secret, first: try ClusterSecret.load(files.configured), files: files,
                network: network, loop: loop)
        }
        helpers = try AgentComponents(
            node: local, loop: loop, network: network, journal: journal, clients: clients,
            writeProbe: writeProbe)
        connectParts()
        hooks.inherit(saved.undelivered ?? [])
    }

    private func connectParts() {
        proxyLink?.onQuestion = { [unowned handler = helpers.proxyHandler] in handler.ask($0, $1) }
        proxyLink?.hops = ClientAddressForwarding(node: local, proxies: helpers.peerProxies) { [local] in
            local.node.linkSecurity
        }
        proxyLink?.onCrash = { [unowned self] in feed(.crashed($0)) }
        proxyLink?.onShortage = { [unowned self] in feed(.ranShort($0)) }
        paths.onChecked = { [unowned self] in feed(.pathsChecked($0)) }
        network.delegate = self
        network.revokes = { [unowned self] in local.document?.isRevoked($1, of: MemberID($0)) ?? false }
        certificates?.onRenewal = { [unowned self] in try renew($0) }
        certificates?.onEvent = { [unowned self] in tell(.certificate, $0, $1) }
        certificates?.onVerdict = { [local] in local.node.observe(.certificate, $0, until: .never) }
        secrets?.onWarning = { [unowned self] in tell(.security, .warning, $0) }
        (helpers.rotation.secrets, helpers.rotation.passwords) = (secrets, credentialFiles)
        local.request = { [unowned self] in request($0, $1) }
        helpers.switchovers.tell = { [unowned self] in tell(.refused, .warning, $0) }
        helpers.switchovers.tellLoss = { [unowned self] in tell(.note, .warning, $0) }
        helpers.schedule.tell = { [unowned self] in tell(.scheduled, $0, $1) }
        helpers.clock.onVerdict = { [local] in local.node.observe(.clockDiffers, $0, until: .never) }
        hooks.onVerdict = { [local] in local.node.observe(.hookFails, $0, until: .never) }
        helpers.hookTest.callHook = { [hooks, local] in
            hooks.test(on: local.me.name, term: local.node.term, $0)
        }
        helpers.hookDelegation.callHook = { [hooks] in hooks.callForPeer($0, $1) }
        hooks.delegate = { [unowned self] in helpers.hookDelegation.delegate($0, timeout: $1, $2) }
        helpers.sessionWatch.tell = { [unowned self] in tell($0, $1, $2) }
        helpers.proxyKeys.tell = helpers.sessionWatch.tell
        health.readiness.plan = { [local] in local.node.readinessPlan }
        if local.configuration.nodeKind == .data { helpers.checks.watch = health.readiness }
        executor.catalogArchives = helpers.upgrade.catalogArchives.fetch
        executor.listenerMark = ProxySessionCommand.listenerMark
        secrets?.follow(local.node.linkSecurity, committed: local.document)
        publisher.show(journal.newest)
    }

    /// The final cluster document (the cluster's replicated state) if the node has exited because of
    /// `matriarch release`; nil otherwise.
    var releasedDocument: ClusterDocument? {
        exitCode == 0 && local.node.isReleased ? local.node.document : nil
    }

    var openPrimary: MemberID? { local.node.openPrimary }

    /// Passes an event to the node and performs the resulting effects. Events that arise meanwhile are
    /// queued, and are handled in order afterwards.
    func feed(_ event: NodeEvent) {
        waiting.append(event)
        guard !isStepping else { return }
        isStepping = true
        while !waiting.isEmpty {
            let next = waiting.removeFirst()
            for effect in local.node.step(next, at: BootClock.now()) { perform(effect) }
        }
        isStepping = false
        follow(local.node)
        helpers.clock.follow()
        helpers.backups.follow()
        helpers.verifier.follow()
        helpers.schedule.follow()
    }

    /// Updates the probes, the proxy, the wake-up timer and the reports to match the node's state. The node
    /// is passed as a parameter because each read of `local.node` would copy it.
    private func follow(_ node: Node) {
        rearm(for: node.nextWake)
        secrets?.follow(node.linkSecurity, committed: node.document)
        network.urgentPeers = node.urgentVoters.map(\.name)
        writeProbe.thread.want(node.wantsWriteProbe || helpers.proxyHandler.wantsProbeInDrain)
        poller.setFastPolling(node.wantsFrequentPolling)
        poller.note(isQuorum: node.document?.durability.isQuorum == true)
        poller.note(expectsSwitchover: node.document?.switchover != nil)
        health.want(node.wantsHealthProbes)
        paths.follow(node)
        let maximumLag = local.configuration.proxyReadonlyMaximumLag
        let standby = node.standbyForReads(within: maximumLag)
        proxyLink?.refusesReads = node.refusesReads(within: maximumLag)
        proxyLink?.routeReads(to: standby, others: node.reachableStandbys(besides: standby))
        helpers.proxyKeys.follow(node.document, accepted: node.linkSecurity)
        if helpers.sessionWatch.takeTurnToCount() { sampleProxy() }
        publisher.publish(node, at: BootClock.now())
        if let document = node.document {
            credentialFiles.follow(document.credentials)
            executor.follow(document.memberLogin)
        }
        hooks.note(node.roleForOthers, term: node.term)
        reportDifferences(in: node.hard.committed)
        alarmFile.follow(node, undelivered: hooks.undelivered)
        if exchange(&lastOpenPrimary, with: node.openPrimary) != node.openPrimary, node.openPrimary != nil {
            loop.after(Agent.takeoverRecordTime) { [weak self] in self?.reportTakeover() }
        }
    }

    private func reportDifferences(in entry: Entry<ClusterDocument>?) {
        guard let entry, entry.version != comparedVersion else { return }
        comparedVersion = entry.version
        for difference in differences.news(entry.document) {
            tell(.settingDiffers, difference.level, difference.text)
        }
    }

    /// Stores a periodic sample of the machine and Postgres for the health checks, and starts the other
    /// periodic work. No decision of the node depends on the sample.
    func handle(_ sample: HealthCheckSample) {
        local.node.handle(sample)
        health.readiness.trigger = sampling.readinessTrigger.value
        publisher.publish(local.node, at: BootClock.now())
        sampleProxy()
        helpers.proxyKeys.refresh()
        helpers.checks.settings?.run()
    }

    /// Sets up the check of the configuration files on disk. The check then runs with each periodic sample,
    /// and when a command such as `matriarch doctor` requests it.
    func checkSettings(of asked: AgentArguments) {
        let check = SettingsCheck(node: local, loop: loop, asked: asked) { [unowned self] in
            var settings = local.node.settings
            (settings.faults, settings.startFailure, settings.unproven) = ($0, $1, $2)
            local.node.reload(settings)
            feed(.tick)
        }
        (helpers.checks.settings, helpers.doctor.settings) = (check, check)
    }

    /// Begins a planned stop. The configuration on disk is checked first, so that the other members learn
    /// whether this agent will be able to start again. A primary records which unlogged tables
    /// the stop empties.
    func stop() {
        let begin = { [unowned self] in
            guard local.node.losesUnloggedRowsAtStop else { return request(.stop) { _ in } }
            helpers.inquiries.unloggedLosses(tries: 1) { [unowned self] losses in
                for loss in losses { tell(.note, .warning, "this stop acts like a switchover, and \(loss)") }
                request(.stop) { _ in }
            }
        }
        guard let check = helpers.checks.settings else { return begin() }
        check.run(then: begin)
    }

    private func sampleProxy() {
        proxyLink?.ask { [weak self] state in
            self?.publisher.proxy = state
            self?.helpers.sessionWatch.note(state)
        }
    }

    /// Calls `then` once the running hooks have finished. It is used after the node has exited.
    func finishHooks(_ then: @escaping () -> Void) { hooks.finish(then: then) }

    /// Fetches the events of all members for the web status page.
    func fetchClusterEvents() {
        helpers.peers.gatherEvents { [weak self] events, _ in self?.publisher.hear(events) }
    }

    /// Fetches all members' events after a change of primary, so that the status page shows the failover as
    /// soon as it is loaded. A large cluster skips the fetch, because every member would encode its events
    /// for every other member at the same moment.
    private func reportTakeover() {
        if helpers.peers.others.count <= 8 { fetchClusterEvents() }
        if local.document?.keepsSessions == true { sampleProxy() }
    }

    /// The time that a new primary gets to record its takeover before this agent fetches its events.
    private static let takeoverRecordTime: Duration = .seconds(1)
    static let gatheringInterval: Duration = .seconds(2)

    /// Handles SIGHUP: passes the reloadable settings on to the node and the other components.
    func reload(_ configuration: Configuration) {
        local.configuration = configuration
        certificates?.checkForRenewal()
        hooks.reload(configuration)
        Log.writeJSON(configuration.logFormat == .json)
        var settings = local.node.settings
        configuration.renew(&settings)
        local.node.reload(settings)
    }

    private func renew(_ proof: PeerAuthentication) throws {
        try network.renew(proof)
        var settings = local.node.settings
        settings.member.keyFingerprint = proof.certificate?.keyFingerprint
        local.node.reload(settings)
    }

    private func rearm(for wake: Instant) {
        if let timer { loop.cancel(timer) }
        timer = loop.at(wake) { [unowned self] in
            timer = nil
            feed(.tick)
        }
    }

    private func perform(_ effect: NodeEffect) {
        switch effect {  // There is no `default`, so that the compiler reports an unhandled new effect.
        case .persist(let state, let token): states.write(state, token)
        case .storePromise(let promise): store(promise)
        case .send(let envelope, let destination): helpers.sender.send(envelope, to: destination)
        case .armGuard(let epoch, let deadline, let suspends):
            guardKeeper.arm(
                epoch: epoch, deadline: deadline, suspends: suspends, timings: local.node.heldTimings)
        case .disarmGuard(let epoch): guardKeeper.disarm(epoch: epoch)
        case .killPostgres(let reason): guardKeeper.kill(reason: reason)
        case .postgres(let job, let order): perform(job, order)
        case .cancelOrder(let job): executor.cancel(job)
        case .route(let route):
            proxyLink?.route(route, local.node.document, peerProxies: helpers.peerProxies.list())
        case .orderProxies(let order):
            if case .seal(_, isRestart: true) = order.step { helpers.proxyHandler.barrier.expectRestart() }
            helpers.sessionOrders.give(order) { [weak self] in self?.feed(.proxiesAnswered(order.number, $0))
            }
        case .connect(let peers): network.setPeers(peers.map(\.target))
        case .answer(let request, let answer): answers.removeValue(forKey: request)?(answer)
        case .record(let event): keep(event)
        case .exit: finish()
        case .startOver(let data, let origin): startOver(data, origin)
        }
    }

    private func keep(_ event: EventRecord) {
        journal.append(event)
        publisher.show(journal.newest)
        publisher.note(event)
        hooks.note(event)
    }

    private func perform(_ job: JobID, _ order: PostgresOperation) {
        guard case .promote = order else { return execute(job, order) }
        hooks.precede(term: local.node.term) { [unowned self] in execute(job, order) }
    }

    private func execute(_ job: JobID, _ order: PostgresOperation) {
        executor.perform(
            job, order,
            messages: { [unowned self] message in
                switch message {
                case .progress(let text): feed(.postgresProgress(job, text))
                case .waiting(let text): feed(.postgresProgress(job, text, isWaiting: true))
                case .copied(let copied):
                    publisher.copied = copied
                    feed(.postgresProgress(job, "\(copied)"))
                case .note(let text): feed(.postgresNoted(job, text))
                }
            },
            completion: { [unowned self] outcome in
                if order.source != nil { publisher.copied = nil }
                // A Postgres operation starts and stops Postgres over its own connection to the guard. So the
                // guard's state is refreshed first, and the node sees it before the operation's outcome.
                let finish = { [unowned self] in feed(.postgresFinished(job, outcome)) }
                guard order.kind == .install || order.kind == .clone else {
                    return guardKeeper.refresh(finish)
                }
                // An install or a clone may have changed which Postgres program the guard must run.
                guardKeeper.use(postgres: local.configuration.postgresProgram, then: finish)
            })
    }

    /// Stores this voter's promise not to elect another leader before a given time. If the write fails, the
    /// agent crashes, because a restarted agent could break a promise that was sent but not stored. The next
    /// agent then waits before it votes, as it does after a reboot.
    private func store(_ promise: Promise) {
        do { try directory.store(promise) } catch {
            Log.error(
                "the agent is exiting, because it can't save its record of the primary's lease in "
                    + "\(directory.runtime): \(error)"
            )
            Log.flush()
            fatalError("the record of the primary's lease can't be saved")
        }
    }

    private func finish() {
        exitCode = 0
        helpers.backups.stop()
        helpers.verifier.stop()
        onExit?()
    }

    /// Renames the state files so that an operator can still inspect them, and re-executes the agent with a
    /// fresh state.
    private func startOver(_ data: DataState, _ origin: FormerMembership) {
        Log.warning(
            "this node will try to rejoin the cluster automatically. Its Postgres data is checked, and "
                + "rewound or cloned again if necessary. The agent is starting over with an empty cluster "
                + "state; the old state files are kept as state.*.damaged"
        )
        do {
            try states.startOver(with: StateDirectory.fresh(local.node.settings.member.id, data, origin))
        } catch {
            Log.error("the state files can't be renamed: \(error)")
            Log.flush()
            _exit(1)
        }
        onStartOver?()
    }

    // MARK: commands

    /// Creates the handler for the requests on the control socket.
    func makeControlHandler() -> ControlHandler {
        ControlHandler(node: local, loop: loop, journal: journal, helpers: helpers)
    }

    /// Submits a command to the node. `answer` is called on the control thread.
    func request(_ command: Command, _ answer: @escaping (CommandAnswer) -> Void) {
        let request = nextRequest
        nextRequest += 1
        answers[request] = answer
        feed(.requested(request, command))
    }
}

extension Agent: PeerNetworkDelegate {
    func received(_ frame: [UInt8], from peer: PeerIdentity, via: FrameRoute) {
        var envelope: PeerMessage
        do { envelope = try EnvelopeCodec.decode(frame) } catch {
            return tellMisunderstood(peer, error)
        }
        let sender = Sender(member: MemberID(peer.name), instance: peer.instance, nonce: peer.nonce)
        var (channel, origin) = (
            InboundLinkID?.none, SenderConnectionInfo(declared: peer.advertised?.peerAddress)
        )
        if case .incoming(let connection) = via {
            (channel, origin.host) = (connection.number, network.host(of: connection))
        }
        origin.links = network.links(toInstanceOf: peer).map { ($0.endpoint.peerAddress, $0.nonce) }
        // A join request must record the key that the peer authenticated with, not the key that the request
        // claims. Otherwise removing the member later would revoke the wrong key.
        if case .join(var request) = envelope.body, let shown = peer.keyFingerprint {
            request.member.keyFingerprint = shown
            envelope.body = .join(request)
        }
        switch envelope.body {
        case .question where !local.node.isMemberItself(sender, origin): break
        case .reply where !local.node.isMemberItself(sender, origin): break
        case .question(let id, let text): helpers.peers.answer(id, text, from: sender, on: channel)
        case .reply(let id, let text): helpers.peers.handle(id, text, from: sender)
        default: feed(.received(envelope, from: sender, channel: channel, origin: origin))
        }
    }

    func metNamesake(nonce: UInt64, advertised: Endpoint?, host: String, via: FrameRoute) {
        var dialled: Supervision.PeerAddress?
        if case .outgoing(let endpoint) = via { dialled = endpoint.peerAddress }
        feed(
            .metNamesake(
                nonce, SenderConnectionInfo(declared: advertised?.peerAddress, host: host), dialled: dialled))
    }

    func connected(_ peer: PeerIdentity, via: FrameRoute) {
        if case .outgoing = via { helpers.sender.linked(to: peer.name) }
    }

    // A disconnect needs no action, because the node detects a lost peer by its missing messages.
    func disconnected(_: PeerIdentity, via _: FrameRoute) {}

    func refused(_ reason: RefusalReason, address: String, heldBack: UInt64?) {
        if reason.needsOperator {
            return raisePeerAlarm(.peerRefused, "has no connection with \(address): \(reason)")
        }
        guard let heldBack else { return }
        let more = heldBack > 0 ? " (and \(heldBack) more failures since the last message of this kind)" : ""
        tell(.peerRefused, .warning, "no connection with \(address): \(reason)\(more)")
    }

    private func tellMisunderstood(_ peer: PeerIdentity, _ error: EnvelopeError) {
        raisePeerAlarm(
            .notUnderstood,
            "can't read a message from \(peer.name), possibly because their Matriarch versions "
                + "differ (\(MatriarchVersion.version) on this member, "
                + "\(peer.agentVersion) on \(peer.name)): "
                + "\(error)")
    }

    /// Raises an alarm about a peer that this agent can't communicate with. The peer keeps retrying, so the
    /// alarm ends after 30 s without another failure.
    private func raisePeerAlarm(_ kind: ProblemKind, _ text: String) {
        let problem = Problem.alarm(
            kind, "it \(text)", remedy: "upgrade Matriarch on the node that has the older version")
        local.node.observe(kind, problem, until: .after(.seconds(30)))
    }

    func tell(_ kind: EventKind, _ level: EventRecord.Level, _ text: String) {
        keep(
            EventRecord(
                at: BootClock.now(), term: local.node.term, member: local.node.settings.member.id,
                kind: kind.rawValue, level: level,
                text: text))
    }
}
