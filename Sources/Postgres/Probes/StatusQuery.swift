internal import Consensus
internal import Platform
internal import Supervision

/// Queries the state of the local Postgres and builds a report. It keeps its session between queries.
///
/// This class is not thread-safe: each thread that queries has its own.
final class StatusQuery {
    private let instance: PostgresInstance
    private let options: [String]
    private let gate: Gate
    private var session: Connection?
    /// A session whose query has timed out. An overloaded Postgres answers there sooner than to a new login.
    private var lateSession: Connection?
    /// The postmaster that the session belongs to: another one's sessions are gone.
    private var served: (postmaster: Postmaster, handle: ProcessHandle?)?
    private var checkedVersion: Files.Stamp?
    private var control: (stamp: Files.Stamp, programs: String, data: ControlData)?
    private var listed: (stamp: Files.Stamp, timelines: [Timeline])?
    private var unansweredSince: Instant?
    /// Until then, a Postgres that has refused a session as starting or stopping is not asked again.
    private var refusesUntil = Deadline.zero
    private var last: PostgresReport?
    private var version: String?
    private let settings = SettingsWatch()
    private var tls: TLSWatch
    private var tuning = TuningWatch()
    private var replayWatch = ReplayWatch()
    /// Whether the last query found a primary with work for `PrimaryUpkeep`.
    private(set) var upkeep = (isBorrowing: false, hasWeakSubscriptions: false)
    private var refusalWarning = ThrottledWarning()
    private var silenceWarning = ThrottledWarning()
    private var answerWarning = ThrottledWarning()
    private var pauseWarning = ThrottledWarning()
    private var filesWarning = ThrottledWarning()

    /// The time for one query, including a new session.
    static let budget = Duration.seconds(2)
    /// Without an answer for so long Postgres is unresponsive.
    static let timeout = Duration.seconds(5)

    init(_ instance: PostgresInstance, options: [String] = []) {
        (self.instance, self.options) = (instance, options)
        gate = Gate(instance: instance)
        tls = TLSWatch(instance)
    }

    /// Takes one report. It is nil when Postgres did not answer, but has not been silent for long enough to
    /// count as unresponsive.
    ///
    /// The report is dated from its beginning. A slow one would otherwise replace the report of an operation
    /// that has ended meanwhile, with facts from before that end.
    func look() -> PostgresReport? {
        let report = lookOnce()
        // An operation may have exchanged the files between two of the readings.
        return report?.unusable == nil ? report : lookOnce()
    }

    private func lookOnce() -> PostgresReport? {
        let began = Self.now
        upkeep = (false, false)
        // This is read first: the stage changes before the data does, and the servers of pg_upgrade are not
        // this member's Postgres.
        let upgrade = Result { try UpgradeFiles(instance: instance).record() }
        var report: PostgresReport?
        switch upgrade {
        case .success(let record?) where record.stage.step.barsOldData:
            report = PostgresReport(state: .stopped, takenAt: Self.now)
            report?.systemIdentifier = record.formerSystem
        case .success: report = lookAtServer()
        case .failure(let error):
            report = lookAtServer()
            if report?.state == .stopped { report?.unusable = "\(error)" }
        }
        report?.upgrade = try? upgrade.get()?.stage
        if report?.state != .absent, ReplayPause(instance: instance).isMarked {
            report?.isReplayPaused = true
        }
        report?.areCollationsUnchecked = CollationMemory(instance: instance).isOutdated
        report?.takenAt = began
        return report
    }

    private func lookAtServer() -> PostgresReport? {
        defer { if session?.isBorrowed == true { disconnect() } }
        guard let postmaster = postmaster() else { return remember(stopped()) }
        // Postgres forks for each session that it refuses, and its lock file tells when it takes them.
        if !refusesUntil.isPast, PostmasterFile(in: instance.dataDirectory)?.isReady == false {
            return remember(closed(postmaster))
        }
        if lateSession?.resume() == true { (session, unansweredSince) = (lateSession.take(), nil) }
        let isOld = session != nil
        do {
            return remember(try ask(postmaster))
        } catch {
            if let session, let error = error as? PostgresError { rewriteControlFile(after: error, session) }
            if (error as? PostgresError)?.kind == .timedOut, session?.isBorrowed == false {
                lateSession = session
            }
            session = nil
            // An old session may have been ended by somebody: only a new one tells.
            if isOld, let report = try? ask(postmaster) { return remember(report) }
            if let error = error as? PostgresError { return unanswered(error, postmaster) }
            answerWarning.log(
                "the agent could not determine the status of Postgres", [("error", "\(error)")])
            return remember(running(.starting, postmaster))
        }
    }

