import Consensus
import Supervision

/// Carries out the node's orders to Postgres, as the agent's own threads do: they end with the agent, what
/// they have set going in Postgres does not.
final class OrderLane {
    unowned let machine: Machine
    private let tell: (JobID, PostgresOutcome) -> Void
    private var waiting: [(job: JobID, order: PostgresOperation)] = []
    private var current: JobID?
    var isCloning = false
    private var checkpointTime: Duration?
    private var background: [JobID] = []
    private(set) var cancelled: [JobID] = []

    /// More than this many unfinished orders would mean a node that gives them in a loop.
    static let limit = 64
    private static let look = Duration.milliseconds(10)
    /// The poller reports on a longer recovery.
    private static let startTimeout = Duration.seconds(3)

    /// - Parameter tell: hears how each order ended.
    init(_ machine: Machine, tell: @escaping (JobID, PostgresOutcome) -> Void) {
        self.machine = machine
        self.tell = tell
    }

    var world: World { machine.world }
    var postgres: PostgresModel { machine.postgres }

    func give(_ order: PostgresOperation, as job: JobID) {
        invariant(
            waiting.count + background.count < OrderLane.limit, "\(machine.id) gives orders without end")
        world.note(machine, "order \(job): \(Describe.order(order))")
        if order.kind.lane != .foreground {
            background.append(job)
            return begin(order, job)
        }
        waiting.append((job, order))
        next()
    }

    func cancel(_ job: JobID) {
        if let place = waiting.firstIndex(where: { $0.job == job }) {
            waiting.remove(at: place)
            return report(job, .failed("cancelled before it began"))
        }
        cancelled.append(job)
    }

    private func next() {
        guard current == nil, !waiting.isEmpty else { return }
        let (job, order) = waiting.removeFirst()
        current = job
        begin(order, job)
    }

    private func begin(_ order: PostgresOperation, _ job: JobID) {
        guard world.options.orderFailures > 0, world.troubles,
            world.random.chance(world.options.orderFailures)
        else { return run(order, job) }
        if world.random.chance(0.5) {
            let delay = world.random.duration(upTo: .milliseconds(500))
            return after(delay) { [self] in finish(job, .failed("injected: before it did anything")) }
        }
        // Everything happens, but its end is not seen.
        run(order, job, failing: true)
    }

    private func run(_ order: PostgresOperation, _ job: JobID, failing: Bool = false) {
        let done: (PostgresOutcome.Result) -> Void = { [self] result in
            finish(job, failing ? .failed("injected: its end was not seen") : result)
        }
        switch order {
        case .initialize(let attempt, _): initialize(attempt, done)
        case .startStandby(let configuration): startStandby(configuration, done)
        case .startPrimary(let configuration): startPrimary(configuration, job, done)
        case .stop(let bound, let drain, let dispensable, let flush, let isPatient):
            after(drain == .zero ? .zero : time(1, upTo: drain.milliseconds)) { [self] in
                if let flush, flush.isRequired { return stop(bound, after: flush, done) }
                let checkpoint = isPatient ? postgres.bulk?.checkpointTime : nil
                stop(bound + (checkpoint ?? .zero), leavingBehind: dispensable, done)
            }
        case .freeze: freeze(done)
        case .follow(let upstream): follow(upstream, done)
        case .rereadWAL(_, let forks): reread(cutting: forks, done)
        case .promote(let plan): promote(plan, done)
        case .clone(let plan): clone(plan, job, done)
        case .rewind(let plan): rewind(plan, job, done)
        case .configure(let configuration): configure(configuration, done)
        case .checkpoint(let successor, _): checkpoint(job, repeats: successor != nil, done)
        case .upgrade(let plan): upgrade(plan, job, done)
        case .fetchWAL(let plan): fetchWAL(plan, job, done)
        case .clients(let step): after(time(1, upTo: longest(step).milliseconds)) { done(.done) }
        case .fetchSlots, .makeRoom: after(.milliseconds(2)) { done(.done) }
        case .surveySource(let plan):
            after(time(5, upTo: 50) + giveNotice(plan)) { [self] in
                finish(job, .done, source: survey(plan))
            }
        case .compareWAL(let plan):
            after(time(5, upTo: 50)) { [self] in
                let found = failing ? nil : compare(plan)
                finish(job, found == nil ? .failed("could not connect") : .done, comparison: found)
            }
        case .tendSlots(let care):
            after(.milliseconds(2)) { [self] in
                postgres.maintain(care.archiveHold)
                done(.done)
            }
        case .archive(let plan):
            after(time(2, upTo: 300)) { [self] in
                let round = archive(plan)
                failing ? done(.done) : finish(job, .done, archive: round)
            }
        }
    }

