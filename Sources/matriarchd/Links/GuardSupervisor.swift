import Consensus
import Glibc
import Platform
import Supervision

/// Manages the agent's connection to the guard. The guard (`matriarch-guard`) is the parent process of
/// Postgres, and stops a primary whose lease has expired.
///
/// This class starts a guard if none is running, and reports the guard's state to the node. If the guard
/// exits or does not answer, this class kills Postgres itself.
final class GuardSupervisor {
    /// The interval between attempts to connect to the guard.
    private static let retryEvery = Duration.milliseconds(20)
    /// The time that a newly started guard gets to accept connections before another guard is started.
    private static let startEvery = Duration.seconds(1)
    /// The interval between attempts to prove that no Postgres process is left.
    private static let proveEvery = Duration.milliseconds(500)

    private let loop: EventLoop
    private var program: GuardLaunchCommand
    private let spawns: Bool
    /// How long the guard may take to answer before it counts as lost. The value is the demote margin: the
    /// time before the end of its lease at which a primary begins to shut down.
    private var timeout: Duration
    private let cleaner: WorkerThread
    let session: Int64
    private var link: AsyncGuardClient?
    /// The guard's entry in the process table when the connection was made. The entry includes the start
    /// time, because the pid alone may be reused by another process.
    private var guardEntry: ProcessTable.Entry?
    private var lastStart = Instant.zero
    private var known: GuardState?
    /// The kernel's count of OOM kills when the current postmaster was first seen; nil if it is unknown.
    private var killsBefore: UInt64?
    private var isLeaving = false
    /// Whether the agent has already restarted an outdated guard. It does so only once, because systemd may
    /// start every new guard with settings that differ from the agent's.
    private var isRenewed = false
    /// A callback to run after the next guard has reported its state for the first time.
    private var afterWelcome: (() -> Void)?
    var onReport: ((GuardReport) -> Void)?
    var onLost: (() -> Void)?

    /// - Parameter spawns: whether this agent starts the guard. It is false if systemd starts the guard.
    init(loop: EventLoop, program: GuardLaunchCommand, timeout: Duration, spawns: Bool) throws {
        self.loop = loop
        self.program = program
        self.spawns = spawns
        self.timeout = timeout
        session = BootClock.now().nanoseconds
        cleaner = try WorkerThread(name: "fence", loop: loop, capacity: 4)
    }

    var socketPath: String { program.socketPath }

    // MARK: what the node asks for

    /// Permits Postgres to run as the primary in the election term `epoch` until `deadline`, or extends that
    /// permission. At the deadline the guard kills Postgres, or suspends it if `suspends` is true.
    ///
    /// - Parameter timings: the cluster's timings, which may differ from those in this node's configuration.
    func arm(epoch: Term, deadline: Instant, suspends: Bool, timings: Timings) {
        timeout = timings.shutdownMargin
        let expiry: GuardRequest.LeaseExpiryAction =
            suspends ? .suspend(within: timings.timeToSuspend, for: Timings.suspension) : .kill
        let request: GuardRequest =
            known?.epoch == epoch
            ? .renew(epoch: epoch, deadline: deadline, then: expiry)
            : .arm(epoch: epoch, deadline: deadline, then: expiry)
        ask(request)
    }

    func disarm(epoch: Term) { ask(.disarm(epoch: epoch)) }

    func kill(reason: String) {
        Log.warning("terminating Postgres: \(reason)")
        ask(.kill)
    }

    /// Asks the guard for its state. `then` is called once the state has been reported to the node, or the
    /// guard is lost.
    func refresh(_ then: @escaping () -> Void) {
        guard let link else { return then() }
        link.send(.state, timeout: timeout) { [weak self] result in
            self?.handle(result, of: .state)
            then()
        }
    }

    /// Sets the path of the Postgres program, and calls `then` once the guard's state has been reported to
    /// the node. If the guard was started with another path, it is restarted first, so Postgres must be
    /// stopped in that case.
    func use(postgres: String, then: @escaping () -> Void) {
        guard postgres != program.postgres else { return refresh(then) }
        (program.postgres, isRenewed, afterWelcome, known) = (postgres, false, then, nil)
        guard let link, !restartIfOutdated(link) else { return }
        afterWelcome = nil
        refresh(then)
    }

    /// Disconnects from the guard and terminates it, so that the next guard starts from the then current
    /// systemd unit. Postgres must already be stopped.
    func leave() {
        isLeaving = true
        if let pid = link?.guardProcess { Glibc.kill(pid, SIGTERM) }
        link?.close()
        link = nil
    }

    // MARK: the connection

