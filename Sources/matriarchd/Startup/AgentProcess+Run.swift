import Config
import Control
import Glibc
import HTTP
import Peers
import Platform
import Postgres
import Supervision

/// Opens the agent's listening sockets, starts its components, handles signals and shuts the agent down.
extension AgentProcess {
    /// Opens all listening sockets and installs the signal handlers. This happens before the node takes any
    /// action, so that a port that is in use fails the start.
    func listen(_ loop: EventLoop, _ agent: Agent, _ handover: AgentReexecState) throws {
        try PortCheck(configuration: configuration).run()
        try agent.network.start()
        do {
            web = try HTTPServer(
                listen: configuration.listenAddress, port: UInt16(clamping: configuration.httpPort),
                inherited: handover.listeners, isPaused: true,
                log: { [places = agent.lsnWatch] question, answer in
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
        loop.after(AgentProcess.inspectionTime) { [unowned self] in answerChecks() }
        configuration.leaveRecord()
        let handler = agent.makeControlHandler()
        do { try handler.start(ControlServer.socketPath(configuration.runtimeDirectory)) } catch {
            throw StartError("runtime_directory = '\(configuration.runtimeDirectory)': \(error)")
        }
        control = handler
        signals = try SignalWatch(AgentProcess.handledSignals, on: loop) {
            [unowned self] signal in
            handle(signal, agent)
        }
        agent.onExit = { [unowned self] in end(loop, agent) }
        agent.onStartOver = {
            AgentProcess.replaceProcess()
            Log.flush()
            _exit(1)
        }
    }

    /// Starts answering HTTP health checks. Until then, their connections wait in the kernel's listen queue,
    /// because a late answer is better than a wrong one.
    private func answerChecks() {
        agent?.publisher.onInformed = nil
        guard !isReplacing else { return }
        do { try web?.resume() } catch { Log.error("HTTP health checks can't be answered: \(error)") }
    }

    /// Creates symbolic links to the Unix sockets of Postgres and the proxy in the default socket directory,
    /// for local clients that give no host. The proxy's port gets no link if the proxy has its own socket in
    /// that directory.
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
        // Under systemd the proxy keeps running while the agent restarts. So if the new settings turn the
        // proxy off, the agent must terminate it.
        if agent.proxyLink == nil,
            let proxy = Sockets.listener(at: configuration.runtimeDirectory + "/proxy.sock")
        {
            kill(proxy, SIGTERM)
        }
        agent.checkSettings(of: asked)
        try agent.poller.start()
        try agent.writeProbe.start()
        try agent.lsnWatch.start()
        agent.certificates?.start()
        try agent.sampling.start()
        if configuration.nodeKind == .data { try agent.health.start() }
        agent.feed(.tick)
        for crash in runs?.crashes ?? [] { agent.feed(.crashed(crash)) }
        keepWatchdogFed(agent.loop)
    }

    private func handle(_ signal: Int32, _ agent: Agent) {
        switch signal {
        case SIGTERM, SIGINT:
            isStopping = true
            manager?.tell("STOPPING=1")
            agent.stop()
        case SIGUSR1:
            let wish = SwitchoverRetrier.SwitchoverRequest(.signalSwitchover) { answer in
                guard answer.verdict != .accepted else { return }
                let why = answer.reason ?? "no reason given"
                Log.warning("SIGUSR1: no switchover: \(why)")
            }
            let (helpers, primary) = (agent.helpers, agent.openPrimary)
            helpers.inquiries.unloggedLosses(tries: 1) { losses in
                wish.losses = losses
                helpers.switchovers.submit(wish, about: primary)
            }
        case SIGHUP:
            reload(agent)
            agent.helpers.checks.settings?.run()
        case SIGUSR2: replaceBinary(agent)
        default: break
        }
    }

    /// Handles SIGHUP: rereads the configuration and applies the settings that can change at run time. Other
    /// changes are logged as pending. An invalid configuration changes nothing.
    private func reload(_ agent: Agent) {
        switch Configuration.read(AgentProgram.sources(asked)) {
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

    /// Handles SIGUSR2: replaces this process with the `matriarchd` binary on disk. The guard, Postgres and
    /// the proxy keep running.
    ///
    /// The new binary first checks the configuration in a child process, because nothing would renew the
    /// primary's lease if the new agent failed to start.
    private func replaceBinary(_ agent: Agent) {
        let next = RestartCheck(running: configuration, asked: asked)
        BackgroundJob("successor", on: agent.loop).run({ try AgentProcess.examine(next) }) {
            [self] result in
            switch result.get(or: { .unable("\($0)") }) {
            case .able(let takesHandover): reexecute(agent, withHandover: takesHandover)
            case .unable(let reason):
                for line in reason.split(separator: "\n") { Log.error("SIGUSR2: \(line)") }
                Log.error(
                    "SIGUSR2: the agent was not replaced, because a new agent would not start for the "
                        + "reasons above; the running agent continues",
                    [StartOutcome.refused.field])
            }
        }
    }

    /// Gives running HTTP health checks a moment to finish, and then executes the binary on disk.
    private func reexecute(_ agent: Agent, withHandover: Bool) {
        guard !isReplacing else { return }
        isReplacing = true
        if withHandover { web?.pause() }
        agent.loop.after(AgentProcess.flushTime) { [unowned self] in
            // The exec is skipped if a stop was requested, because the new agent would not know of that
            // request.
            if !isStopping {
                if withHandover { leaveHandover(agent.publisher.published.value) }
                Log.notice("replacing this agent process with the installed matriarchd binary")
                AgentProcess.replaceProcess()
                // The exec has failed. Reading the handover file back marks the listening sockets
                // close-on-exec again. A later exec may run an older release that does not expect to inherit
                // them.
                _ = AgentReexecState.take(from: configuration.runtimeDirectory)
            }
            Log.error(
                "SIGUSR2: the agent could not be replaced; the running agent continues",
                [StartOutcome.refused.field])
            isReplacing = false
            answerChecks()
        }
    }

    private func leaveHandover(_ report: AgentStateSnapshot) {
        let handover = AgentReexecState(
            listeners: web?.listeners ?? [], lagBytes: report.lagBytes,
            receivedLagBytes: report.receivedLagBytes)
        do { try handover.leave(in: configuration.runtimeDirectory) } catch {
            Log.warning(
                "SIGUSR2: the HTTP port could not be handed over, and stays closed until the new agent has "
                    + "started: \(error)"
            )
        }
    }

    /// Whether the installed binary can replace the running agent, and if not, why.
    private enum ReplacementVerdict {
        case able(takesHandover: Bool)
        case unable(String)
    }

    private static func examine(_ next: RestartCheck) throws -> ReplacementVerdict {
        let obstacles = try next.obstaclesToReplacement()
        guard obstacles.isEmpty else { return .unable(obstacles.joined(separator: "\n")) }
        let deadline = Deadline.after(RestartCheck.timeout)
        return .able(
            takesHandover: try AgentReexecState.isSupported(by: RestartCheck.binary, until: deadline))
    }

    /// Re-executes the agent from the binary on disk. The function returns only if the exec fails, and logs
    /// the error.
    static func replaceProcess() {
        Log.flush()
        let error = ChildProcess.replaceProcessImage(RestartCheck.binary, CommandLine.arguments)
        Log.error("the installed matriarchd binary can't be run: \(error)")
    }

    /// Sends keep-alive messages to systemd's watchdog from the control thread, so that systemd restarts the
    /// agent if that thread hangs. During a shutdown it also extends the stop timeout, after which systemd
    /// would kill the agent.
    func keepWatchdogFed(_ loop: EventLoop) {
        // The timer runs even if the unit has no watchdog, because a shutdown must still extend systemd's
        // stop timeout.
        let interval = Systemd.watchdogInterval ?? AgentProcess.usualWatchdog
        manager?.tell("WATCHDOG=1")
        // A shutdown includes a switchover and the shutdown of Postgres. Extending systemd's timeout is safe,
        // because the agent's own settings limit both.
        if isStopping { manager?.tell("EXTEND_TIMEOUT_USEC=\(interval.milliseconds * 2000)") }
        loop.after(interval / 3) { [weak self] in self?.keepWatchdogFed(loop) }
    }

    /// Shuts the agent down after Postgres has stopped. The guard is terminated too, and so is the proxy if
    /// the agent started it. The event loop runs a moment longer, so that the last messages to the peers are
    /// sent.
    private func end(_ loop: EventLoop, _ agent: Agent) {
        agent.guardKeeper.leave()
        agent.proxyLink?.leave()
        control?.stop()
        agent.lsnWatch.stop()
        agent.certificates?.stop()
        web?.stop()
        loop.after(AgentProcess.flushTime) {
            agent.finishHooks {
                agent.network.close()
                loop.stop()
            }
        }
    }

    private static let flushTime = Duration.milliseconds(100)
    /// The longest time for which a starting agent delays HTTP health checks. After that, it answers them
    /// even if it has not finished inspecting the node.
    private static let inspectionTime = Duration.seconds(3)
    /// The value of `WatchdogSec=` in the packaged systemd unit.
    private static let usualWatchdog = Duration.seconds(10)
}
