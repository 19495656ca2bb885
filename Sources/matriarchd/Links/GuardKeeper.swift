import Consensus
import Glibc
import Platform
import Supervision

/// Keeps the connection to the guard, starts a guard where none runs, and reports the guard's state to the
/// node. When the guard is gone or does not answer, the agent kills Postgres itself.
final class GuardKeeper {
    /// The interval between attempts to connect.
    private static let retryEvery = Duration.milliseconds(20)
    /// A guard that was just started gets this long before another is started.
    private static let startEvery = Duration.seconds(1)
    /// The interval between attempts to prove that no Postgres process is left.
    private static let proveEvery = Duration.milliseconds(500)

    private let loop: EventLoop
    private var program: GuardProgram
    private let spawns: Bool
    /// The guard counts as lost when an answer takes longer than this, which is the demote margin.
    private var timeout: Duration
    private let cleaner: WorkerThread
    let session: Int64
    private var link: GuardLink?
    /// The guard's process as it was when the link was made, since its pid alone may be reused.
    private var guardEntry: ProcessTable.Entry?
    private var lastStart = Instant.zero
    private var known: GuardState?
    /// The kernel's count of OOM kills when this Postgres was first seen.
    private var killsBefore: UInt64?
    private var isLeaving = false
    /// The agent replaces the guard only once, because a service manager may insist on other settings.
    private var isRenewed = false
    /// What waits for the next guard's first report.
    private var afterWelcome: (() -> Void)?
    var onReport: ((GuardReport) -> Void)?
    var onLost: (() -> Void)?

    /// - Parameter spawns: false where a service manager starts the guard.
    init(loop: EventLoop, program: GuardProgram, timeout: Duration, spawns: Bool) throws {
        self.loop = loop
        self.program = program
        self.spawns = spawns
        self.timeout = timeout
        session = BootClock.now().nanoseconds
        cleaner = try WorkerThread(name: "fence", loop: loop, capacity: 4)
    }

    var socketPath: String { program.socketPath }

    // MARK: what the node asks for

