import Consensus
import Supervision

/// A Postgres as far as the agents can tell: a data directory, a server or none, WAL, and standbys that
/// stream.
final class PostgresModel {
    struct Directory {
        var systemIdentifier: UInt64
        var log: Log
        var files: WALFiles
        var marker: Term?
        var stoppedCleanly = true
        var checkpointTimeline: Timeline
        var configuration: ManagedConfiguration?
        /// A rewind was interrupted: neither the old nor the new data.
        var isTorn = false
        /// Gone once a server was promoted on it, or started as primary.
        var hasStandbySignal = false
        /// Every server that is started on it ends before it takes anybody in.
        var isDamaged = false
        /// Another manager ran it last.
        var isAdopted = false
        var major = 15
        /// All the WAL that is there, if the record after `log` is damaged or missing.
        var unreplayable: Log?
        /// The starts of the later timelines whose history files are there, oldest first.
        var histories: [Log] = []
        /// Where pg_resetwal has started the WAL over.
        var origin: LSN?
    }

    enum Phase { case recovering, standby, promoting, primary, stopping }

    struct Server {
        var phase = Phase.recovering
        let asPrimary: Bool
        var isGateOpen = false
        var upstream: Upstream?
        /// The next connection to the upstream may use a former password.
        var mayFallBack = false
        var receiver: Receiver?
        /// By the index of the standby's machine.
        var senders: [Int: Sender] = [:]
        /// What new processes go by.
        var rule: Standbys
        /// Whether sessions wait at all.
        var isWaitPublished: Bool
        var waiters: [Waiter] = []
        /// Whether WAL was received: only then can the end of a trailing partial record be queried.
        var hasReceived = false
        /// What sessions see from the start, whether or not anybody was told of it before; nil once they did.
        var unread: Log?
        var replayEnd: WorldTime?
        var checkpointBegan: WorldTime?
        /// Until then replay has not come to the record that it can't read.
        var damageHiddenUntil = WorldTime.zero
        /// It streams a later timeline without the WAL at the fork.
        var hasGap = false
        /// The start of the later timeline that it has chosen to follow.
        var aim: Log?
        /// The session by which a promoted standby cluster tells of its promotion.
        var notice: (name: String, until: WorldTime)?
    }

    /// The standby's end of a stream.
    struct Receiver {
        let number: Int
        let source: Int
        let sourceLife: Int
        let name: String
        var lastHeard: WorldTime
    }

    /// The server's end of a stream.
    struct Sender {
        let name: String
        let slot: String
        let receiver: Int
        var sent: LSN
        var flushed: LSN
        var isBusy = false
        /// This walsender's own copy of the synchronous rule.
        var rule: Standbys
        /// Told to read the settings anew; until it has, it sends nothing more.
        var isReloadPending = false
        /// It had sent everything once.
        var isStreaming: Bool
    }

    unowned let machine: Machine
    let postmaster = Process("postmaster")
    var directory: Directory?
    var upgrade: UpgradeFiles?
    var server: Server?
    /// The slot that the other site has made here in order to follow.
    var clusterSlot: String?
    /// Killed processes that are not all gone yet; true while one of them may still write.
    private(set) var isDying = false
    private(set) var diesAsWriter = false
    /// The killed processes that are left all wait for the disk.
    private(set) var isStuck = false
    /// The postmaster takes nobody in; the sessions that are there go on.
    var hangs = false
    /// The guard has stopped all its processes.
    private(set) var isHalted = false
    private(set) var promotionBegan = WorldTime.zero
    /// The parent in the history file of the last promotion.
    private(set) var claimedParent: Timeline = 0
    var connectAttempt = 0
    var ruleVersion = 0
    /// Nil while the database is small and idle.
    var bulk: Bulk?
    /// No signal ends the shutdown checkpoint's fsync before then.
    private var syncsUntil = WorldTime.zero

    init(_ machine: Machine) { self.machine = machine }

    var world: World { machine.world }
    var isAlive: Bool { server != nil || isDying }
    var isStarting: Bool { server?.phase == .recovering || server?.phase == .stopping }
    var isInRecovery: Bool {
        guard let server else { return !diesAsWriter }
        switch server.phase {
        case .recovering: return !server.asPrimary
        case .standby: return true
        case .promoting, .primary, .stopping: return false
        }
    }
    /// A primary that takes sessions.
    var isWritable: Bool { server?.phase == .primary }
    /// A primary whose commits do not wait for a name that nobody bears.
    var canAcknowledge: Bool {
        isWritable && !isHalted && (server?.rule != .placeholder || acknowledgesAlone)
    }
    /// The stricter reading for the single writer: until the last process is gone it might.
    var mightAcknowledge: Bool { canAcknowledge || diesAsWriter }

