import Consensus
import Supervision

/// What a major upgrade has left beside one machine's data directory.
struct UpgradeFiles {
    var stage: UpgradeFileState
    var newData: PostgresModel.Directory?
    /// On the primary: the old data's WAL at the clean stop, which a standby must have exactly.
    var stoppedAt: Log?
}

/// The steps of a major upgrade. New data continues the old WAL as a branch, so that the checkers can tell
/// which writes it holds.
extension OrderLane {
    func upgrade(_ plan: UpgradeStepPlan, _ job: JobID, _ done: @escaping Done) {
        let files = postgres.upgrade?.stage.id == plan.id ? postgres.upgrade : nil
        let takes = Duration.milliseconds(5) + world.random.duration(upTo: .milliseconds(600))
        switch plan.step {
        case .prepare:
            if files?.stage.step != .prepared { begin(plan) }
            after(takes) { [self] in
                guard postgres.isWritable else { return done(.failed("Postgres is no running primary")) }
                postgres.upgrade?.stage.step = .prepared
                done(.done)
            }
        case .convert: convert(files, job, done)
        case .relink(let member):
            if files?.stage.system != nil { return done(.done) }
            begin(plan)
            after(takes) { [self] in done(relink(plan, from: member)) }
        case .install: install(files, within: takes, done)
        case .undo:
            after(takes) { [self] in
                if files?.stage.step.barsOldData == true { begin(plan) }
                done(.done)
            }
        case .tend: after(takes) { [self] in done(postgres.isWritable ? .done : .failed("no primary")) }
        case .tidy:
            if files?.stage.step.barsOldData == true { return done(.failed("pg_upgrade is not undone yet")) }
            if files != nil { postgres.upgrade = nil }
            after(takes) { done(.done) }
        }
    }

    private func begin(_ plan: UpgradeStepPlan) {
        postgres.upgrade = UpgradeFiles(stage: .init(id: plan.id, major: plan.programs.major, step: .begun))
    }

    /// pg_upgrade starts the old server, which writes WAL that no standby gets.
    private func convert(_ files: UpgradeFiles?, _ job: JobID, _ done: @escaping Done) {
        if files?.stage.step == .converted { return done(.done) }
        guard let files, files.stage.step == .prepared, !postgres.isAlive, let old = postgres.directory,
            old.stoppedCleanly
        else { return done(.failed("the data is not ready for pg_upgrade")) }
        postgres.upgrade?.stage.step = .converting
        postgres.upgrade?.stoppedAt = old.log
        postgres.append(WriteAheadLog.checkpointBytes, write: nil)
        postgres.directory?.stoppedCleanly = false
        after(.milliseconds(100) + world.random.duration(upTo: .seconds(3))) { [self] in
            if cancelled.contains(job) { return done(.failed("cancelled")) }
            postgres.directory?.stoppedCleanly = true
            let (log, system) = (world.wal.promote(old.log, to: 1), world.random.next() >> 1)
            world.upgraded[system] = log.branch
            postgres.upgrade?.newData = PostgresModel.Directory(
                systemIdentifier: system, log: log, files: WALFiles(from: world.archive.number(of: log.end)),
                checkpointTimeline: 1, configuration: old.configuration, major: files.stage.major)
            postgres.upgrade?.stage.step = .converted
            postgres.upgrade?.stage.system = system
            done(.done)
        }
    }

    private func relink(_ plan: UpgradeStepPlan, from member: MemberID) -> PostgresOutcome.Result {
        guard let source = world.machine(member), source.agent.process.isRunning,
            world.network.connects(machine.index, source.index, .replication),
            let theirs = source.postgres.upgrade, theirs.stage.id == plan.id, var new = theirs.newData
        else { return .failed("the primary does not send its files") }
        guard !postgres.isAlive, let mine = postgres.directory, mine.stoppedCleanly,
            mine.log == theirs.stoppedAt
        else { return .impossible("its data did not stop where the primary's did") }
        (new.hasStandbySignal, new.configuration) = (true, mine.configuration)
        postgres.upgrade?.newData = new
        postgres.upgrade?.stage.step = .relinked
        postgres.upgrade?.stage.system = new.systemIdentifier
        return .done
    }

    private func install(_ files: UpgradeFiles?, within time: Duration, _ done: @escaping Done) {
        if files?.stage.step == .installed { return done(.done) }
        guard let new = files?.newData, !postgres.isAlive else { return done(.failed("it is not complete")) }
        postgres.upgrade?.stage.step = .installing
        postgres.directory?.isTorn = true
        after(time) { [self] in
            postgres.directory = new
            postgres.upgrade?.stage.step = .installed
            done(.done)
        }
    }
}