    /// A running server has the content of its control file in memory, and writes the file at each
    /// checkpoint. If the server were killed for failing the status query, the damage would be permanent.
    private func rewriteControlFile(after error: PostgresError, _ session: Connection) {
        guard error.message.contains(ControlData.checksumError) else { return }
        var fields: [(String, String)] = []
        do { try session.checkpoint(until: .after(Self.budget)) } catch {
            fields = [("error", "\(error)")]
        }
        filesWarning.log(
            "the control file (pg_control) is damaged, so the agent requested a checkpoint to rewrite it",
            fields)
    }

    /// Reuses the postmaster of the last query while that process lives. No other can start in its directory,
    /// and finding it anew costs more than the whole query.
    private func postmaster() -> Postmaster? {
        if let served, served.handle?.hasEnded == false { return served.postmaster }
        let found = Postmaster.find(instance)
        if found == nil || found?.entry.name != served?.postmaster.entry.name {
            // Another postmaster: what was known of the one before says nothing of it.
            disconnect()
            settings.forget()
            (last, unansweredSince) = (nil, nil)
        }
        served = found.map { ($0, try? ProcessHandle($0.entry)) }
        return found
    }

    /// Returns a session as the agent's own role, which is kept for the next query.
    func connected(until deadline: Deadline) throws(PostgresError) -> Connection {
        if let session, !session.isBroken { return session }
        let session = try instance.openSession(options, until: deadline)
        self.session = session
        return session
    }

    func disconnect() { (session, lateSession) = (nil, nil) }

    /// Takes over an operation's session, which spares the next query a login.
    func keep(_ session: Connection) { self.session = session }

    private static var now: Instant { BootClock.now() }

    private func remember(_ report: PostgresReport) -> PostgresReport {
        last = report
        return report
    }

    /// The gate counts as closed only when no walreceiver can connect and none is connected.
    private func gateState(_ postmaster: Postmaster) -> PostgresReport.Gate {
        if gate.hasService { return .open }
        guard let receivers = try? postmaster.walReceivers(), receivers.isEmpty else { return .open }
        return .closed
    }

    // MARK: running

    private func ask(_ postmaster: Postmaster) throws -> PostgresReport {
        let deadline = Deadline.after(Self.budget)
        let session = try connected(until: deadline)
        // The gate is read before the positions: a gate that is closed now cannot add to them, and a startup
        // process that waits for more has replayed everything. A postmaster that was seen as primary has no
        // gate any more.
        let gate = last?.state == .primary ? .open : gateState(postmaster)
        let isUnfed = gate == .closed || last?.state == .standby && last?.streaming == false
        let replay = isUnfed ? try replay(session, deadline) : nil
        guard let facts = Facts(try session.query(repeated: Facts.question, until: deadline)) else {
            throw PostgresError(.lost, "asking Postgres whether it is a primary or a standby", "no answer")
        }
        var report = PostgresReport(state: facts.isRecovering ? .standby : .primary, takenAt: Self.now)
        report.systemIdentifier = facts.systemIdentifier
        (report.version, report.properties) = (facts.version, facts.properties)
        describe(postmaster, &report)
        version = facts.version
        report.foundingMarker = bootstrapMarker
        if facts.isRecovering {
            report.gate = gate
            let isExhausted =
                replay == .exhausted || (replay == .underWay && goesInCircles(postmaster, facts))
            report.isReplayHeldUp = gate == .closed && replay == .heldUp
            report.hasReplayedAll = gate == .closed && isExhausted
            report.hasBacklog = facts.stream == nil && !isExhausted
            try describeStandby(facts, &report)
        } else {
            report.position = facts.written
            report.slotDigest = facts.slotDigest
            report.checkpointTimeline = facts.checkpointTimeline
            report.standbys = try standbys(session, deadline)
            upkeep = (session.isBorrowed, facts.hasWeakSubscriptions)
        }
        try askSettings(session, of: postmaster, &report, facts, deadline)
        (unansweredSince, lateSession) = (nil, nil)
        return report
    }

