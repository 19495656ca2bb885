internal import Consensus
internal import Platform
internal import Supervision

/// Determines the state of the local Postgres and builds a `PostgresReport`. It keeps its session between
/// queries. This class is not thread-safe, so each thread needs its own instance.
///
/// The *gate* is a file that a standby's walreceiver needs in order to connect. The agent *closes* the gate
/// by removing that file, so that the standby receives no more WAL.
final class StatusQuery {
    private let instance: PostgresInstance
    private let options: [String]
    private let gate: WALReceiverGate
    private var session: Connection?
    /// A session whose query has timed out. It is kept because an overloaded Postgres answers in an existing
    /// session sooner than it accepts a new login.
    private var lateSession: Connection?
    /// The postmaster that `session` belongs to. If the postmaster changes, the session no longer exists.
    private var served: (postmaster: Postmaster, handle: ProcessHandle?)?
    private var checkedVersion: Files.FileVersionStamp?
    private var control: (stamp: Files.FileVersionStamp, programs: String, data: ControlData)?
    private var inspector: StandbyWALInspector
    private var unansweredSince: Instant?
    /// After Postgres has refused a login because it is starting or stopping, the agent makes no new login
    /// until this time, unless `postmaster.pid` shows that the server is ready.
    private var refusesUntil = Deadline.zero
    private var last: PostgresReport?
    private var version: String?
    private let settings = SettingsMonitor()
    private var tls: TLSDriftMonitor
    private var tuning = TuningWatch()
    private var replayWatch = ReplayWatch()
    /// What the last query found for `PrimaryMaintenance` to repair on a primary: the agent's usual database
    /// is unavailable, or a subscription commits without waiting for standbys.
    private(set) var upkeep = (isBorrowing: false, hasWeakSubscriptions: false)
    private var refusalWarning = ThrottledWarning()
    private var silenceWarning = ThrottledWarning()
    private var answerWarning = ThrottledWarning()
    private var pauseWarning = ThrottledWarning()
    private var filesWarning = ThrottledWarning()

    /// The timeout for one status check, including the time to open a new session.
    static let budget = Duration.seconds(2)
    /// Postgres is reported as unresponsive if it has not answered for this long.
    static let timeout = Duration.seconds(5)

    init(_ instance: PostgresInstance, options: [String] = []) {
        (self.instance, self.options) = (instance, options)
        gate = WALReceiverGate(instance: instance)
        tls = TLSDriftMonitor(instance)
        inspector = StandbyWALInspector(instance)
    }

    /// Returns a report on the current state of Postgres. Returns nil if Postgres did not answer, but has not
    /// been silent for long enough to count as unresponsive.
    ///
    /// The report's timestamp is the time at which the check began. Otherwise a slow check could replace the
    /// report of an operation that finished meanwhile with facts from before that operation.
    func look() -> PostgresReport? {
        let report = lookOnce()
        // Without a free descriptor the agent can read no file, so a running Postgres would seem to be
        // stopped. Only the answer of an open session can be trusted then.
        if session == nil, ProcessUsage.lacksDescriptors { return nil }
        // A report of unusable data is checked again, because an operation may have replaced the files while
        // they were being read.
        return report?.unusable == nil ? report : lookOnce()
    }

    private func lookOnce() -> PostgresReport? {
        let began = Self.now
        upkeep = (false, false)
        // The upgrade record is read first, because a major upgrade changes its stage before it changes the
        // data. The servers that pg_upgrade starts must not be reported as this member's Postgres.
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
        report?.areCollationsUnchecked = CollationCheckFile(instance: instance).isOutdated
        report?.takenAt = began
        return report
    }

    private func lookAtServer() -> PostgresReport? {
        defer { if session?.isInForeignDatabase == true { disconnect() } }
        guard let postmaster = postmaster() else { return remember(stopped()) }
        // No login is tried while postmaster.pid shows that the server is not ready, because Postgres forks a
        // process for each login that it refuses.
        if !refusesUntil.isPast, PostmasterFile(in: instance.dataDirectory)?.isReady == false {
            return remember(closed(postmaster))
        }
        if lateSession?.discardLateResult() == true { (session, unansweredSince) = (lateSession.take(), nil) }
        if lateSession?.isClosedByServer == true { lateSession = nil }
        let isOld = session != nil
        do {
            return remember(try ask(postmaster))
        } catch {
            if let session, let error = error as? PostgresError { rewriteControlFile(after: error, session) }
            if (error as? PostgresError)?.kind == .timedOut, session?.isInForeignDatabase == false {
                lateSession = session
            }
            session = nil
            // Somebody may have terminated the kept session, so the query is retried in a new session.
            if isOld, let report = try? ask(postmaster) { return remember(report) }
            if let error = error as? PostgresError { return unanswered(error, postmaster) }
            answerWarning.log(
                "the agent could not determine the status of Postgres", [("error", "\(error)")])
            // The agent's own lack of descriptors or memory says nothing about Postgres.
            if (error as? SystemError)?.isShortage == true { return nil }
            var report = running(.starting, postmaster)
            report.error = "\(error)"
            return remember(report)
        }
    }