    private func finish(
        _ job: JobID, _ result: PostgresOutcome.Result, archive: ArchiveOutcome? = nil,
        source: SourceClusterStatus? = nil, comparison: WALComparison? = nil
    ) {
        if current == job { current = nil }
        background.removeAll { $0 == job }
        cancelled.removeAll { $0 == job }
        report(job, result, archive: archive, source: source, comparison: comparison)
        next()
    }

    private func report(
        _ job: JobID, _ result: PostgresOutcome.Result, archive: ArchiveOutcome? = nil,
        source: SourceClusterStatus? = nil, comparison: WALComparison? = nil
    ) {
        world.note(machine, "order \(job) ends: \(Describe.result(result))")
        var outcome = PostgresOutcome(result: result, report: postgres.report())
        (outcome.archive, outcome.source, outcome.comparison) = (archive, source, comparison)
        if postgres.isWritable, let oldest = postgres.oldestWAL {
            outcome.slots = SlotReport(era: "\(postgres.postmaster.life)")
            outcome.slots?.oldestLog = oldest
        }
        (outcome.checkpointTime, outcome.idleSessions) = (checkpointTime.take(), world.options.idleSessions)
        after(.zero) { [self, outcome] in tell(job, outcome) }
    }

    func after(_ delay: Duration, _ action: @escaping () -> Void) {
        world.schedule.add(after: delay, for: machine.agent.process, action)
    }

    private func time(_ least: Int64, upTo most: Int64) -> Duration {
        .milliseconds(least) + world.random.duration(upTo: .milliseconds(most - least))
    }

    private func longest(_ step: ClientDrainStep) -> Duration {
        switch step {
        case .count: .milliseconds(20)
        case .endIdle: .milliseconds(3 * world.options.idleSessions)
        case .drain(let limit): min(limit, .milliseconds(100))
        }
    }

    typealias Done = (PostgresOutcome.Result) -> Void

    // MARK: the orders

    private func initialize(_ attempt: Term, _ done: @escaping Done) {
        after(time(300, upTo: 1500)) { [self] in
            if postgres.isAlive { return done(.failed("Postgres is running")) }
            if let there = postgres.directory, there.marker == nil {
                return done(.failed("there is a database already"))
            }
            if let adopted = machine.adopted {
                postgres.directory = adopted
                postgres.directory?.marker = attempt
                return done(.done)
            }
            let log = world.wal.create(timeline: 1)
            postgres.directory = PostgresModel.Directory(
                systemIdentifier: world.random.next() >> 1, log: log,
                files: WALFiles(from: world.archive.number(of: log.end)), marker: attempt,
                checkpointTimeline: 1)
            done(.done)
        }
    }

    private func startStandby(_ configuration: ManagedConfiguration, _ done: @escaping Done) {
        after(time(10, upTo: 60)) { [self] in
            guard postgres.directory != nil else { return done(.failed("there is no data directory")) }
            guard machine.guardian.process.isRunning else {
                return done(.failed("the guard does not answer"))
            }
            if postgres.isAlive {
                return done(postgres.isInRecovery ? .done : .failed("Postgres runs as primary"))
            }
            if configuration.isKnownStandby, postgres.directory?.hasStandbySignal != true {
                return done(.impossible("standby.signal is gone"))
            }
            postgres.directory?.isAdopted = false
            postgres.start(asPrimary: false, configuration)
            after(time(10, upTo: 40)) { done(.done) }
        }
    }

