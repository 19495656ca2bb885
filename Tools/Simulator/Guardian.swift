import Consensus
import Supervision

/// The guard's rules (protocol: The guard): it knows whether a primary is allowed, and until when.
final class Guardian {
    enum Request {
        case arm(epoch: Term, deadline: Instant, suspends: Bool = false)
        case disarm(epoch: Term)
        case kill(reason: String)
        /// An agent that connects: it only wants to know.
        case look
    }

    unowned let machine: Machine
    let process = Process("guard")
    private(set) var epoch: Term?
    /// What was armed last: of what is still dying, too.
    private(set) var newestEpoch: Term?
    private(set) var deadline = Instant.zero
    private(set) var highestDisarmed: Term = 0
    private(set) var isSuspended = false
    private var suspends = false
    private var lastExit: String?
    private var timerAt = WorldTime.never
    /// See `GuardReport.ranUntil`.
    private var ranUntil: Instant?
    private var checkedAt = Instant.zero

    /// How often it looks whether a standby is still one.
    static let standbyWatch = Duration.milliseconds(200)

    init(_ machine: Machine) { self.machine = machine }

    private var world: World { machine.world }

    func start() {
        guard !process.isAlive else { return }
        process.start()
        epoch = nil
        deadline = .zero
        highestDisarmed = 0
        (lastExit, ranUntil) = (nil, nil)
        timerAt = .never
    }

    /// The postmaster dies with its guard; what then kills the backends is the unit's control group.
    func die(killsPostgres: Bool = true) {
        guard process.isAlive else { return }
        process.die()
        (epoch, isSuspended) = (nil, false)
        if killsPostgres {
            machine.postgres.kill()
            machine.agent.lostGuard()
        }
    }

    var report: GuardReport {
        var report = GuardReport(
            epoch: epoch, deadline: deadline, highestDisarmed: highestDisarmed,
            isPostgresAlive: machine.postgres.isAlive, lastExit: lastExit)
        report.isKillPending = machine.postgres.isStuck
        (report.suspensionEnd, report.isSuspended) = (suspensionEnd, isSuspended)
        if epoch == nil || isSuspended { report.ranUntil = ranUntil }
        return report
    }

    /// Whether Postgres may be started or promoted as primary now.
    var allowsPrimary: Bool { process.isRunning && epoch != nil && machine.now < deadline }

    func handle(_ request: Request) {
        enforce()
        switch request {
        case .arm(let newEpoch, let newDeadline, let suspends): arm(newEpoch, until: newDeadline, suspends)
        case .disarm(let oldEpoch): disarm(oldEpoch)
        case .kill(let reason): kill("asked for: \(reason)")
        case .look: break
        }
    }

    private func arm(_ newEpoch: Term, until newDeadline: Instant, _ suspends: Bool) {
        guard newEpoch > highestDisarmed, newEpoch >= epoch ?? 0,
            newEpoch == epoch || newDeadline > machine.now
        else {
            world.note(machine, "guard refuses epoch \(newEpoch)")
            return
        }
        if newEpoch != epoch { world.note(machine, "guard armed for epoch \(newEpoch)") }
        deadline = newEpoch == epoch ? max(deadline, newDeadline) : newDeadline
        (epoch, newestEpoch) = (newEpoch, newEpoch)
        world.observe(.guardArmed(machine, newEpoch))
        self.suspends = suspends
        if isSuspended { wake(for: newEpoch) }
        wakeAtDeadline()
    }

    private func disarm(_ oldEpoch: Term) {
        guard let armed = epoch, armed <= oldEpoch else {
            highestDisarmed = max(highestDisarmed, oldEpoch)
            return
        }
        guard !machine.postgres.isAlive || machine.postgres.isInRecovery else {
            world.note(machine, "guard refuses to disarm: Postgres is primary")
            return
        }
        (epoch, isSuspended) = (nil, false)
        highestDisarmed = max(highestDisarmed, oldEpoch)
        world.note(machine, "guard disarmed")
    }