    /// Requests a checkpoint if `error` says that `pg_control` is corrupt. A running server has the file's
    /// contents in memory, and rewrites the file at each checkpoint. If the server were instead killed for
    /// failing the status query, the damage would be permanent.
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

    /// Returns the running postmaster, or nil if there is none. The result is cached while that process
    /// lives, because no other postmaster can start in its data directory, and the search costs more than the
    /// whole status query.
    private func postmaster() -> Postmaster? {
        if let served, served.handle?.hasEnded == false { return served.postmaster }
        let found = Postmaster.find(instance)
        if found == nil || found?.entry.name != served?.postmaster.entry.name {
            // The postmaster has changed, so everything known about the previous one is discarded.
            disconnect()
            settings.forget()
            inspector = StandbyWALInspector(instance)
            (last, unansweredSince) = (nil, nil)
        }
        served = found.map { ($0, try? ProcessHandle($0.entry)) }
        return found
    }

    /// Returns a session as the agent's own role. The session is kept for the next query.
    func connected(until deadline: Deadline) throws(PostgresError) -> Connection {
        if let session, !session.isBroken { return session }
        let session = try instance.openSession(options, until: deadline)
        self.session = session
        return session
    }

    func disconnect() { (session, lateSession) = (nil, nil) }

    /// Keeps the session of a finished operation, so that the next query needs no new login.
    func keep(_ session: Connection) { self.session = session }

    private static var now: Instant { BootClock.now() }

    private func remember(_ report: PostgresReport) -> PostgresReport {
        last = report
        return report
    }

    /// Reports the gate as closed only if no walreceiver can connect and no walreceiver is still running.
    private func gateState(_ postmaster: Postmaster) -> PostgresReport.Gate {
        if !gate.isShut { return .open }
        guard let receivers = try? postmaster.walReceivers(), receivers.isEmpty else { return .open }
        return .closed
    }

    // MARK: Postgres is running

    private func ask(_ postmaster: Postmaster) throws -> PostgresReport {
        let deadline = Deadline.after(Self.budget)
        let session = try connected(until: deadline)
        // The gate and the replay state are read before the LSNs, so that the LSNs can be trusted as final:
        // no WAL arrives once the gate is closed, and a startup process that waits for WAL has replayed all
        // of it. The gate is not read for a server that was already seen as primary, because it has none.
        let gate = last?.state == .primary ? .open : gateState(postmaster)
        let isUnfed =
            gate == .closed || last?.state == .standby && last?.streaming == false || inspector.isStalled
        var replay = isUnfed ? try replay(session, deadline) : nil
        guard
            let facts = ServerStatusRow(
                try session.query(repeated: ServerStatusRow.question, until: deadline))
        else {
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
            if replay == .underWay, isRereadingWAL(postmaster, facts) { replay = .retrying }
            report.isReplayHeldUp = gate == .closed && replay == .heldUp
            report.hasBacklog = facts.stream == nil && replay?.seemsExhausted != true
            describeStream(facts, &report)
            try inspector.describe(facts, replay, in: &report)
        } else {
            report.position = facts.written
            report.slotDigest = facts.slotDigest
            report.clusterSlots = facts.clusterSlots
            report.checkpointTimeline = facts.checkpointTimeline
            report.standbys = try standbys(session, deadline)
            upkeep = (session.isInForeignDatabase, facts.hasWeakSubscriptions)
        }
        try askSettings(session, of: postmaster, &report, facts, deadline)
        (unansweredSince, lateSession) = (nil, nil)
        return report
    }

    private func isRereadingWAL(_ postmaster: Postmaster, _ facts: ServerStatusRow) -> Bool {
        replayWatch.look(at: postmaster, lsns: [facts.received, facts.replayed])?.isRereadingWAL == true
    }