    private func startPrimary(_ configuration: ManagedConfiguration, _ job: JobID, _ done: @escaping Done) {
        after(time(10, upTo: 60)) { [self] in
            guard postgres.directory != nil else { return done(.failed("there is no data directory")) }
            guard machine.guardian.allowsPrimary else { return done(.failed("the guard is not armed")) }
            if postgres.isAlive {
                return postgres.isWritable ? done(.done) : done(.failed("Postgres runs as standby"))
            }
            if postgres.directory?.unreplayable != nil, !configuration.slots.isEmpty {
                return done(.impossible("a record is damaged"))
            }
            postgres.directory?.isAdopted = false
            postgres.start(asPrimary: true, configuration)
            waitUp(
                OrderLane.startTimeout, until: { [self] in postgres.isWritable || cancelled.contains(job) }
            ) { [self] _ in
                done(postgres.server != nil ? .done : .failed("Postgres did not come up"))
            }
        }
    }

    private func stop(_ bound: Duration, leavingBehind names: [String], _ done: @escaping Done) {
        postgres.beginStop(bound: bound, leavingBehind: names)
        // The guard kills at the bound; what hangs then is the guard.
        waitUp(bound + .seconds(5), until: { [self] in !postgres.isAlive }) { reached in
            done(reached ? .done : .failed("not every process is gone"))
        }
    }

    /// Stops Postgres only if the standby receives all WAL that has been written so far.
    private func stop(_ bound: Duration, after flush: FinalFlush, _ done: @escaping Done) {
        let end = postgres.position.lsn
        func isConfirmed() -> Bool {
            postgres.server?.senders.values.contains { $0.name == flush.standby && $0.flushed >= end } ?? true
        }
        waitUp(.seconds(10), until: isConfirmed) { [self] reached in
            reached ? stop(bound, leavingBehind: [], done) : done(.impossible("the standby lacks commits"))
        }
    }

    private func freeze(_ done: @escaping Done) {
        after(time(1, upTo: 20)) { [self] in
            guard let server = postgres.server else { return done(.done) }
            guard !server.asPrimary, server.phase == .standby || server.phase == .recovering else {
                return done(.failed("Postgres is not a standby"))
            }
            postgres.closeGate()
            if postgres.replayLeft > .zero { return done(.done) }
            waitUp(
                .seconds(20),
                until: { [self] in postgres.report().finalWALPosition != nil || postgres.server == nil }
            ) {
                reached in
                done(reached ? .done : .failed("recovery has not come to the end of the local log"))
            }
        }
    }

    private func reread(cutting forks: [WALPosition], _ done: @escaping Done) {
        guard let server = postgres.server, server.phase == .standby, !server.isGateOpen else {
            return done(.failed("Postgres is no standby with a closed gate"))
        }
        stop(.seconds(10), leavingBehind: []) { [self] result in
            guard result == .done, machine.guardian.process.isRunning else {
                return done(.failed("it did not stop"))
            }
            postgres.directory?.histories = []
            if let held = postgres.directory?.unreplayable,
                let fork = forks.first(where: { $0.timeline == world.wal.timeline(of: held) }),
                fork.lsn >= postgres.position.lsn
            {
                postgres.directory?.unreplayable = world.wal.prefix(of: held, upTo: fork.lsn)
            }
            postgres.start(asPrimary: false, postgres.directory?.configuration)
            after(time(10, upTo: 40)) { done(.done) }
        }
    }

    private func follow(_ upstream: Upstream, _ done: @escaping Done) {
        after(time(2, upTo: 30)) { [self] in
            guard let phase = postgres.server?.phase, phase == .standby || phase == .recovering else {
                return done(.failed("Postgres is not a running standby"))
            }
            if upstream.timeline != postgres.position.timeline { postgres.cutPiece() }
            postgres.openGate(towards: upstream)
            done(.done)
        }
    }

