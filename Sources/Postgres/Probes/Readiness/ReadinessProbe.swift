internal import Config
internal import Consensus
public import Platform
public import Supervision
internal import Synchronization

/// Runs the readiness checks, which test whether this member could work as the primary, and as a standby of
/// each other member that could become the primary (docs/internals/readiness.md).
///
/// A *round* is one run of all checks. A round runs at once when the `ReadinessPlan` or one of Postgres's
/// files has changed, and otherwise at a long interval. Between rounds, the probe only watches those files
/// for changes, and continues any search for damaged pages.
public final class ReadinessProbe: Sendable {
    /// The input that other threads give to the probe. Any change to it triggers a round of checks.
    private struct ProbeInput: Equatable {
        var plan: ReadinessPlan?
        /// The problem that the more frequent `ConnectionProbe` has found; nil if it has found none.
        var symptom: String?
        /// The number of rounds that operators have requested. `askedThoroughly` counts those requests that
        /// asked to ignore all cached results.
        var asked = 0
        var askedThoroughly = 0
    }

    /// The state that the probe keeps from one round of checks to the next.
    private struct ProbeState {
        var request = ProbeInput()
        var dueAt = Instant.zero
        var pause = ReadinessProbe.firstPause
        var postmaster: ProcessTable.Entry.ProcessIdentity?
        var clients = ClientCheck()
        var libraries = LibraryCheck()
        var start = StartCheck()
        var checksums = ChecksumCheck()
        var collations = CollationCheck()
        var upgradeWork = UpgradeWorkCheck()
        var workingSources: [MemberID] = []
        var fitPgBackRest: Files.FileVersionStamp?
    }

    /// A query whose result changes when the readiness checks should run again. It changes when a page has
    /// failed its checksum, when the primary has recorded a change of collations, and when a database has
    /// been created.
    public static let trigger = """
        select concat_ws(' ', (select max(checksum_last_failure) from pg_stat_database),
                         (\(RoleSetting.collations.question)), (select max(oid) from pg_database))
        """

    private static let lookInterval = Duration.seconds(2)
    /// The pause after the first round that finds a fault. The pause doubles after each further round with
    /// faults, up to the usual interval, so that a lasting fault does not fill the logs.
    private static let firstPause = Duration.seconds(5)
    /// The delay before a round with faults is repeated. A fault is reported only if the second round finds
    /// it too, because a restart or a reload can cause a brief failure.
    private static let confirmation = Duration.seconds(1)
    /// The timeout for one login or one query.
    static let timeout = Duration.seconds(3)

    private let instance: PostgresInstance
    private let stateDirectory: String
    private let proxy: SocketAddress?
    private let publish: @Sendable (ReadinessReport) -> Void
    private let cloneChecked: @Sendable () -> Void
    private let request = Mutex(ProbeInput())
    private let thread: ProbeThread<ProbeState>

    /// Creates the probe. No check runs until `start` is called.
    ///
    /// - Parameters:
    ///   - proxy: The address at which the local proxy accepts connections for the primary, or nil if the
    ///     proxy should not be tested.
    ///   - cloneChecked: Called on the probe's thread when the checksums of all pages of a newly cloned,
    ///     valid data directory have been checked.
    ///   - publish: Called on the probe's thread with the report of each round.
    public init(
        instance: PostgresInstance, stateDirectory: String, proxy: SocketAddress?,
        cloneChecked: @escaping @Sendable () -> Void,
        publish: @escaping @Sendable (ReadinessReport) -> Void
    ) throws(SystemError) {
        (self.instance, self.stateDirectory) = (instance, stateDirectory)
        (self.proxy, self.publish, self.cloneChecked) = (proxy, publish, cloneChecked)
        thread = try ProbeThread(
            every: ReadinessReport.interval, whileWanted: Self.lookInterval, ProbeState())
    }

    /// Starts the probe's thread, which runs until the process exits. Call this method only once.
    public func start() throws(SystemError) {
        try thread.start(name: "readiness") { [self] _, memory in continueDamageSearch(look(memory)) }
    }

    /// Updates the probe's input, and triggers a round of checks if the input has changed. Any thread may
    /// call this method.
    ///
    /// - Parameters:
    ///   - plan: What the probe must test, or nil to pause the probe.
    ///   - symptom: The problem that `ConnectionProbe` has found, if any.
    public func follow(_ plan: ReadinessPlan?, symptom: String?) {
        let isNew = request.withLock { request in
            defer { (request.plan, request.symptom) = (plan, symptom) }
            return request.plan != plan || request.symptom != symptom
        }
        thread.want(plan != nil)
        if isNew { thread.wake() }
    }