    private func kill(_ reason: String) {
        highestDisarmed = max(highestDisarmed, epoch ?? 0)
        (epoch, isSuspended) = (nil, false)
        guard machine.postgres.isAlive else { return }
        world.note(machine, "guard kills Postgres: \(reason)")
        lastExit = reason
        machine.postgres.kill()
    }

    private func wakeAtDeadline() {
        let moment = machine.clock.moment(of: isSuspended ? deadline + Timings.suspension : deadline)
        guard moment < timerAt else { return }
        timerAt = moment
        world.schedule.add(at: moment + machine.lateness(), for: process) { [self] in
            timerAt = .never
            enforce()
            if epoch != nil { wakeAtDeadline() }
        }
    }

    private func enforce() {
        if epoch != nil, !isSuspended {
            let wasFrozen = machine.now - deadline > .milliseconds(250)
            ranUntil = machine.now < deadline ? nil : wasFrozen ? checkedAt : deadline
        }
        checkedAt = machine.now
        guard let epoch, machine.now >= deadline else { return }
        if machine.now >= suspensionEnd ?? deadline { return fence("its deadline passed") }
        if !isSuspended { suspend(epoch) }
    }

    func fence(_ reason: String) {
        kill(reason)
        machine.agent.hearGuard(report)
    }

    // MARK: suspending

    private var suspensionEnd: Instant? {
        guard suspends, epoch != nil, let phase = machine.postgres.server?.phase, phase != .stopping else {
            return nil
        }
        return deadline + Timings.suspension
    }

    private func suspend(_ epoch: Term) {
        (isSuspended, highestDisarmed) = (true, epoch)
        world.note(machine, "guard suspends Postgres")
        world.tally.suspensions += 1
        world.observe(.suspended(machine))
        machine.agent.hearGuard(report)
        let mishaps = world.troubles ? world.options.suspensionMishaps : 0
        if world.random.chance(mishaps) {
            whileSuspended(after: world.random.duration(upTo: .seconds(10))) { [self] in strayContinue() }
        }
        guard world.random.chance(mishaps) else { return machine.postgres.halt() }
        // A process that was forked during the stop works until a later walk finds it, or time is up.
        whileSuspended(after: Timings(lease: .seconds(1)).timeToSuspend) { [self] in
            machine.postgres.halt()
            if world.random.chance(0.3) { fence("its processes do not stop") }
        }
    }

    private func wake(for epoch: Term) {
        isSuspended = false
        world.note(machine, "guard wakes Postgres")
        world.tally.wakings += 1
        world.observe(.woken(machine, epoch))
        machine.postgres.unhalt()
    }

    /// Somebody sends SIGCONT. Until the guard's next walk only the standbys fence this primary.
    func strayContinue() {
        world.note(machine, "somebody continues the suspended Postgres")
        machine.isExcused = true
        machine.postgres.unhalt()
        whileSuspended(after: .milliseconds(200)) { [self] in fence("a process runs again") }
    }

    private func whileSuspended(after delay: Duration, _ action: @escaping () -> Void) {
        world.schedule.add(after: delay, for: process) { [self, suspended = epoch] in
            if isSuspended, epoch == suspended { action() }
        }
    }

    // MARK: what it sees of its child

    func started(asPrimary: Bool) {
        lastExit = nil
        machine.agent.hearGuard(report)
    }

    /// Postgres stopped being a standby by itself or by somebody's hand.
    func standbySignalVanished() {
        machine.agent.hearGuard(report)
        guard epoch == nil else { return }
        let delay = world.random.duration(upTo: Guardian.standbyWatch)
        world.schedule.add(after: delay, for: process) { [self] in
            guard epoch == nil, machine.postgres.isAlive, !machine.postgres.isInRecovery else { return }
            kill("standby.signal is gone and no primary is allowed")
        }
    }

    /// The last process of Postgres is gone: proof of death.
    func reaped(_ how: String) {
        guard process.isAlive else { return }
        if lastExit == nil { lastExit = how }
        world.schedule.add(after: .microseconds(200), for: process) { [self] in
            enforce()
            machine.agent.hearGuard(report)
        }
    }
}