    // MARK: life and death

    /// - Parameter configuration: nil where no agent runs.
    func start(asPrimary: Bool, _ configuration: ManagedConfiguration?) {
        if directory?.isTorn == true { world.fail("torn data", "\(machine.id) starts what a rewind tore") }
        if upgrade?.stage.step.barsOldData == true {
            world.fail("torn data", "\(machine.id) starts data that pg_upgrade has worked on")
        }
        directory?.configuration = configuration
        rereadFiles(knowing: configuration?.history)
        let wasClean = directory?.stoppedCleanly ?? true
        directory?.stoppedCleanly = false
        directory?.hasStandbySignal = !asPrimary
        if !postmaster.isAlive { postmaster.start() }
        let rule = configuration?.synchronousStandbys ?? .none
        server = Server(asPrimary: asPrimary, rule: rule, isWaitPublished: rule != .none)
        server?.aim = directory?.histories.last
        machine.guardian.started(asPrimary: asPrimary)
        world.observe(.ruleChanged(machine))
        world.note(machine, "Postgres starts as \(asPrimary ? "primary" : "standby")")
        let recovery =
            Duration.milliseconds(20)
            + (wasClean ? .zero : world.random.duration(upTo: world.options.recoveryTime))
        let redo = bulk?.redoTime ?? .zero
        if !asPrimary || !wasClean { server?.replayEnd = world.now + redo }
        hangs = false
        machine.unreadiness.removeAll { $0 == .replacedPrograms || $0 == .lostSharedMemory }
        world.schedule.add(after: recovery, for: postmaster) { [self] in
            onceStorageWorks(andLog: true) { [self] in
                if machine.isDiskFull || directory?.isDamaged == true { return kill() }
                asPrimary ? onceReplayed(recovered) : recovered()
            }
        }
    }

    /// Whoever writes waits in the kernel meanwhile.
    func onceStorageWorks(andLog: Bool = false, _ action: @escaping () -> Void) {
        guard machine.doesStorageHang || andLog && machine.resources.isLogBlocked else { return action() }
        world.schedule.add(after: PostgresModel.storageLook, for: postmaster) { [self] in
            onceStorageWorks(andLog: andLog, action)
        }
    }

    private var isSyncing: Bool { bulk != nil && world.now < syncsUntil }

    private static let storageLook = Duration.milliseconds(20)

    private func recovered() {
        guard let running = server, running.phase == .recovering else { return }
        server?.phase = running.asPrimary ? .primary : .standby
        world.note(machine, "Postgres is \(running.asPrimary ? "primary" : "standby") at \(position)")
        if running.asPrimary {
            cutPiece()
            directory?.unreplayable = nil
            server?.unread = directory?.log
            append(WriteAheadLog.checkpointBytes, write: nil)
            runArchiver()
        }
        world.writersMayHaveChanged(machine)
        connectUpstream(after: .milliseconds(10))
    }

    func halt() {
        guard server != nil, !isHalted else { return }
        isHalted = true
        postmaster.pause()
    }

    func unhalt() {
        guard isHalted else { return }
        isHalted = false
        world.schedule.resume(postmaster)
        world.writersMayHaveChanged(machine)
    }

    /// Every process is killed; proof of death follows when the last one is gone.
    func kill() {
        guard server != nil else { return }
        diesAsWriter = canAcknowledge
        server = nil
        isDying = true
        closeStreams()
        postmaster.die()
        unhalt()
        world.writersMayHaveChanged(machine)
        let delay = .milliseconds(1) + world.random.duration(upTo: world.options.killTime)
        world.schedule.add(after: delay, for: machine.hardware) { [self] in reap() }
    }

    /// A process that waits for the disk does not go before the disk does, and never gets to say anything.
    private func reap() {
        guard isDying else { return }
        let wasWriter = diesAsWriter
        diesAsWriter = false
        isStuck = machine.doesStorageHang || isSyncing
        if isStuck {
            if wasWriter { world.writersMayHaveChanged(machine) }
            world.schedule.add(after: PostgresModel.storageLook, for: machine.hardware) { [self] in reap() }
            return
        }
        isDying = false
        gone("killed")
    }

