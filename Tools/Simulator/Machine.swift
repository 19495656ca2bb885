import Consensus
import Supervision

/// One simulated machine: hardware, clock, disk, and the programs on it.
final class Machine {
    unowned let world: World
    let index: Int
    private(set) var settings: NodeSettings
    let hardware: Process
    var clock: SimulatedClock
    let clockDrift: Int64
    /// Durable writes end no sooner than this.
    var diskStalledUntil = WorldTime.zero
    /// Whether the disk says so while it takes nothing, as a full one does, or is just silent.
    var doesDiskRefuse = false
    /// What is written to Postgres's disk gets there only once this is over.
    var doesStorageHang = false
    /// No room for WAL: a Postgres that writes any ends.
    var isDiskFull = false
    var resources = Resources()
    var unreadiness: [Unreadiness] = []
    /// See `PostgresReport.areCollationsUnchecked`.
    var areCollationsUnchecked = false
    /// Set from a fault that no local clock can tell, or one that takes the guard and the agent together,
    /// until Postgres here has stopped being primary: the protocol's promise of a single writer excepts it.
    var isExcused = false
    /// It works with an older state file than it once had, and does not know it.
    var isRolledBack = false
    /// What `matriarch adopt` has left for the bootstrap.
    var adopted: PostgresModel.Directory?
    /// Its data was put back, and has not caught up with a primary since.
    var hasOlderData = false
    /// The primary that ran here when this machine was replaced by its copy.
    private(set) var original: Original?
    /// The content of its `cluster_secret_file`.
    var secretFile = LinkKeys.first
    /// The run of the source's primary whose port this machine's agent watches.
    var watchedRun: SourceRun?
    /// Set in a clone whose `node_address` is a name that still leads to the original.
    var hiddenAddress: String?
    var route: Route = .hold(reason: "not told yet")

    private(set) lazy var agent = Agent(self)
    private(set) lazy var guardian = Guardian(self)
    private(set) lazy var postgres = PostgresModel(self)
    private(set) lazy var proxy = ProxyModel(self)

    init(_ world: World, index: Int, settings: NodeSettings, clockDrift: Int64) {
        self.world = world
        self.index = index
        self.settings = settings
        self.clockDrift = clockDrift
        hardware = Process(settings.member.id.name)
        clock = SimulatedClock(partsPerMillion: clockDrift, bootedAt: world.now)
        isExcused = hasWrongClock
    }

    /// Whether the clock drifts by more than the protocol tolerates.
    var hasWrongClock: Bool { abs(clockDrift) > 1000 }
    var id: MemberID { settings.member.id }
    /// The address at which the network finds this machine.
    var address: String { hiddenAddress ?? settings.member.address }
    /// The machine's name in the trace.
    var label: String { world.main == nil ? id.name : "\(id.name).\(world.domain)" }
    /// The generation in which this machine may write, or would.
    var generation: Generation {
        let epoch = postgres.mightAcknowledge ? guardian.newestEpoch : guardian.epoch
        return Generation(of: epoch ?? agent.durable.hard.term)
    }
    var now: Instant { clock.instant(at: world.now) }
    /// Counts from the next start of the agent.
    func setSource(_ login: SourceConnectionSettings?) { settings.source = login }

    func isIn(_ region: String) -> Bool { settings.member.region == region }

    func boot() {
        guard !hardware.isAlive else { return }
        hardware.start()
        clock = SimulatedClock(partsPerMillion: clockDrift, bootedAt: world.now)
        agent.forgetBoot()
        guardian.start()
        let delay = world.random.duration(upTo: .seconds(1))
        world.schedule.add(after: delay, for: hardware) { [self] in agent.start() }
        world.note(self, "booted")
    }

    /// The power fails: nothing is left but what is on disk.
    func crash() {
        guard hardware.isAlive else { return }
        world.note(self, "machine crashes")
        agent.die()
        guardian.die(killsPostgres: false)
        postgres.vanish()
        proxy.vanish()
        hardware.die()
        while hardware.isPaused { world.schedule.resume(hardware) }
        route = .hold(reason: "down")
        world.writersMayHaveChanged(self)
    }

    /// A copy of the disk boots at this machine's address. The original is no longer heard by any agent, and
    /// its primary runs until its guard's deadline.
    func replaceByCopy() {
        world.note(self, "a copy takes the place of the running machine")
        if guardian.epoch != nil, postgres.canAcknowledge, !isExcused { original = Original(self) }
        crash()
        boot()
    }

    /// What of the machine's disk an older copy takes the place of.
    enum Part: CaseIterable { case everything, state, data }

    struct DiskCopy {
        let state: DurableState
        let directory: PostgresModel.Directory?

        /// By this state the machine asks nobody before it leads.
        var decidesAlone: Bool { state.hard.accepted?.document.voters.all == [state.member] }
    }

    var diskCopy: DiskCopy { DiskCopy(state: agent.durable, directory: postgres.directory) }

