internal import Config
internal import Consensus
public import Platform
public import Supervision
internal import Synchronization

/// Tries what this member would need as primary and as a standby of each other candidate
/// (docs/internals/readiness.md).
///
/// A round runs at once after a change of the plan or of a file, and otherwise seldom. Between rounds the
/// probe only looks at the files' stamps, and goes on with a search for damaged pages.
public final class ReadinessProbe: Sendable {
    private struct Request: Equatable {
        var plan: ReadinessPlan?
        /// What the more frequent `ConnectionProbe` has found.
        var symptom: String?
        /// How many rounds operators have asked for, and how many of them were to repeat everything.
        var asked = 0
        var askedThoroughly = 0
    }

    /// What lasts from one round to the next.
    private struct Memory {
        var request = Request()
        var dueAt = Instant.zero
        var pause = ReadinessProbe.firstPause
        var postmaster: ProcessTable.Entry.Name?
        var clients = ClientCheck()
        var libraries = LibraryCheck()
        var start = StartCheck()
        var checksums = ChecksumCheck()
        var collations = CollationCheck()
        var upgradeWork = UpgradeWorkCheck()
        var workingSources: [MemberID] = []
        var fitPgBackRest: Files.Stamp?
    }

    /// A round is worth asking for when the answer to this changes: a page has failed its checksum, the
    /// primary has recorded other collations, or a database was created.
    public static let trigger = """
        select concat_ws(' ', (select max(checksum_last_failure) from pg_stat_database),
                         (\(RoleSetting.collations.question)), (select max(oid) from pg_database))
        """

    private static let lookInterval = Duration.seconds(2)
    /// After a round with faults. It doubles up to the usual interval, so that a fault fills no log.
    private static let firstPause = Duration.seconds(5)
    /// A fault counts only if it is found again after this time, since a restart or a reload may cause one.
    private static let confirmation = Duration.seconds(1)
    /// For one login or query.
    static let timeout = Duration.seconds(3)

    private let instance: PostgresInstance
    private let stateDirectory: String
    private let proxy: SocketAddress?
    private let publish: @Sendable (ReadinessReport) -> Void
    private let cloneChecked: @Sendable () -> Void
    private let request = Mutex(Request())
    private let thread: ProbeThread<Memory>

    /// - Parameters:
    ///   - proxy: where the local proxy takes clients for the primary; nil when it is not to be tried.
    ///   - cloneChecked: called on the probe's thread when all pages of a valid clone have been checked.
    ///   - publish: called on the probe's thread after each round.
    public init(
        instance: PostgresInstance, stateDirectory: String, proxy: SocketAddress?,
        cloneChecked: @escaping @Sendable () -> Void,
        publish: @escaping @Sendable (ReadinessReport) -> Void
    ) throws(SystemError) {
        (self.instance, self.stateDirectory) = (instance, stateDirectory)
        (self.proxy, self.publish, self.cloneChecked) = (proxy, publish, cloneChecked)
        thread = try ProbeThread(every: ReadinessReport.interval, whileWanted: Self.lookInterval, Memory())
    }

    /// Starts the thread, which ends with the process; called once.
    public func start() throws(SystemError) {
        try thread.start(name: "readiness") { [self] _, memory in searched(look(memory)) }
    }

    /// From any thread.
    ///
    /// - Parameter plan: nil lets the probe rest.
    public func follow(_ plan: ReadinessPlan?, symptom: String?) {
        let isNew = request.withLock { request in
            defer { (request.plan, request.symptom) = (plan, symptom) }
            return request.plan != plan || request.symptom != symptom
        }
        thread.want(plan != nil)
        if isNew { thread.wake() }
    }

    /// Asks for a round that begins from now on. From any thread.
    ///
    /// - Parameter thoroughly: also repeats what is otherwise tried only when files have changed.
    public func ask(thoroughly: Bool) {
        request.withLock { request in
            request.asked += 1
            if thoroughly { request.askedThoroughly += 1 }
        }
        thread.wake()
    }