    /// The end of a fast stop: everything is flushed, and the directory says so.
    func stopped() {
        directory?.stoppedCleanly = true
        server = nil
        closeStreams()
        postmaster.die()
        gone("stopped")
    }

    private func gone(_ how: String) {
        world.note(machine, "Postgres is gone: \(how)")
        world.writersMayHaveChanged(machine)
        machine.guardian.reaped(how)
    }

    /// The machine lost its power.
    func vanish() {
        syncsUntil = .zero
        (isStuck, isHalted) = (false, false)
        server = nil
        isDying = false
        diesAsWriter = false
        postmaster.die()
        while postmaster.isPaused { world.schedule.resume(postmaster) }
    }

    /// Fast stop: sessions end at once, then the standbys get the rest, but for those of these names.
    func beginStop(bound: Duration, leavingBehind names: [String]) {
        guard let phase = server?.phase, phase != .stopping else { return }
        if machine.guardian.isSuspended { return machine.guardian.fence("it is to be stopped") }
        if phase == .primary {
            append(WriteAheadLog.checkpointBytes, write: nil)
            if let log = directory?.log { world.wal.shutdowns.insert(log) }
            syncsUntil = world.now + beginCheckpoint()
        }
        server?.phase = .stopping
        // Sessions that wait for a commit get no answer.
        server?.waiters = []
        world.writersMayHaveChanged(machine)
        let began = world.now
        let least = Duration.milliseconds(50) + world.random.duration(upTo: .milliseconds(100))
        func look() {
            guard server?.phase == .stopping else { return }
            let isDrained =
                server?.senders.values.allSatisfy {
                    names.contains($0.name) || $0.flushed >= position.lsn
                } ?? true
            let isWritten = !machine.doesStorageHang && !isSyncing && !machine.resources.isLogBlocked
            if isWritten, isDrained || world.now - began > streamTimeout { return stopped() }
            world.schedule.add(after: .milliseconds(20), for: postmaster) { look() }
        }
        world.schedule.add(after: least, for: postmaster) { look() }
        world.schedule.add(at: began + bound, for: machine.guardian.process) { [self] in
            guard server?.phase == .stopping else { return }
            machine.guardian.fence("the stop is out of time")
        }
    }

    // MARK: promotion

    /// Ends recovery on the number that Postgres itself finds free, like pg_promote.
    func beginPromotion(skipping: [Timeline]) {
        server?.phase = .promoting
        promotionBegan = world.now
        endReceiver()
        let time =
            Duration.milliseconds(40)
            + world.random.duration(upTo: world.options.promoteTime)
        world.schedule.add(after: time, for: postmaster) { [self] in
            onceReplayed { [self] in onceStorageWorks { [self] in endPromotion(skipping) } }
        }
    }

    private func endPromotion(_ skipping: [Timeline]) {
        guard server?.phase == .promoting else { return }
        cutPiece()
        guard let log = directory?.log else { return }
        // It ends if it is stuck in WAL that does not continue its own.
        if server?.hasReceived == true, let held = directory?.unreplayable, !world.wal.contains(log, in: held)
        {
            return kill()
        }
        // Postgres names the timeline that it aims at as the parent, whatever WAL it has.
        claimedParent = world.wal.timeline(of: server?.aim ?? log)
        directory?.histories = []
        directory?.unreplayable = nil
        var number = claimedParent + 1
        while skipping.contains(number) { number += 1 }
        let promoted = world.wal.promote(log, to: number)
        // A walsender that has sent a partial record past the fork ends its stream.
        let ahead = server?.senders.filter { $0.value.sent > log.end }.keys.sorted() ?? []
        for standby in ahead { endSender(to: standby) }
        directory?.log = promoted
        directory?.files.ready = world.archive.number(of: log.end)
        directory?.hasStandbySignal = false
        // What somebody promotes by hand is no part of any history: its guard ends it.
        if machine.guardian.epoch != nil { world.observe(.promoted(machine, from: log, to: promoted)) }
        if world.spoilsNextPromotion {
            world.spoilsNextPromotion = false
            world.note(machine, "Postgres crashes in the promotion to timeline \(number)")
            return kill()
        }
        server?.phase = .primary
        server?.unread = promoted
        runArchiver()
        machine.guardian.standbySignalVanished()
        world.note(machine, "Postgres promoted to timeline \(number) at \(log.end)")
        world.writersMayHaveChanged(machine)
    }

    // MARK: writing