    private func describeStream(_ facts: ServerStatusRow, _ report: inout PostgresReport) {
        report.replayed = facts.replayed
        report.streaming = facts.stream != nil
        if let stream = facts.stream {
            report.streamingFrom = stream.source
            // If the stream does not use the current TLS settings, its name is left out of the report. The
            // agent then treats it as the wrong stream, and restarts it.
            let isAsSet = tls.matchesCurrentSettings(by: stream.conninfo)
            report.streamingName = isAsSet ? ServerStatusRow.applicationName(stream.conninfo) : nil
        }
    }

    /// Derives the replay state from the startup process's wait event.
    private func replay(_ session: Connection, _ deadline: Deadline) throws -> StandbyWALInspector.ReplayState
    {
        let question =
            "select wait_event, wait_event_type = 'Lock' from pg_stat_activity where backend_type = 'startup'"
        let wait = try session.query(repeated: question, until: deadline).first
        if wait?[1] == "t" { return .heldUp }
        guard let event = wait?[0].flatMap(WaitEvent.init) else { return .underWay }
        if WaitEvent.endOfWAL.contains(event) {
            return event == .recoveryWalStream ? .awaitingStream : .retrying
        }
        return WaitEvent.replayConflicts.contains(event) ? .heldUp : .underWay
    }

    private func standbys(_ session: Connection, _ deadline: Deadline) throws -> [StandbyProgress] {
        let question = """
            select application_name, state, flush_lsn, replay_lsn, extract(epoch from replay_lag), slot_name
            from pg_stat_replication left join pg_replication_slots on active_pid = pid
            order by application_name
            """
        return try session.query(repeated: question, until: deadline).cells.map { cell in
            StandbyProgress(
                name: cell[0] ?? "", state: cell[1] ?? "", flushed: cell[2].flatMap { LSN($0) },
                replayed: cell[3].flatMap { LSN($0) }, lagSeconds: cell[4].flatMap { Double($0) },
                slot: cell[5])
        }
    }

    private func askSettings(
        _ session: Connection, of postmaster: Postmaster, _ report: inout PostgresReport,
        _ facts: ServerStatusRow,
        _ deadline: Deadline
    ) throws {
        let occasion = SettingsMonitor.SettingsCheckTrigger(
            loaded: facts.settingsLoaded, replay: facts.replayState)
        let required = { [self] in (try? controlData())?.required }
        let found = try settings.findSettingsProblems(session, occasion, required: required, deadline)
        // Settings with which Postgres has already failed to start are not reported as awaiting a restart.
        report.pendingRestart = found.pending.filter { report.refusedSettings?.names.contains($0) != true }
        report.standbyCapacity = found.standbyCapacity
        report.archives = found.archives
        report.isBelowRequirements = found.unmet != nil
        report.hasDrifted =
            tls.hasDrifted(loaded: facts.settingsLoaded) || found.hasDrifted || tuning.hasDrifted(instance)
            || HostAddressCache.hasDrifted(instance)
        report.wasStartedPaused = found.wasStartedPaused
        // If a setting is lower than on the primary, Postgres pauses replay by itself. That is not recorded
        // as a pause by the operator.
        if found.unmet == nil { report.isReplayPaused = isPaused(postmaster, facts, session, deadline) }
        let pause = report.isReplayPaused ? PostgresReport.replayPaused : nil
        report.unpromotable = found.unmet ?? found.unread ?? pause ?? found.delayed
        report.isKeptBehind = report.unpromotable != nil && found.unmet == nil && found.unread == nil
    }