    /// - Parameter timings: the cluster's, which may differ from those of the local settings.
    func arm(epoch: Term, deadline: Instant, suspends: Bool, timings: Timings) {
        timeout = timings.demoteMargin
        let expiry: GuardRequest.Expiry =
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

    /// Asks the guard for its state, and continues once that is reported or the guard is lost.
    func refresh(_ then: @escaping () -> Void) {
        guard let link else { return then() }
        link.send(.state, timeout: timeout) { [weak self] result in
            self?.take(result, of: .state)
            then()
        }
    }

    /// Like `refresh`, but first replaces the idle guard if it would start another program.
    func use(postgres: String, then: @escaping () -> Void) {
        guard postgres != program.postgres else { return refresh(then) }
        (program.postgres, isRenewed, afterWelcome, known) = (postgres, false, then, nil)
        guard let link, !renew(link) else { return }
        afterWelcome = nil
        refresh(then)
    }

    /// Disconnects and ends the guard, so that the next one starts by its unit as it is then. Postgres
    /// must be stopped by now.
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
            let opened = try GuardLink(
                loop: loop, socketPath: program.socketPath, onEvent: { [weak self] in self?.take($0) },
                onClosed: { [weak self] in self?.lost($0) })
            link = opened
            guardEntry = opened.guardProcess.flatMap(ProcessTable.entry)
            opened.send(.hello(session: session), timeout: timeout) { [weak self] result in
                self?.welcome(result, on: opened)
            }
        } catch {
            startGuard()
            loop.after(GuardKeeper.retryEvery) { [weak self] in self?.connect() }
        }
    }

    /// Takes the answer to the hello. A new guard knows nothing of a killed guard's Postgres, so its report
    /// that no Postgres runs is passed on only when no orphan is left.
    private func welcome(_ result: Result<GuardAnswer, GuardFailure>, on opened: GuardLink) {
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
            return takeWelcome(result)
        }
        if renew(opened) { return }
        prove(.orphans) { [weak self] in
            guard let self, link === opened else { return }
            takeWelcome(result)
        }
    }

    private func takeWelcome(_ result: Result<GuardAnswer, GuardFailure>) {
        take(result, of: .hello(session: session))
        if case .success = result { exchange(&afterWelcome, with: nil)?() }
    }

    private var sidecar: Sidecar {
        Sidecar(
            program: "matriarch-guard", arguments: program.arguments,
            absent: program.watchdog == nil ? ["--watchdog"] : [])
    }

    /// Ends a guard that runs no Postgres if its binary or its settings are outdated. systemd or `startGuard`
    /// starts the next one.
    private func renew(_ opened: GuardLink) -> Bool {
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
        guard spawns, now - lastStart >= GuardKeeper.startEvery else { return }
        lastStart = now
        do {
            _ = try program.launch()
            Log.info("started the guard")
        } catch { Log.error("the guard (the process that supervises Postgres) can't be started: \(error)") }
    }

    private func ask(_ request: GuardRequest) {
        guard let link else { return }
        link.send(request, timeout: timeout) { [weak self] in self?.take($0, of: request) }
    }

    private func take(_ result: Result<GuardAnswer, GuardFailure>, of request: GuardRequest) {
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
            // A renewal may cross the news that the guard is disarmed, or has suspended Postgres.
            let isCrossed =
                if case .renew = request { reason == "unarmed" || state.isSuspended } else { false }
            let log = isCrossed ? Log.info : Log.warning
            log("the guard refuses \(request): \(explanation)", [("reason", reason)])
            report(state)
        case .failure: break  // `lost` follows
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

    private func take(_ event: GuardEvent) {
        switch event.kind {
        case .exited: Log.notice("Postgres has ended", [("how", describe(event.state.exit))])
        case .killed: Log.notice("Postgres was terminated, and none of its processes is left")
        case .fenced where event.state.isSuspended: break
        case .fenced(let reason): Log.warning("the guard terminates Postgres", [("reason", reason)])
        }
        report(event.state)
    }

    private func report(_ state: GuardState) {
        if let running = state.postmaster, running != known?.postmaster { killsBefore = MemoryPressure.kills }
        known = state
        var report = GuardReport(
            epoch: state.epoch, deadline: state.deadline,
            highestDisarmed: state.disarmed,
            isPostgresAlive: state.postmaster != nil, lastExit: describe(state.exit))
        report.hasCrashed = state.exit?.code == 1
        report.isDoomed = state.isDoomed
        (report.suspensionEnd, report.isSuspended) = (state.suspensionEnd, state.isSuspended)
        report.wasKilled = state.exit?.code ?? 0 < 0 && state.killedAt == nil && state.ending != .kill
        onReport?(report)
    }

    private func describe(_ exit: GuardState.Exit?) -> String {
        guard let exit else { return "not started yet" }
        if exit.code < 0 { return "signal \(-exit.code)" + starved }
        // restart_after_crash is off: Postgres ends with the first process that it loses.
        let why = exit.code == 1 ? " (one of its processes crashed or was killed, or it could not start)" : ""
        return "exit status \(exit.code)\(why)" + starved
    }

    private var starved: String {
        guard let before = killsBefore, let now = MemoryPressure.kills, now > before else { return "" }
        return "; meanwhile the kernel's OOM killer terminated \(now - before) of this machine's processes"
    }

    /// Handles a guard that is gone or does not answer. Nothing else would fence Postgres in time, so the
    /// agent kills it and proves it dead before it connects to another guard.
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
        prove(.everything(mute: mute)) { [weak self] in self?.connect() }
    }

    private enum Remains: Sendable {
        /// The processes of a Postgres whose postmaster is dead. A living postmaster was started by somebody
        /// else and is left alone; the guard refuses to start another beside it.
        case orphans
        /// All Postgres processes, and the guard itself if it runs and does not answer.
        case everything(mute: ProcessTable.Entry?)
    }

    /// Kills the remaining Postgres processes, retries until none is left, and then continues.
    private func prove(_ remains: Remains, _ then: @escaping () -> Void) {
        let directory = program.dataDirectory
        let again: (String) -> Void = { [weak self] reason in
            Log.error("the agent can't confirm that Postgres has stopped: \(reason)")
            guard let self else { return }
            loop.after(GuardKeeper.proveEvery) { [weak self] in self?.prove(remains, then) }
        }
        do {
            try cleaner.submit(
                { GuardKeeper.clean(directory, remains) },
                then: { left in
                    if let left { again(left) } else { then() }
                })
        } catch { again("\(error)") }
    }

    /// - Returns: what is left, if anything is.
    private static func clean(_ directory: String, _ remains: Remains) -> String? {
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

    /// postmaster.pid alone proves nothing: its number must be that of a process that works there.
    private static func hasLivingPostmaster(_ directory: String) throws -> Bool {
        guard let pid = PostmasterFile(in: directory)?.pid else { return false }
        return try ProcessTable.processes(inDirectory: directory).contains {
            $0.pid == pid && $0.state != "Z"
        }
    }
}