    /// Requests a new round of checks. A round that is already running does not satisfy the request. Any
    /// thread may call this method.
    ///
    /// - Parameter thoroughly: Whether to also repeat the checks that normally run only after a file has
    ///   changed.
    public func ask(thoroughly: Bool) {
        request.withLock { request in
            request.asked += 1
            if thoroughly { request.askedThoroughly += 1 }
        }
        thread.wake()
    }

    /// Continues the search for damaged pages for a short time, and returns the updated state. If the search
    /// changes the `DamageRecord`, a new round of checks becomes due at once.
    private func continueDamageSearch(_ before: ProbeState) -> ProbeState {
        guard let plan = request.withLock({ $0.plan }) else { return before }
        let known = DamageRecord.of(instance)
        guard !known.hasNothingPending, let postmaster = Postmaster.find(instance),
            postmaster.entry.name == before.postmaster
        else { return before }
        var memory = before
        memory.checksums.advance(under: postmaster, checksClone: plan.isDataValid)
        let found = DamageRecord.of(instance)
        if known.isCloneUnchecked, !found.isCloneUnchecked { cloneChecked() }
        if found != known { memory.dueAt = .zero }
        return memory
    }

    private func look(_ before: ProbeState) -> ProbeState {
        let request = request.withLock { $0 }
        guard let plan = request.plan,
            request != before.request || before.dueAt.isPast || before.start.haveFilesChanged,
            let postmaster = Postmaster.find(instance)
        else { return before }
        var memory = before
        let isThorough = request.askedThoroughly != before.request.askedThoroughly
        if isThorough || before.start.haveFilesChanged || postmaster.entry.name != before.postmaster {
            memory.libraries.forget()
            memory.collations.forget()
            memory.fitPgBackRest = nil
        }
        if isThorough { memory.start.forget() }
        if isThorough || plan.changedAt != before.request.plan?.changedAt { memory.clients.forget() }
        if plan.own != before.request.plan?.own { memory.clients = ClientCheck() }
        if postmaster.entry.name != before.postmaster { memory.checksums = ChecksumCheck() }
        var report = round(plan, postmaster, thoroughly: isThorough, &memory)
        if report?.isFlawless == false {
            Deadline.pause(Self.confirmation)
            report = round(plan, postmaster, thoroughly: false, &memory)
        }
        // The report is discarded if Postgres is starting or stopping, or if it has faults and the plan has
        // changed meanwhile. The round then stays due, so the next call runs it again.
        guard let report, postmaster.isRunning, !postmaster.isStopping,
            report.isFlawless || self.request.withLock({ $0.plan }) == plan
        else { return before }
        var pause = report.isFlawless ? ReadinessReport.interval : before.pause
        if memory.collations.needsMoreTime { pause = Self.lookInterval }
        memory.pause = report.isFlawless ? Self.firstPause : min(before.pause * 2, ReadinessReport.interval)
        (memory.request, memory.dueAt) = (request, Deadline.after(pause))
        memory.postmaster = postmaster.entry.name
        publish(report)
        return memory
    }

    /// Runs all readiness checks once. Returns their report, or nil if Postgres is starting or stopping.
    private func round(
        _ plan: ReadinessPlan, _ postmaster: Postmaster, thoroughly: Bool, _ memory: inout ProbeState
    )
        -> ReadinessReport?
    {
        var report = ReadinessReport(takenAt: BootClock.now())
        var (server, opened): (ServerConfiguration?, Connection?)
        do throws(PostgresError) {
            let session = try instance.openSession(
                with: instance.quietParameters, until: .after(Self.timeout))
            let facts = try ServerConfiguration(session)
            (server, opened) = (facts, session)
            memory.clients.run(plan, facts, at: instance, &report)
            try memory.libraries.run(facts, session, on: plan.own.member, at: instance, &report)
        } catch {
            if error.state?.category == "57" { return nil }
            var fault = ClientCheck.fault(of: error, plan.own.member)
            // A lockout of the agent's role is temporary, because the agent on the primary repairs the role.
            if error.state?.isLockout == true { fault.reasonCode = .temporary }
            report.faults.append(fault)
        }
        if let duties = plan.duties, let opened {
            var check = PrimaryDutyCheck(
                duties: duties, member: plan.own.member, instance: instance, session: opened,
                versionCheckedProgram: memory.fitPgBackRest)
            check.run(&report)
            memory.fitPgBackRest = check.versionCheckedProgram
        }
        memory.checksums.run(plan, opened, under: postmaster, &report)
        ClientCheck.tryRules(plan, at: instance, &report)
        memory.start.run(server, on: plan.own.member, at: instance, &report)
        memory.collations.run(opened, at: instance, thoroughly: thoroughly, &report)
        memory.upgradeWork.run(opened, at: instance, &report)
        SpaceCheck.run(at: instance, stateDirectory: stateDirectory, &report)
        if plan.triesProxy, let proxy { ClientCheck.tryProxy(at: proxy, on: plan.own.member, &report) }
        trySources(plan.sources, &memory.workingSources, &report)
        Self.explainPortShortage(on: plan.own.member, &report)
        if !report.faults.isEmpty, !Files.exists(instance.standbySignal) {
            report.unloggedLosses =
                instance.switchoverWarnings(within: Self.timeout).filter(UnloggedTableWarning.matches)
        }
        return report
    }