    /// Searches for damaged pages a while. What it finds makes a round due.
    private func searched(_ before: Memory) -> Memory {
        guard let plan = request.withLock({ $0.plan }) else { return before }
        let known = DamageRecord.of(instance)
        guard !known.isSettled, let postmaster = Postmaster.find(instance),
            postmaster.entry.name == before.postmaster
        else { return before }
        var memory = before
        memory.checksums.advance(under: postmaster, checksClone: plan.isDataValid)
        let found = DamageRecord.of(instance)
        if known.isCloneUnchecked, !found.isCloneUnchecked { cloneChecked() }
        if found != known { memory.dueAt = .zero }
        return memory
    }

    private func look(_ before: Memory) -> Memory {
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
        // The next look tries again.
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

    /// - Returns: nil when Postgres is starting or stopping.
    private func round(
        _ plan: ReadinessPlan, _ postmaster: Postmaster, thoroughly: Bool, _ memory: inout Memory
    )
        -> ReadinessReport?
    {
        var report = ReadinessReport(takenAt: BootClock.now())
        var (server, opened): (ServerFacts?, Connection?)
        do throws(PostgresError) {
            let session = try instance.openSession(
                with: instance.quietParameters, until: .after(Self.timeout))
            let facts = try ServerFacts(session)
            (server, opened) = (facts, session)
            memory.clients.run(plan, facts, at: instance, &report)
            try memory.libraries.run(facts, session, on: plan.own.member, at: instance, &report)
        } catch {
            if error.state?.category == "57" { return nil }
            var fault = ClientCheck.fault(of: error, plan.own.member)
            // The primary's agent unlocks its own role.
            if error.state?.isLockout == true { fault.reasonCode = .temporary }
            report.faults.append(fault)
        }
        if let duties = plan.duties, let opened {
            var check = DutyCheck(
                duties: duties, member: plan.own.member, instance: instance, session: opened,
                fitProgram: memory.fitPgBackRest)
            check.run(&report)
            memory.fitPgBackRest = check.fitProgram
        }
        memory.checksums.run(plan, opened, under: postmaster, &report)
        ClientCheck.tryRules(plan, at: instance, &report)
        memory.start.run(server, on: plan.own.member, at: instance, &report)
        memory.collations.run(opened, at: instance, thoroughly: thoroughly, &report)
        memory.upgradeWork.run(opened, at: instance, &report)
        SpaceCheck.run(at: instance, stateDirectory: stateDirectory, &report)
        if plan.triesProxy, let proxy { ClientCheck.tryProxy(at: proxy, on: plan.own.member, &report) }
        trySources(plan.sources, &memory.workingSources, &report)
        return report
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
                // That member is about to report its restart.
                if error.state?.category == "57" { continue }
                working.removeAll { $0 == source.member }
                report.failedSources.append(FailedSource(source.member, error: error.firstSentence))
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

    /// Adds the faults of a check, or else that it has passed.
    mutating func conclude(_ check: ReadinessCheck, _ found: [ReadinessFault], otherwise text: String) {
        faults += found
        if found.isEmpty { passed.append((check, text)) }
    }
}

extension Upstream {
    /// Logs in as the replication role. It installs no certificate, since a plan may be older than the files.
    ///
    /// - Parameter databases: nil for a replication connection.
    func logIn(from instance: PostgresInstance, databases: [String]?) throws(PostgresError) {
        var parameters = installedParameters(from: instance)
        // Under the standby's own name it would show as that standby in pg_stat_replication.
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
    /// The agent's own role, in a session whose statements and errors stay out of the server log.
    var quietParameters: [String: String] {
        var parameters = localParameters
        parameters["options"]? += SessionOptions.text(
            SessionOptions.unlogged + ["log_min_messages=fatal", "lock_timeout=200ms"])
        return parameters
    }
}

extension PostgresError {
    /// Without libpq's preamble and its questions to the user.
    var firstSentence: String {
        if kind == .timedOut { return "no answer in time" }
        let cause = message.firstRange(of: "failed: ").map { message[$0.upperBound...] } ?? message[...]
        return String(cause.prefix { $0 != "\t" }).trimmed
    }
}