    /// One commit: durable here after a flush; `done` when the client is told so, which may be never.
    func commit(bytes: UInt64, write: WriteID, done: @escaping () -> Void) {
        guard isWritable else { return }
        let flush = .microseconds(300) + world.random.duration(upTo: .milliseconds(2))
        world.schedule.add(after: flush, for: postmaster) { [self] in
            onceStorageWorks { [self] in
                guard isWritable else { return }
                append(bytes, write: write)
                if let log = directory?.log { acknowledgeOrWait(log, done) }
            }
        }
    }

    func append(_ bytes: UInt64, write: WriteID?) {
        guard var log = directory?.log else { return }
        let forks = world.wal.append(to: &log, bytes: bytes, write: write)
        directory?.log = log
        if forks { world.observe(.forkedTimeline(machine)) }
        pumpAll()
    }

    /// Of a record whose rest never came.
    func cutPiece() {
        guard let log = directory?.log else { return }
        directory?.log = world.wal.whole(log)
    }

    // MARK: what the agent sees

    var position: WALPosition {
        directory.map { world.wal.position(of: $0.log) } ?? WALPosition(timeline: 0, lsn: .zero)
    }

    func report() -> PostgresReport {
        var report = PostgresReport(state: state, takenAt: machine.now)
        report.areCollationsUnchecked = machine.areCollationsUnchecked
        guard let directory else { return report }
        report.systemIdentifier = directory.systemIdentifier
        report.foundingMarker = directory.marker
        report.isTorn = directory.isTorn
        report.checkpointTimeline = directory.checkpointTimeline
        report.version = "\(directory.major).18"
        report.upgrade = upgrade?.stage
        if server?.isGateOpen != true, server?.phase != .primary { report.walOrigin = directory.origin }
        if upgrade?.stage.step.barsOldData == true { return report }
        guard let server else {
            // Of a standby, and after a crash, the control file tells a lower bound only: here, where the
            // timeline began.
            let isKnown = directory.stoppedCleanly && !isDying && !directory.hasStandbySignal
            let start = world.wal.branches[directory.log.branch].start
            report.position = isKnown ? position : WALPosition(timeline: position.timeline, lsn: start)
            report.finalWALPosition = isKnown ? position : nil
            if directory.isAdopted { report.adoptedHistory = world.wal.forks(leadingTo: directory.log) }
            return report
        }
        if postmaster.isPaused { return report }
        report.gate = server.isGateOpen ? .open : .closed
        if server.phase == .recovering { return report }
        let whole = world.wal.position(of: world.wal.whole(directory.log))
        report.position = server.hasReceived || server.phase == .primary ? position : whole
        report.replayed = whole.lsn
        if server.phase == .standby, !server.isGateOpen, server.receiver == nil {
            report.finalWALPosition = report.position
            report.forks = world.wal.forks(leadingTo: directory.log).suffix(TimelineFork.mostRecorded)
            report.hasReplayedAll = true
            if whole != position {
                report.begunRecordEnd = world.wal.branches[directory.log.branch].ends.first {
                    $0 > position.lsn
                }
            }
        }
        report.archives = world.options.archives
        describeReplay(&report)
        describeFlaws(&report)
        if let receiver = server.receiver {
            report.streaming = true
            report.streamingFrom = server.upstream.map { "\($0.address):\($0.port)" }
            report.streamingName = receiver.name
        }
        if server.phase == .primary {
            report.standbys = replicationConnections(of: server)
            report.clusterSlots = clusterSlot.map { [$0] }
        }
        return report
    }

    private func replicationConnections(of server: Server) -> [StandbyProgress] {
        let streams = server.senders.sorted { $0.key < $1.key }.map { index, sender in
            let standby = world.network.machines[index].postgres
            let replayed = standby.replayLeft > .zero ? standby.report().replayed : nil
            return StandbyProgress(
                name: sender.name, state: sender.isStreaming ? "streaming" : "catchup",
                flushed: sender.flushed, replayed: replayed ?? sender.flushed, lagSeconds: nil,
                slot: sender.slot)
        }
        guard let notice = server.notice, world.now < notice.until else { return streams }
        return streams + [
            .init(name: notice.name, state: "startup", flushed: nil, replayed: nil, lagSeconds: nil)
        ]
    }

    private var state: PostgresReport.State {
        if directory == nil { return .absent }
        // Its postmaster is gone; what else is left of it only the guard sees.
        guard let server else { return .stopped }
        if postmaster.isPaused { return .unresponsive }
        switch server.phase {
        case .recovering, .stopping: return .starting
        case .standby, .promoting: return .standby
        case .primary: return .primary
        }
    }
}