    private func goesInCircles(_ postmaster: Postmaster, _ facts: Facts) -> Bool {
        replayWatch.look(at: postmaster, lsns: [facts.received, facts.replayed])?.goesInCircles == true
    }

    private func describeStandby(_ facts: Facts, _ report: inout PostgresReport) throws {
        report.replayed = facts.replayed
        report.streaming = facts.stream != nil
        if let stream = facts.stream {
            report.streamingFrom = stream.source
            // A stream that is reported without a name is not the wanted one, and is begun anew.
            let isAsSet = tls.isFollowed(by: stream.conninfo)
            report.streamingName = isAsSet ? Facts.applicationName(stream.conninfo) : nil
        }
        guard let end = [facts.received, facts.replayed].compactMap({ $0 }).max() else { return }
        let wal = WALDirectory(instance.dataDirectory)
        let timeline = try wal.timeline(
            atEnd: end, segmentBytes: facts.segmentBytes, knownToBe: facts.recoveryTimeline,
            histories: report.gate == .open ? histories(wal) : nil)
        let position = Position(timeline: timeline, lsn: end)
        report.position = position
        // Without anything received in this postmaster's life there may be local WAL that is not replayed
        // yet, unless the startup process waits for more to come.
        guard report.gate == .closed else { return }
        guard facts.received != nil || report.hasReplayedAll else {
            report.endInFiles = endInFiles(on: timeline, segmentBytes: facts.segmentBytes, atLeast: end)
            return
        }
        report.settled = position
        guard report.hasReplayedAll, let whole = facts.replayed else { return }
        let lastWhole = Position(timeline: timeline, lsn: whole)
        report.begunRecordEnd = BegunRecord(at: lastWhole, in: wal, segmentBytes: facts.segmentBytes)?.end
    }

    /// - Parameter least: how far replay is, which after a WAL switch is beyond the last record.
    private func endInFiles(on timeline: Timeline, segmentBytes: UInt64, atLeast least: LSN) -> Position? {
        let wal = WALDirectory(instance.dataDirectory)
        do {
            let end = try WALEnd(wal: wal, timeline: timeline, segmentBytes: segmentBytes).read()
            return end.map { Position(timeline: timeline, lsn: max($0.lsn, least)) }
        } catch {
            filesWarning.log("the end of the WAL can't be read from pg_wal", [("error", "\(error)")])
            return nil
        }
    }

    /// Lists the history files as of the directory's modification time. A second change within the same clock
    /// tick is missed, so this must not be used for a final position.
    private func histories(_ wal: WALDirectory) throws -> [Timeline] {
        let stamp = Files.stamp(wal.path)
        if let listed, listed.stamp == stamp { return listed.timelines }
        let timelines = try wal.historyTimelines()
        listed = stamp.map { ($0, timelines) }
        return timelines
    }

    private enum Replay {
        /// All that there is has been replayed.
        case exhausted
        /// A session holds what replay has to remove or to lock.
        case heldUp
        case underWay
    }

    /// Derives the replay state from the startup process's wait event.
    private func replay(_ session: Connection, _ deadline: Deadline) throws -> Replay {
        let question =
            "select wait_event, wait_event_type = 'Lock' from pg_stat_activity where backend_type = 'startup'"
        let wait = try session.query(repeated: question, until: deadline).first
        if wait?[1] == "t" { return .heldUp }
        guard let event = wait?[0].flatMap(WaitEvent.init) else { return .underWay }
        if WaitEvent.endOfWAL.contains(event) { return .exhausted }
        return WaitEvent.replayConflicts.contains(event) ? .heldUp : .underWay
    }