    func connect() {
        guard !isLeaving, link == nil else { return }
        do {
            let opened = try AsyncGuardClient(
                loop: loop, socketPath: program.socketPath, onEvent: { [weak self] in self?.handle($0) },
                onClosed: { [weak self] in self?.lost($0) })
            link = opened
            guardEntry = opened.guardProcess.flatMap(ProcessTable.entry)
            opened.send(.hello(session: session), timeout: timeout) { [weak self] result in
                self?.handleHello(result, on: opened)
            }
        } catch {
            startGuard()
            loop.after(GuardSupervisor.retryEvery) { [weak self] in self?.connect() }
        }
    }

    /// Handles the guard's answer to `hello`. A new guard does not know about Postgres processes that
    /// survived a killed guard. So its report that Postgres is not running reaches the node only after all
    /// such orphans have been killed.
    private func handleHello(_ result: Result<GuardAnswer, GuardFailure>, on opened: AsyncGuardClient) {
        guard case .success(.done(let state)) = result, state.postmaster == nil else {
            if opened.guardProcess.map(sidecar.hasOtherSettings) == true {
                Log.warning(
                    "matriarch-guard, the parent process of Postgres, still uses its old "
                        + "settings (for the watchdog device, a directory or the Postgres program). "
                        + "To apply the new ones, run `systemctl restart matriarchd`, which also "
                        + "restarts Postgres on this node. If this node is the primary, switch over "
                        + "first"
                )
            }
            return handleWelcome(result)
        }
        if restartIfOutdated(opened) { return }
        killAndConfirm(.orphans) { [weak self] in
            guard let self, link === opened else { return }
            handleWelcome(result)
        }
    }

    private func handleWelcome(_ result: Result<GuardAnswer, GuardFailure>) {
        handle(result, of: .hello(session: session))
        if case .success = result { exchange(&afterWelcome, with: nil)?() }
    }

    private var sidecar: Sidecar {
        Sidecar(
            program: "matriarch-guard", arguments: program.arguments,
            absent: program.watchdog == nil ? ["--watchdog"] : [])
    }

    /// Terminates the guard if its binary or its settings are outdated, and returns whether it did. The guard
    /// must not be running Postgres. systemd or `startGuard` then starts a new guard.
    private func restartIfOutdated(_ opened: AsyncGuardClient) -> Bool {
        guard !isRenewed, let process = opened.guardProcess else { return false }
        let isOld = ProcessTable.program(process)?.isReplaced == true
        guard isOld || sidecar.hasOtherSettings(process) else { return false }
        isRenewed = true
        Log.notice(
            "restarting the guard (matriarch-guard), because its \(isOld ? "program" : "settings") changed. "
                + "The restart does not affect Postgres, which is not running under the guard at the moment"
        )
        opened.close()
        link = nil
        Glibc.kill(process, SIGTERM)
        connect()
        return true
    }

    private func startGuard() {
        let now = BootClock.now()
        guard spawns, now - lastStart >= GuardSupervisor.startEvery else { return }
        lastStart = now
        do {
            _ = try program.launch()
            Log.info("started the guard")
        } catch { Log.error("the guard (the process that supervises Postgres) can't be started: \(error)") }
    }

    private func ask(_ request: GuardRequest) {
        guard let link else { return }
        link.send(request, timeout: timeout) { [weak self] in self?.handle($0, of: request) }
    }

    private func handle(_ result: Result<GuardAnswer, GuardFailure>, of request: GuardRequest) {
        switch result {
        case .success(.done(let state)): report(state)
        case .success(.pending(let state, let survivors)):
            if known?.ending == .kill {
                Log.error(
                    "Postgres can't be killed yet, because these processes are blocked in the kernel: "
                        + "\(survivors)"
                )
            }
            report(state)
        case .success(.refused(let state, let reason, let explanation)):
            if reason == "superseded" { return superseded() }
            // A renewal can be in flight while the guard withdraws the primary's permission or suspends
            // Postgres. The refusal is then expected, and is not logged as a warning.
            let isCrossed =
                if case .renew = request { reason == "unarmed" || state.isSuspended } else { false }
            let log = isCrossed ? Log.info : Log.warning
            log("the guard refuses \(request): \(explanation)", [("reason", reason)])
            report(state)
        case .failure: break  // The connection calls `lost` next, which handles the failure.
        }
    }

    /// Exits, because a newer agent has taken over this node.
    private func superseded() {
        Log.error(
            "exiting, because a newer matriarchd has taken over this node's guard (the process that "
                + "supervises Postgres)"
        )
        Log.flush()
        _exit(1)
    }

    private func handle(_ event: GuardEvent) {
        switch event.kind {
        case .exited: Log.notice("Postgres has ended", [("how", describe(event.state.exit))])
        case .killed: Log.notice("Postgres was terminated, and none of its processes is left")
        case .fenced where event.state.isSuspended: break
        case .fenced(let reason): Log.warning("the guard terminates Postgres", [("reason", reason)])
        }
        report(event.state)
    }