    private func isPaused(
        _ postmaster: Postmaster, _ facts: ServerStatusRow, _ session: Connection, _ deadline: Deadline
    )
        -> Bool
    {
        let pause = ReplayPause(instance: instance)
        // Any state but "not paused" counts, because a delayed standby reports "pause requested" until its
        // next commit is due.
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

    // MARK: Postgres does not answer

    private func unanswered(_ error: PostgresError, _ postmaster: Postmaster) -> PostgresReport? {
        switch error.kind {
        case .server(let state) where state == .cannotConnectNow:
            (unansweredSince, refusesUntil) = (nil, Deadline.after(PostgresPoller.steady))
            return remember(closed(postmaster))
        case .server(let state) where state.isAuthorization: fallthrough
        case _ where (error.state == .tooManyConnections || error.shortage != nil) && lateSession == nil:
            // Postgres is alive but refuses the agent's login. The operator must repair that, and it is no
            // reason for a failover. If an open session is stuck too, the hang may be what has used up the
            // connection slots or the processes, so the refusal does not count as an answer.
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
            !state.isServerFault && !error.isDamage || error.message.contains(ControlData.checksumError)
        {
            refusalWarning.log("the agent can't query Postgres", [("error", error.description)])
            return remember(running(roleOnDisk, postmaster, error))
        }
        silenceWarning.log("Postgres does not answer", [("error", error.description)])
        return remember(running(.unresponsive, postmaster, error))
    }

    /// Builds the report for a Postgres that refuses connections because it is starting, stopping or in
    /// recovery. That state can last for a long time.
    private func closed(_ postmaster: Postmaster) -> PostgresReport {
        var report = running(.starting, postmaster)
        let segment = (try? postmaster.startup()).flatMap { ReplayWatch.segment(of: $0.pid) }.map(String.init)
        if report.gate == .closed, !report.isStopping { describeRecovery(at: segment, &report) }
        guard roleOnDisk == .standby else { return report }
        report.replaySegment = segment
        do {
            if report.gate == .closed, try UnconnectableStandby(instance: instance).describe(in: &report) {
                return report
            }
        } catch {
            report.error = "\(error)"
        }
        report.awaitsLog = replayWatch.look(at: postmaster)?.seemsFinal == true
        return report
    }

    private func describeRecovery(at segment: String?, _ report: inout PostgresReport) {
        guard let control = try? controlData() else { return }
        let size = control.segmentBytes
        let end = inspector.endInFiles(on: control.timeline, size, atLeast: control.position.lsn)
        if roleOnDisk == .standby { report.endInFiles = end }
        guard let end,
            let number = segment.flatMap({ WALNames.segment("00000000" + $0, segmentBytes: size) })?.number
        else { return }
        report.recoveryLeft = min(LSN(number * size), end.lsn)...end.lsn
    }

    private var roleOnDisk: PostgresReport.State {
        Files.exists(instance.standbySignal) ? .standby : .primary
    }

    /// Builds a report on a running Postgres from its files and processes alone, without a query.
    private func running(
        _ state: PostgresReport.State, _ postmaster: Postmaster, _ error: PostgresError? = nil
    ) -> PostgresReport {
        var report = PostgresReport(state: state, takenAt: Self.now)
        if let error, error.state != nil || error.shortage != nil { report.error = error.message }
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

    // MARK: Postgres is stopped

    private func stopped() -> PostgresReport {
        guard !DataDirectory.isAbsent(instance), !instance.awaitsBootstrap else {
            return PostgresReport(state: .absent, takenAt: Self.now)
        }
        var report = PostgresReport(state: .stopped, takenAt: Self.now)
        report.foundingMarker = bootstrapMarker
        do {
            report.isTorn = try Files.isPresent(instance.tornMarker)
            try checkOnce()
            let control = try controlData()
            (report.systemIdentifier, report.properties) = (control.systemIdentifier, control.properties)
            report.finalWALPosition = try control.end(of: instance.dataDirectory)
            report.position = report.finalWALPosition ?? control.position
            report.replayed = report.position?.lsn
            report.walOrigin = try WALDirectory(instance.dataDirectory).origin(
                segmentBytes: control.segmentBytes)
            if try Files.isPresent(instance.adoptedMarker) {
                report.adoptedHistory = try WALDirectory(instance.dataDirectory).forks(after: control)
            }
        } catch {
            // A rewind or a clone removes the control file. If one was interrupted, the data is reported as
            // torn and not as unusable, because a new clone repairs it without an operator.
            report.isTorn = report.isTorn || Files.exists(instance.tornMarker)
            if !report.isTorn { report.unusable = "\(error)" }
        }
        return report
    }

    /// Checks that the installed programs match the data directory's version. The check runs only once for
    /// each data directory, because it has to start a process.
    private func checkOnce() throws {
        let stamp = Files.stamp(instance.data("PG_VERSION"))
        if let stamp, stamp == checkedVersion { return }
        try DataDirectory.check(instance)
        checkedVersion = stamp
    }

    private var bootstrapMarker: Term? { DataDirectory.bootstrapMarker(instance) }

    private func controlData() throws -> ControlData {
        let stamp = Files.stamp(instance.data("global/pg_control"))
        // The cache also depends on the programs' directory. A major upgrade switches the programs after it
        // replaces the file, and programs of another version misread the file.
        let programs = instance.binDirectory
        if let control, control.stamp == stamp, control.programs == programs { return control.data }
        let data = try ControlData.read(instance)
        if let stamp { control = (stamp, programs, data) }
        return data
    }
}