    private func promote(_ plan: PromotionPlan, _ done: @escaping Done) {
        after(time(2, upTo: 10)) { [self] in
            guard let server = postgres.server else { return done(.failed("Postgres is not running")) }
            guard machine.guardian.allowsPrimary else { return done(.failed("the guard is not armed")) }
            if server.phase == .standby {
                guard !server.isGateOpen else { return done(.failed("the gate is open")) }
                postgres.beginPromotion(skipping: plan.skip)
            } else if server.phase != .primary, server.phase != .promoting {
                return done(.failed("Postgres is not a standby that has come to the end of its log"))
            }
            waitUp(Timings.promoteTimeout + postgres.replayLeft, until: { [self] in postgres.isWritable }) {
                [self] reached in
                done(reached ? promoted(plan) : .failed("the promotion did not end"))
            }
        }
    }

    private func promoted(_ plan: PromotionPlan) -> PostgresOutcome.Result {
        guard let log = postgres.directory?.log, let start = world.wal.branches[log.branch].parent?.end else {
            return .failed("there is no history file")
        }
        let timeline = world.wal.timeline(of: log)
        guard timeline == plan.timeline else { return .failed("promoted on timeline \(timeline)") }
        return .promoted(TimelineFork(parent: postgres.claimedParent, child: timeline, lsn: start))
    }

    private func configure(_ configuration: ManagedConfiguration, _ done: @escaping Done) {
        after(time(5, upTo: 50)) { [self] in
            guard postgres.server != nil else { return done(.failed("Postgres is not running")) }
            guard postgres.isInRecovery != configuration.isPrimary else {
                return done(.failed("the document says otherwise"))
            }
            postgres.directory?.configuration = configuration
            postgres.reload(configuration.synchronousStandbys)
            world.writersMayHaveChanged(machine)
            guard configuration.isPrimary else { return done(.done) }
            postgres.setReplicationPassword(configuration.credentials.replicationPassword)
            // Only for sessions that must wait it matters that they all do.
            let mustSee = configuration.synchronousStandbys != .none
            waitUp(
                .seconds(10),
                until: { [self] in !mustSee || postgres.isWaitAsOrdered || postgres.server == nil }
            ) { [self] reached in
                guard reached, postgres.isWritable else { return done(.failed("the rule is not in force")) }
                secure(postgres.beginBarrier(), done)
            }
        }
    }

    /// Ends walsenders that may go by an older rule, and says from where on there are none.
    private func secure(_ barrier: LSN, _ done: @escaping Done) {
        waitUp(
            .seconds(1),
            until: { [self] in postgres.laggards(behind: barrier).isEmpty || postgres.server == nil }
        ) { [self] _ in
            for standby in postgres.laggards(behind: barrier) { postgres.endSender(to: standby) }
            done(postgres.isWritable ? .secured(at: barrier) : .failed("Postgres is no running primary"))
        }
    }

    private func checkpoint(
        _ job: JobID, repeats: Bool, after rounds: CheckpointRepeatPolicy = CheckpointRepeatPolicy(),
        _ done: @escaping Done
    ) {
        let (began, length) = (world.now, postgres.beginCheckpoint())
        let isOver = { [self] in cancelled.contains(job) || postgres.bulk == nil }
        after(time(20, upTo: 300)) { [self] in
            waitUp(length, until: isOver) { [self] _ in
                guard postgres.server != nil, let log = postgres.directory?.log else {
                    return done(.failed("Postgres is not running"))
                }
                if cancelled.contains(job) { return done(.failed("cancelled")) }
                if machine.resources.isLogBlocked {
                    return checkpoint(job, repeats: repeats, after: rounds, done)
                }
                postgres.directory?.checkpointTimeline = world.wal.timeline(of: log)
                var rounds = rounds
                rounds.ended(after: world.now - began)
                if repeats, rounds.isAnotherDue { return checkpoint(job, repeats: true, after: rounds, done) }
                checkpointTime = rounds.shortest
                done(.done)
            }
        }
    }

    /// Looks again until the condition holds, Postgres has died, or the time is over.
    private func waitUp(
        _ limit: Duration, until condition: @escaping () -> Bool, _ action: @escaping (Bool) -> Void
    ) {
        let deadline = world.now + limit
        func check() {
            if condition() { return action(true) }
            let isGone = postgres.server == nil && !postgres.isAlive
            if isGone || world.now >= deadline { return action(condition()) }
            after(OrderLane.look) { check() }
        }
        check()
    }
}