    /// Corrects the advice of the failed checks that open a TCP connection, if the machine has no local port
    /// for such a connection.
    private static func explainPortShortage(on member: MemberID, _ report: inout ReadinessReport) {
        guard !report.faults.isEmpty, Sockets.isOutOfLocalPorts else { return }
        for (index, fault) in report.faults.enumerated()
        where fault.barsClients != true && [.login, .proxy, .replication].contains(where: fault.isOf) {
            report.faults[index].reason += "; all local ports on \(member) are in use"
            report.faults[index].remedy = Shortage.Resource.ports.remedy(on: member)
        }
    }

    private func trySources(
        _ sources: [Upstream], _ working: inout [MemberID], _ report: inout ReadinessReport
    ) {
        var reached: [String] = []
        for source in sources {
            do throws(PostgresError) {
                try source.logIn(from: instance, databases: nil)
                reached.append(source.member.name)
                if !working.contains(source.member) { working.append(source.member) }
            } catch {
                // Class 57 means that the other member is stopping or starting. That is not counted as a
                // failure, because the member will soon report its restart itself.
                if error.state?.category == "57" { continue }
                working.removeAll { $0 == source.member }
                report.failedSources.append(
                    FailedReplicationSource(source.member, error: error.firstSentence))
            }
        }
        report.workingSources = working
        if reached.isEmpty { return }
        let text = "a new replication connection works to: \(reached.joined(separator: ", "))"
        report.passed.append((.replication, text))
    }
}

extension ReadinessReport {
    fileprivate var isFlawless: Bool { faults.isEmpty && failedSources.isEmpty }

    /// Adds the faults in `found` to the report. If there are none, records that `check` has passed, with
    /// `text` as the description.
    mutating func conclude(_ check: ReadinessCheck, _ found: [ReadinessFault], otherwise text: String) {
        faults += found
        if found.isEmpty { passed.append((check, text)) }
    }
}

extension Upstream {
    /// Tests a login to this upstream server as the replication role. The method uses the TLS files that are
    /// already installed, because this value may be older than those files and must not overwrite them.
    ///
    /// - Parameter databases: The databases to try, in order, or nil to open a replication connection.
    func logIn(from instance: PostgresInstance, databases: [String]?) throws(PostgresError) {
        var parameters = installedParameters(from: instance)
        // The test uses its own application name. With the standby's name, the connection would appear as
        // that standby in `pg_stat_replication`.
        parameters["application_name"] = "matriarch_readiness"
        if databases == nil { parameters["replication"] = "true" }
        _ = try firstAcceptedPassword { password throws(PostgresError) in
            let all = parameters.merging(["password": password]) { $1 }
            let deadline = Deadline.after(ReadinessProbe.timeout)
            _ = try Connection.open(all, inOneOf: databases ?? ["replication"], until: deadline)
        }
    }
}

extension PostgresInstance {
    /// The connection parameters for a session as the agent's own role whose statements and errors are not
    /// written to the server log. The session also has a short `lock_timeout`.
    var quietParameters: [String: String] {
        var parameters = localParameters
        parameters["options"]? += SessionOptions.text(
            SessionOptions.unlogged + ["log_min_messages=fatal", "lock_timeout=200ms"])
        return parameters
    }
}

extension PostgresError {
    /// A short form of the error message, without libpq's prefix ("connection to server … failed: ") and
    /// without its hints, such as "Is the server running …?".
    var firstSentence: String {
        if kind == .timedOut { return "no answer in time" }
        let cause = message.firstRange(of: "failed: ").map { message[$0.upperBound...] } ?? message[...]
        return String(cause.prefix { $0 != "\t" }).trimmed
    }
}
