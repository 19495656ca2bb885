import Config
import Control
import Glibc
import HTTP
import Peers
import Platform
import Postgres
import Supervision

/// Opens the listeners, handles signals and shuts down.
extension Service {
    /// Opens every port before the node acts, so that a port in use stops the start.
    func listen(_ loop: EventLoop, _ agent: Agent, _ handover: Handover) throws {
        try PortCheck(configuration: configuration).run()
        try agent.network.start()
        do {
            web = try HTTPServer(
                listen: configuration.listenAddress, port: UInt16(clamping: configuration.httpPort),
                inherited: handover.listeners, isPaused: true,
                log: { [places = agent.places] question, answer in
                    places.ask(question.target, by: question.deadline, answer)
                },
                report: { [published = agent.publisher.published, sampling = agent.sampling] in
                    var report = published.value
                    report.statistics = sampling.statistics
                    return report
                })
        } catch {
            throw StartError("http_port: \(error)")
        }
        agent.publisher.inherit(handover)
        agent.publisher.onInformed = { [unowned self] in answerChecks() }
        loop.after(Service.inspectionTime) { [unowned self] in answerChecks() }
        configuration.leaveRecord()
        let handler = agent.makeControlHandler()
        do { try handler.start(ControlServer.socketPath(configuration.runtimeDirectory)) } catch {
            throw StartError("runtime_directory = '\(configuration.runtimeDirectory)': \(error)")
        }
        control = handler
        signals = try SignalWatch(Service.handledSignals, on: loop) {
            [unowned self] signal in
            take(signal, agent)
        }
        agent.onExit = { [unowned self] in end(loop, agent) }
        agent.onStartOver = {
            Service.replaceProcess()
            Log.flush()
            _exit(1)
        }
    }

    /// Until this is called, checks wait in the kernel's queue: a late answer is better than a false one.
    private func answerChecks() {
        agent?.publisher.onInformed = nil
        guard !isReplacing else { return }
        do { try web?.resume() } catch { Log.error("HTTP health checks can't be answered: \(error)") }
    }

    /// Links the ports that this node has. The proxy's own socket goes before a link.
    private func linkSockets() {
        guard configuration.nodeKind == .data, !configuration.mayShareMachine else { return }
        let isProxys = configuration.proxySocketDirectory.map { Files.isSame($0, SocketLinks.usualDirectory) }
        let ports = [configuration.postgresPort] + (isProxys == true ? [] : [configuration.proxyPort])
        let links = SocketLinks(to: configuration.postgresInstance)
        do { try links.keep(ports: ports.filter { $0 != 0 }) } catch {
            Log.warning(
                "local clients that give no host can't connect, because the symbolic links to the "
                    + "Unix sockets can't be created in \(SocketLinks.usualDirectory). Check that "
                    + "directory's permissions", [("error", "\(error)")])
        }
    }

    func begin(_ agent: Agent) throws {
        linkSockets()
        try agent.states.start()
        agent.guardKeeper.connect()
        agent.proxyLink?.start()
        // Under systemd a proxy outlives the restart that turns it off.
        if agent.proxyLink == nil,
            let proxy = Sockets.listener(at: configuration.runtimeDirectory + "/proxy.sock")
        {
            kill(proxy, SIGTERM)
        }
        agent.checkSettings(of: asked)
        try agent.poller.start()
        try agent.writeProbe.start()
        try agent.places.start()
        agent.certificates?.start()
        try agent.sampling.start()
        if configuration.nodeKind == .data { try agent.health.start() }
        agent.feed(.tick)
        keepWatchdogFed(agent.loop)
    }

    private func take(_ signal: Int32, _ agent: Agent) {
        switch signal {
        case SIGTERM, SIGINT:
            isStopping = true
            manager?.tell("STOPPING=1")
            agent.request(.stop) { _ in }
        case SIGUSR1:
            let wish = SwitchoverWaits.Wish(.signalSwitchover) { answer in
                guard answer.verdict != .accepted else { return }
                let why = answer.reason ?? "no reason given"
                Log.warning("SIGUSR1: no switchover: \(why)")
            }
            agent.helpers.switchovers.submit(wish)
        case SIGHUP: reload(agent)
        case SIGUSR2: replaceBinary(agent)
        default: break
        }
    }

    /// Takes what may change at once, reports the rest as pending; a bad file changes nothing.
    private func reload(_ agent: Agent) {
        switch Configuration.read(Program.sources(asked)) {
        case .refused(let errors):
            for error in errors { Log.error("reload: \(error)") }
            Log.error("reload: nothing was changed")
        case .ok(let new, let notices):
            for notice in notices { Log.notice("\(notice)") }
            let changes = configuration.changes(to: new)
            for change in changes { Log.notice("reload: \(change)") }
            if changes.isEmpty { Log.notice("reload: nothing has changed") }
            configuration = configuration.reloaded(with: new)
            agent.reload(configuration)
            configuration.leaveRecord()
        }
    }