    private func standbys(_ session: Connection, _ deadline: Deadline) throws -> [StandbyProgress] {
        let question = """
            select application_name, state, flush_lsn, replay_lsn, extract(epoch from replay_lag)
            from pg_stat_replication order by application_name
            """
        return try session.query(repeated: question, until: deadline).cells.map { cell in
            StandbyProgress(
                name: cell[0] ?? "", state: cell[1] ?? "", flushed: cell[2].flatMap { LSN($0) },
                replayed: cell[3].flatMap { LSN($0) }, lagSeconds: cell[4].flatMap { Double($0) })
        }
    }

    private func askSettings(
        _ session: Connection, of postmaster: Postmaster, _ report: inout PostgresReport, _ facts: Facts,
        _ deadline: Deadline
    ) throws {
        let occasion = SettingsWatch.Occasion(loaded: facts.settingsLoaded, replay: facts.replayState)
        let required = { [self] in (try? controlData())?.required }
        let found = try settings.look(session, occasion, required: required, deadline)
        // A restart has not brought these.
        report.pendingRestart = found.pending.filter { report.refusedSettings?.names.contains($0) != true }
        report.standbyCapacity = found.standbyCapacity
        report.archives = found.archives && !facts.isRecovering
        report.isBelowRequirements = found.unmet != nil
        report.hasDrifted =
            tls.hasDrifted(loaded: facts.settingsLoaded) || found.hasDrifted || tuning.hasDrifted(instance)
            || HostAddresses.hasDrifted(instance)
        report.wasStartedPaused = found.wasStartedPaused
        // Postgres pauses by itself for settings that are too low.
        if found.unmet == nil { report.isReplayPaused = isPaused(postmaster, facts, session, deadline) }
        let pause = report.isReplayPaused ? PostgresReport.replayPaused : nil
        report.unpromotable = found.unmet ?? found.unread ?? pause ?? found.delayed
        report.isKeptBehind = report.unpromotable != nil && found.unmet == nil && found.unread == nil
    }

    private func isPaused(
        _ postmaster: Postmaster, _ facts: Facts, _ session: Connection, _ deadline: Deadline
    )
        -> Bool
    {
        let pause = ReplayPause(instance: instance)
        // A delayed standby says "pause requested" until its next commit is due.
        let seemsPaused = facts.isRecovering && facts.replayState != "not paused"
        do {
            try facts.isRecovering
                ? pause.follow(postmaster, seemsPaused: seemsPaused, session, until: deadline)
                : pause.forget()
        } catch {
            pauseWarning.log("the agent can't record whether WAL replay is paused", [("error", "\(error)")])
        }
        return seemsPaused || pause.isMarked
    }

    // MARK: not answering

    private func unanswered(_ error: PostgresError, _ postmaster: Postmaster) -> PostgresReport? {
        switch error.kind {
        case .server(let state) where state == .cannotConnectNow:
            (unansweredSince, refusesUntil) = (nil, Deadline.after(PostgresPoller.steady))
            return remember(closed(postmaster))
        case .server(let state) where state.isAuthorization || state == .tooManyConnections:
            // Postgres is alive but refuses the agent. That is for the operator to repair, and no reason to
            // fail over.
            refusalWarning.log("the agent can't query Postgres", [("error", error.description)])
            unansweredSince = nil
            return remember(running(roleOnDisk, postmaster, error))
        case .unreachable where last?.state != .primary && last?.state != .standby:
            return remember(running(.starting, postmaster))
        default: break
        }
        let since = unansweredSince ?? BootClock.now()
        unansweredSince = since
        guard since.elapsed >= Self.timeout else { return nil }
        if case .server(let state) = error.kind,
            !state.isOfTheServer && !error.isDamage || error.message.contains(ControlData.checksumError)
        {
            refusalWarning.log("the agent can't query Postgres", [("error", error.description)])
            return remember(running(roleOnDisk, postmaster, error))
        }
        silenceWarning.log("Postgres does not answer", [("error", error.description)])
        return remember(running(.unresponsive, postmaster, error))
    }