    private func report(_ state: GuardState) {
        if let running = state.postmaster, running != known?.postmaster { killsBefore = OOMKillCounter.kills }
        known = state
        var report = GuardReport(
            epoch: state.epoch, deadline: state.deadline,
            highestDisarmed: state.disarmed,
            isPostgresAlive: state.postmaster != nil, lastExit: describe(state.exit))
        report.hasCrashed = state.exit?.code == 1
        report.isKillPending = state.isKillPending
        (report.suspensionEnd, report.isSuspended) = (state.suspensionEnd, state.isSuspended)
        report.ranUntil = state.ranUntil
        report.wasKilled = state.exit?.code ?? 0 < 0 && state.killedAt == nil && state.ending != .kill
        onReport?(report)
    }

    private func describe(_ exit: GuardState.PostmasterExit?) -> String {
        guard let exit else { return "not started yet" }
        if exit.code < 0 { return "signal \(-exit.code)" + oomKillSuffix }
        // Postgres runs with restart_after_crash off, so the postmaster exits with status 1 when any of its
        // child processes crashes.
        let why = exit.code == 1 ? " (one of its processes crashed or was killed, or it could not start)" : ""
        return "exit status \(exit.code)\(why)" + oomKillSuffix
    }

    /// A suffix for messages that says how many processes the OOM killer has terminated since Postgres
    /// started; empty if there were none.
    private var oomKillSuffix: String {
        OOMKillCounter.describeKills(since: killsBefore).map { "; " + $0 } ?? ""
    }

    /// Handles a guard that has exited or does not answer. Without the guard, nothing would stop the primary
    /// when its lease expires. So the agent kills Postgres, and confirms that no process is left, before it
    /// connects to another guard.
    private func lost(_ failure: GuardFailure) {
        guard !isLeaving else { return }
        Log.error(
            "\(failure). The guard (matriarch-guard) prevents two primaries by stopping "
                + "Postgres in time. Postgres must not run without it, so the agent is terminating "
                + "Postgres itself")
        let mute = failure == .silent ? guardEntry : nil
        link = nil
        known = nil
        guardEntry = nil
        onLost?()
        killAndConfirm(.everything(mute: mute)) { [weak self] in self?.connect() }
    }

    /// Which processes to kill.
    private enum KillScope: Sendable {
        /// The Postgres processes whose postmaster has died. If a postmaster is still alive, somebody else
        /// started it, and it is left alone. The guard refuses to start a second postmaster beside it.
        case orphans
        /// All Postgres processes. If `mute` is not nil, it identifies a guard that does not answer, which is
        /// killed too.
        case everything(mute: ProcessTable.Entry?)
    }

    /// Kills the processes that `remains` selects, and retries until none is left. Then it calls `then`.
    private func killAndConfirm(_ remains: KillScope, _ then: @escaping () -> Void) {
        let directory = program.dataDirectory
        let again: (String) -> Void = { [weak self] reason in
            Log.error("the agent can't confirm that Postgres has stopped: \(reason)")
            guard let self else { return }
            loop.after(GuardSupervisor.proveEvery) { [weak self] in self?.killAndConfirm(remains, then) }
        }
        do {
            try cleaner.submit(
                { GuardSupervisor.clean(directory, remains) },
                then: { left in
                    if let left { again(left) } else { then() }
                })
        } catch { again("\(error)") }
    }

    /// Kills the selected processes that work in the data directory. This function blocks.
    ///
    /// - Returns: an error message if some processes may have survived; nil otherwise.
    private static func clean(_ directory: String, _ remains: KillScope) -> String? {
        if case .everything(let mute?) = remains,
            ProcessTable.entry(mute.pid)?.startTime == mute.startTime
        {
            Glibc.kill(mute.pid, SIGKILL)
        }
        // No process runs in a directory that does not exist.
        guard Files.isDirectory(directory) else { return nil }
        do {
            if case .orphans = remains, try hasLivingPostmaster(directory) {
                Log.warning(
                    "Postgres is running in the data directory, but was not started by the current "
                        + "matriarch-guard process",
                    [("in", directory)]
                )
                return nil
            }
            try ProcessTable.killAll(inDirectory: directory, uid: geteuid(), until: .after(.seconds(5)))
            return nil
        } catch { return "\(error)" }
    }

    /// Returns whether a postmaster is running in `directory`. The file postmaster.pid may be stale, so its
    /// pid must belong to a live process that works in that directory.
    private static func hasLivingPostmaster(_ directory: String) throws -> Bool {
        guard let pid = PostmasterFile(in: directory)?.pid else { return false }
        return try ProcessTable.processes(inDirectory: directory).contains {
            $0.pid == pid && $0.state != "Z"
        }
    }
}