    /// SIGUSR2: the binary on disk takes over this process; guard, Postgres and proxy stay as they are.
    ///
    /// The new binary first checks the configuration in a child process, because nothing would renew the
    /// lease if it failed to start.
    private func replaceBinary(_ agent: Agent) {
        let next = NextStart(running: configuration, asked: asked)
        BackgroundJob("successor", on: agent.loop).run({ try Service.examine(next) }) {
            [self] result in
            switch result.get(or: { .unable("\($0)") }) {
            case .able(let takesHandover): giveWay(agent, withHandover: takesHandover)
            case .unable(let reason):
                for line in reason.split(separator: "\n") { Log.error("SIGUSR2: \(line)") }
                Log.error(
                    "SIGUSR2: the agent was not replaced, because the installed matriarchd binary would "
                        + "not start; the running agent continues",
                    [StartOutcome.refused.field])
            }
        }
    }

    /// Lets the checks that are under way end, and then executes the binary on disk.
    private func giveWay(_ agent: Agent, withHandover: Bool) {
        guard !isReplacing else { return }
        isReplacing = true
        if withHandover { web?.pause() }
        agent.loop.after(Service.flushTime) { [unowned self] in
            // The next agent would not know that it is to stop.
            if !isStopping {
                if withHandover { leaveHandover(agent.publisher.published.value) }
                Log.notice("replacing this agent process with the installed matriarchd binary")
                Service.replaceProcess()
                // Taking it back closes the listeners on a later exec, which may be of an older release.
                _ = Handover.take(from: configuration.runtimeDirectory)
            }
            Log.error(
                "SIGUSR2: the agent could not be replaced; the running agent continues",
                [StartOutcome.refused.field])
            isReplacing = false
            answerChecks()
        }
    }

    private func leaveHandover(_ report: HTTPReport) {
        let handover = Handover(
            listeners: web?.listeners ?? [], lagBytes: report.lagBytes,
            receivedLagBytes: report.receivedLagBytes)
        do { try handover.leave(in: configuration.runtimeDirectory) } catch {
            Log.warning(
                "SIGUSR2: the HTTP port could not be handed over, and stays closed until the new agent has "
                    + "started: \(error)"
            )
        }
    }

    private enum Successor {
        case able(takesHandover: Bool)
        case unable(String)
    }

    private static func examine(_ next: NextStart) throws -> Successor {
        let obstacles = try next.obstaclesToReplacement()
        guard obstacles.isEmpty else { return .unable(obstacles.joined(separator: "\n")) }
        let deadline = Deadline.after(NextStart.timeout)
        return .able(takesHandover: try Handover.isTaken(by: NextStart.binary, until: deadline))
    }

    /// Re-executes the agent. It returns only on failure, which it logs.
    static func replaceProcess() {
        Log.flush()
        let error = ChildProcess.become(NextStart.binary, CommandLine.arguments)
        Log.error("the installed matriarchd binary can't be run: \(error)")
    }

    /// systemd restarts an agent whose control thread no longer turns, and ends one that stops for too long.
    func keepWatchdogFed(_ loop: EventLoop) {
        // Without a watchdog the timer still runs, because a stop must extend its timeout.
        let interval = Systemd.watchdogInterval ?? Service.usualWatchdog
        manager?.tell("WATCHDOG=1")
        // A stop takes as long as the switchover and Postgres' shutdown; both are bounded by settings.
        if isStopping { manager?.tell("EXTEND_TIMEOUT_USEC=\(interval.milliseconds * 2000)") }
        loop.after(interval / 3) { [weak self] in self?.keepWatchdogFed(loop) }
    }

    /// Shuts down after Postgres has stopped. The guard ends too, the proxy if the agent started it, and
    /// the last messages to the peers get a moment to be sent.
    private func end(_ loop: EventLoop, _ agent: Agent) {
        agent.guardKeeper.leave()
        agent.proxyLink?.leave()
        control?.stop()
        agent.places.stop()
        agent.certificates?.stop()
        web?.stop()
        loop.after(Service.flushTime) {
            agent.finishHooks {
                agent.network.close()
                loop.stop()
            }
        }
    }

    private static let flushTime = Duration.milliseconds(100)
    /// After this long the checks are answered with whatever is known.
    private static let inspectionTime = Duration.seconds(3)
    /// WatchdogSec= of the package's unit.
    private static let usualWatchdog = Duration.seconds(10)
}