    /// Reports on a Postgres that refuses connections and may do so for long.
    private func closed(_ postmaster: Postmaster) -> PostgresReport {
        var report = running(.starting, postmaster)
        let segment = (try? postmaster.startup()).flatMap { ReplayWatch.segment(of: $0.pid) }.map(String.init)
        if report.gate == .closed, !report.isStopping { describeRecovery(at: segment, &report) }
        guard roleOnDisk == .standby else { return report }
        report.replaySegment = segment
        if report.gate == .closed, let end = ClosedStandby(instance: instance).end {
            report.state = .standby
            (report.settled, report.position, report.replayed) = (end, end, end.lsn)
            (report.hasReplayedAll, report.endInFiles) = (true, nil)
        } else {
            report.awaitsLog = replayWatch.look(at: postmaster)?.seemsFinal == true
        }
        return report
    }

    private func describeRecovery(at segment: String?, _ report: inout PostgresReport) {
        guard let control = try? controlData() else { return }
        let size = control.segmentBytes
        let end = endInFiles(on: control.timeline, segmentBytes: size, atLeast: control.position.lsn)
        if roleOnDisk == .standby { report.endInFiles = end }
        guard let end,
            let number = segment.flatMap({ WALNames.segment("00000000" + $0, segmentBytes: size) })?.number
        else { return }
        report.recoveryLeft = min(LSN(number * size), end.lsn)...end.lsn
    }

    private var roleOnDisk: PostgresReport.State {
        Files.exists(instance.standbySignal) ? .standby : .primary
    }

    /// What can be said of a running Postgres without asking it.
    private func running(
        _ state: PostgresReport.State, _ postmaster: Postmaster, _ error: PostgresError? = nil
    ) -> PostgresReport {
        var report = PostgresReport(state: state, takenAt: Self.now)
        if let error, error.state != nil { report.error = error.message }
        report.gate = gateState(postmaster)
        describe(postmaster, &report)
        let control = try? controlData()
        (report.systemIdentifier, report.properties) = (control?.systemIdentifier, control?.properties)
        report.version = version
        report.foundingMarker = bootstrapMarker
        return report
    }

    private func describe(_ postmaster: Postmaster, _ report: inout PostgresReport) {
        report.isStopping = postmaster.isStopping
        report.isSuspended = postmaster.isSuspended
        report.showsOwnCertificate = tls.state()?.isOwnCertificate
        report.refusedSettings = ClusterSettingsFile(instance: instance).refused
    }

    // MARK: stopped

    private func stopped() -> PostgresReport {
        guard !DataDirectory.isAbsent(instance), !instance.awaitsBootstrap else {
            return PostgresReport(state: .absent, takenAt: Self.now)
        }
        var report = PostgresReport(state: .stopped, takenAt: Self.now)
        report.foundingMarker = bootstrapMarker
        report.isTorn = Files.exists(instance.tornMarker)
        do {
            try checkOnce()
            let control = try controlData()
            (report.systemIdentifier, report.properties) = (control.systemIdentifier, control.properties)
            report.settled = try control.end(of: instance.dataDirectory)
            report.position = report.settled ?? control.position
            report.replayed = report.position?.lsn
            if Files.exists(instance.adoptedMarker) {
                report.adoptedHistory = try WALDirectory(instance.dataDirectory).forks(after: control)
            }
        } catch {
            // A rewind or a clone takes the control file away; what it leaves needs a clone, not a person.
            report.isTorn = report.isTorn || Files.exists(instance.tornMarker)
            if !report.isTorn { report.unusable = "\(error)" }
        }
        return report
    }

    /// Checks the binaries' version once for each data directory, because that takes a process.
    private func checkOnce() throws {
        let stamp = Files.stamp(instance.data("PG_VERSION"))
        if let stamp, stamp == checkedVersion { return }
        try DataDirectory.check(instance)
        checkedVersion = stamp
    }

    private var bootstrapMarker: Term? { DataDirectory.bootstrapMarker(instance) }

    private func controlData() throws -> ControlData {
        let stamp = Files.stamp(instance.data("global/pg_control"))
        // An upgrade changes the programs after the file, and those of another version misread it.
        let programs = instance.binDirectory
        if let control, control.stamp == stamp, control.programs == programs { return control.data }
        let data = try ControlData.read(instance)
        if let stamp { control = (stamp, programs, data) }
        return data
    }
}