    /// The machine is down; it boots with what it was like before.
    func putBack(_ copy: DiskCopy, _ part: Part) {
        world.note(self, "disk put back to an older copy: \(part)")
        if part != .data { agent.putBack(copy.state) }
        guard part != .state, var directory = copy.directory else { return }
        // Copied while Postgres ran.
        directory.stoppedCleanly = false
        if let newest = postgres.directory?.log, !world.wal.contains(newest, in: directory.log) {
            hasOlderData = true
        }
        postgres.directory = directory
    }

    /// Postgres ends with its next record, whether it writes its own or receives it.
    func fillDisk() {
        isDiskFull = true
        postgres.kill()
    }

    /// What hung and what was full is as new.
    func repairDisk() {
        doesStorageHang = false
        isDiskFull = false
        postgres.hangs = false
        unreadiness = []
        dropLargePackets(false)
        resources = Resources()
    }

    /// The hypervisor stops the machine; `clockToo` also stops its boot clock.
    func pause(clockToo: Bool) {
        if clockToo { clock.stop(at: world.now) }
        isExcused = true
        for process in processes { process.pause() }
        world.note(self, clockToo ? "machine suspended with its clock" : "machine paused")
    }

    func resume(clockToo: Bool) {
        if clockToo { clock.resume(at: world.now) }
        for process in processes { world.schedule.resume(process) }
        world.note(self, "machine goes on")
        world.writersMayHaveChanged(self)
    }

    /// Whatever is broken here is whole, and whatever is down is started.
    func repair() {
        diskStalledUntil = world.now
        repairDisk()
        endPauses()
        boot()
        guardian.start()
        agent.start()
    }

    /// Whatever is stopped goes on.
    func endPauses() {
        clock.resume(at: world.now)
        for process in processes {
            while process.isPaused { world.schedule.resume(process) }
        }
        if postgres.isHalted { postgres.postmaster.pause() }
    }

    private var processes: [Process] { [hardware, guardian.process, postgres.postmaster, agent.process] }

    /// It comes with a database that has nothing to do with the cluster's.
    private(set) var isForeign = false

    func bringForeignData() {
        isForeign = true
        postgres.directory = PostgresModel.Directory(
            systemIdentifier: world.random.next() >> 1, log: world.wal.create(timeline: 1),
            files: WALFiles(from: world.archive.number(of: WriteAheadLog.firstLSN)), marker: nil,
            checkpointTimeline: 1)
    }

    static let adoptedSystem: UInt64 = 7

    func adopt(_ log: Log, asStandby: Bool) {
        var directory = PostgresModel.Directory(
            systemIdentifier: Machine.adoptedSystem, log: log,
            files: WALFiles(from: world.archive.number(of: WriteAheadLog.firstLSN)), marker: nil,
            checkpointTimeline: world.wal.timeline(of: log))
        (directory.isAdopted, directory.hasStandbySignal) = (true, asStandby)
        if asStandby { postgres.directory = directory } else { adopted = directory }
    }

    /// Another machine takes this one's place under its name: empty disks, a new identity, the same address.
    func replace() {
        loseState()
        (postgres.directory, postgres.upgrade) = (nil, nil)
        repairDisk()
        isForeign = false
        world.note(self, "replaced by an empty machine")
        boot()
    }

    /// The machine goes down, and what its agent had written is gone. Its data is there.
    func loseState() {
        crash()
        settings.member.instance = world.freshInstance(of: id)
        agent.forgetEverything()
        isRolledBack = false
        if let founders = settings.bootstrapExpect, founders == 1 || founders < world.options.members {
            learnPeers()
        }
    }

    /// The same machine at another address; its agent is started anew to learn of it.
    func move(to address: String) {
        agent.die()
        world.rehost(self, at: address)
        settings.member.address = address
        world.note(self, "moves to \(address)")
        agent.start()
    }

    /// A node that began alone had no `peers`; a replacement without any would be alone again. So would
    /// replaced initial members that are cut off from all members in other regions.
    private func learnPeers() {
        let others = world.machines.filter { $0 !== self }
        guard !others.isEmpty else { return }
        settings.bootstrapExpect = nil
        settings.seeds = others.map {
            PeerAddress(member: nil, host: $0.settings.member.address, port: 5501)
        }
    }

    /// An operator corrects an outdated address in `peers`; an agent that seeks the cluster is restarted.
    func learnSeed(_ former: String, isNow address: String) {
        for index in settings.seeds.indices where settings.seeds[index].host == former {
            settings.seeds[index].host = address
        }
        guard let node = agent.node, !node.isInCluster else { return }
        agent.die()
        agent.start()
    }

    /// How long a durable write that begins now takes.
    func persistDelay() -> Duration {
        let stall = diskStalledUntil > world.now ? diskStalledUntil - world.now : .zero
        return stall + .microseconds(100) + world.random.duration(upTo: world.options.persistTime)
    }

    /// How much later than asked for a timer fires.
    func lateness() -> Duration {
        .microseconds(20) + world.random.duration(upTo: world.options.wakeLateness)
    }
}
