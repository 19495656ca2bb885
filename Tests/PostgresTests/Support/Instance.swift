import Consensus
import Glibc
import Platform
import Synchronization
import TestSupport
import Testing

@testable import Postgres
@testable import Supervision

/// The whole of a test on real Postgres. It runs in a process of its own (`processExitsWith`), where it
/// becomes a user that Postgres accepts.
func onRealPostgres(_ scenario: () throws -> Void) {
    // Swift Testing tells the parent that such a process had an issue, but not which. So each is also written
    // where the parent writes; none is taken for known.
    let parentsOutput = open("/proc/\(getppid())/fd/2", O_WRONLY | O_APPEND | O_CLOEXEC)
    withKnownIssue(isIntermittent: true) {
        do {
            try waitForTurn()
            try InitdbTemplate.prepare()
            try becomePostgresUser()
            try scenario()
        } catch {
            // An error that leaves the process would only show as its crash.
            Issue.record("\(error)")
        }
    } matching: { issue in
        let line = "in its own process: \(issue.sourceLocation?.description ?? ""): \(issue)\n"
        _ = write(parentsOutput, line, line.utf8.count)
        return false
    }
}

/// A plain `swift test` begins all at once, and what should take a moment takes half a minute then. A few at
/// a time are as quick in the end. Each holds a byte of a file until its process is over.
private func waitForTurn() throws {
    let path = SourceTree.root + "/.build/postgres-tests.lock"
    let file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw SystemError(call: "open", code: errno, detail: path) }
    _ = try waitFor("a turn among the tests on real Postgres", within: .seconds(1200)) {
        (0..<sysconf(Int32(_SC_NPROCESSORS_ONLN)) * 3).first { place in
            var lock = flock()
            (lock.l_type, lock.l_start, lock.l_len) = (Int16(F_WRLCK), place, 1)
            return fcntl(file, F_SETLK, &lock) == 0
        }
    }
}

private func becomePostgresUser() throws {
    _ = Programs.guardExecutable
    guard geteuid() == 0, let entry = getpwnam("postgres") else { return }
    let (uid, gid) = (entry.pointee.pw_uid, entry.pointee.pw_gid)
    guard setgroups(0, nil) == 0, setgid(gid) == 0, setuid(uid) == 0 else {
        throw SystemError(call: "setuid", code: errno, detail: "postgres")
    }
}

enum Programs {
    static let binaries = ChosenPostgres.bin

    /// The guard of this very build, beside the test bundle.
    static let guardExecutable: String = {
        var path = [CChar](repeating: 0, count: 4096)
        let length = max(0, readlink("/proc/self/exe", &path, path.count))
        let own = String(decoding: path[..<length].map(UInt8.init(bitPattern:)), as: UTF8.self)
        return SourceTree.directory(of: own) + "/matriarch-guard"
    }()

    /// The ports that this process has not handed out yet. They lie below the ephemeral range, from which
    /// any outgoing connection could take one. Processes that run side by side begin at different places.
    private static let unusedPorts: Mutex<[Int]> = {
        let range = try? Files.readText("/proc/sys/net/ipv4/ip_local_port_range")
        let ephemeral = range?.split(whereSeparator: \.isWhitespace).first.flatMap { Int($0) } ?? 32768
        let ports = Array(stride(from: max(1024, ephemeral - 20000), to: ephemeral, by: 1))
        let start = Int(getpid()) * 97 % max(1, ports.count)
        return Mutex(Array(ports[start...] + ports[..<start]))
    }()

    /// A port that is free on 127.0.0.1 now, and that this process has not handed out before.
    static func freePort() throws -> Int {
        while let port = unusedPorts.withLock({ $0.popLast() }) {
            do throws(SystemError) {
                close(try Sockets.listen(on: .ipv4([127, 0, 0, 1], port: UInt16(port))))
                return port
            } catch { if error.code != EADDRINUSE { throw error } }
        }
        throw SystemError(call: "bind", code: EADDRINUSE, detail: "no port below the ephemeral range is free")
    }
}

/// One node's Postgres: directories, a real guard, and orders carried out on the spot.
///
/// Gone with the last reference: the guard, Postgres and the files.
final class Instance {
    static let credentials = Credentials(
        operatorRole: "postgres", operatorPassword: "op:er\\ator'1", adminRole: "matriarch_admin",
        replicationRole: "repluser", replicationPassword: "re:pl\\ica'2")
    static let session: Int64 = 1

    let directory: TemporaryDirectory
    let member: Member
    var postgres: PostgresInstance
    let guardEndpoint: GuardEndpoint
    private let process: ChildProcess
    let verified = OperationCache()
    var synchronousStandbys = ManagedConfiguration.SynchronousStandbys.none
    var memberAddresses = ["127.0.0.1"]
    var slots: [String] = []
    var backup: BackupPolicy?
    var settings: [PostgresSetting] = []
    private var epoch: UInt64 = 0

    init(_ name: String) throws {
        directory = try TemporaryDirectory("pg-\(name)")
        let port = try Programs.freePort()
        member = Member(
            id: MemberID(name), instance: name, address: "127.0.0.1", postgresPort: port, region: "here")
        postgres = PostgresInstance(
            dataDirectory: directory.file("data"), binDirectory: Programs.binaries,
            runtimeDirectory: directory.path, socketDirectory: directory.path, port: port,
            listenAddresses: "127.0.0.1", clusterName: "herd", adminRole: "matriarch_admin")
        let program = GuardLaunchCommand(
            executable: Programs.guardExecutable, runtimeDirectory: directory.path,
            dataDirectory: postgres.dataDirectory, postgres: postgres.program("postgres"),
            logFile: directory.file("postgres.log"))
        process = try ChildProcess.spawn(
            executable: program.executable, arguments: program.arguments, standardOutput: .discard,
            standardError: .discard, deathSignal: SIGKILL)
        guardEndpoint = GuardEndpoint(socketPath: program.socketPath, session: Self.session)
        let guardEndpoint = self.guardEndpoint
        _ = try waitFor("the guard listens") { try? guardEndpoint.state() }
    }

    deinit {
        // Told to quit, a Postgres that still runs takes its shared memory away; killed, it would leave it.
        TemporaryPostgres.quit(inDirectory: postgres.dataDirectory)
        try? process.signal(SIGKILL)
        _ = process.wait(until: Deadline.after(.seconds(20)))
        _ = try? ProcessTable.killAll(
            inDirectory: postgres.dataDirectory, uid: geteuid(), until: Deadline.after(.seconds(20)))
        try? postgres.endArchiveWorkers()
        TemporaryPostgres.releaseSharedMemory(loggedIn: directory.path)
    }

    // MARK: orders

    func configuration(asPrimary: Bool, timeline: Timeline? = nil) -> ManagedConfiguration {
        var configuration = ManagedConfiguration(
            synchronousStandbys: asPrimary ? synchronousStandbys : .placeholder,
            memberAddresses: memberAddresses, slots: slots, credentials: Self.credentials,
            lease: .seconds(5), isPrimary: asPrimary, timeline: timeline)
        (configuration.backup, configuration.settings) = (backup, settings)
        return configuration
    }

    func upstream(_ source: Instance, timeline: Timeline, valid: Bool = true) -> Upstream {
        Upstream(
            member: source.member.id, address: "127.0.0.1", port: source.postgres.port,
            applicationName: valid ? member.copyName : member.joiningApplicationName,
            slot: member.slotName,
            role: Self.credentials.replicationRole, password: Self.credentials.replicationPassword,
            timeline: timeline)
    }

    var context: OperationContext { context(Cancellation()) { _ in } }

    func context(_ cancellation: Cancellation, _ tell: @escaping @Sendable (OperationMessage) -> Void)
        -> OperationContext
    {
        OperationContext(
            instance: postgres, guardEndpoint: guardEndpoint, verified: verified, cancellation: cancellation,
            tell: tell,
            statusQuery: StatusQuery(postgres))
    }

    /// As an agent that was started a moment ago.
    static func freshContext(of instance: Instance) throws -> OperationContext {
        OperationContext(
            instance: instance.postgres, guardEndpoint: instance.guardEndpoint, verified: OperationCache(),
            cancellation: Cancellation(), tell: { _ in }, statusQuery: StatusQuery(instance.postgres))
    }

    func attempt(_ order: PostgresOperation) -> PostgresOutcome { context.outcome(of: order) }

    /// Carries an order out that must succeed.
    @discardableResult
    func perform(_ order: PostgresOperation) throws -> PostgresReport {
        let outcome = attempt(order)
        if case .failed(let reason) = outcome.result {
            throw OrderFailed(node: member.id.name, reason: reason)
        }
        return outcome.report
    }

    /// A promotion that must succeed: which timeline it became, and where that begins.
    func promote(_ plan: PromotionPlan) throws -> (timeline: Timeline, switchLSN: LSN) {
        let outcome = attempt(.promote(plan))
        guard case .promoted(let fork) = outcome.result else {
            throw OrderFailed(node: member.id.name, reason: outcome.reason ?? "no promotion")
        }
        return (fork.child, fork.lsn)
    }

    /// A session that sees table t as it is now, and keeps seeing it.
    func openReader(as application: String = "reader") throws -> Connection {
        _ = try waitFor("the table is there") { try? sql("select count(*) from t") }
        let reader = try openRemote(
            "postgres", Self.credentials.operatorPassword, ["application_name": application])
        _ = try reader.query("begin isolation level repeatable read", until: Deadline.after(.seconds(5)))
        _ = try reader.query("select count(*) from t", until: Deadline.after(.seconds(5)))
        return reader
    }

    func arm() throws {
        epoch += 1
        let answer = try guardEndpoint.ask(.arm(epoch: epoch, deadline: Deadline.after(.seconds(600))))
        if case .refused(_, _, let why) = answer { throw OrderFailed(node: "\(member.id)", reason: why) }
    }

    /// Ends Postgres as its guard would.
    func kill() throws {
        _ = try guardEndpoint.ask(.kill)
        _ = try waitFor("Postgres is dead") { try guardEndpoint.state().postmaster == nil ? true : nil }
    }

    var report: PostgresReport { OperationContext.report(by: StatusQuery(postgres)) }

    /// The cluster's first database, running as primary with its roles.
    func found() throws {
        try InitdbTemplate.fill(postgres.dataDirectory) {
            try perform(.initialize(attempt: 1, Self.credentials))
        }
        try arm()
        try perform(.startPrimary(configuration(asPrimary: true)))
        try perform(.configure(configuration(asPrimary: true)))
    }

    /// A standby of `source` that streams from it under a valid member's name.
    func join(_ source: Instance, timeline: Timeline = 1) throws {
        source.slots.append(member.slotName)
        try source.perform(.configure(source.configuration(asPrimary: true)))
        let system = try #require(source.report.systemIdentifier)
        let plan = ClonePlan(
            member: member.id, source: upstream(source, timeline: timeline, valid: false),
            systemIdentifier: system,
            configuration: configuration(asPrimary: false, timeline: timeline))
        try perform(.clone(plan))
        try perform(.startStandby(plan.configuration))
        try perform(.follow(upstream(source, timeline: timeline)))
        try awaitStreaming()
    }

    func awaitStreaming() throws {
        _ = try waitFor("\(member.id) streams") { report.streaming ? true : nil }
    }

    func awaitSettled() throws -> WALPosition {
        try waitFor("\(member.id) settles") { report.finalWALPosition }
    }

    // MARK: questions

    /// One statement as the agent's role.
    @discardableResult
    func sql(_ statement: String) throws -> String? {
        try open().query(statement, until: Deadline.after(.seconds(30))).value
    }

    func open(_ changes: [String: String] = [:]) throws -> Connection {
        var parameters = postgres.clientParameters.merging(changes) { $1 }
        // As people find their tables; the agent looks nowhere but in pg_catalog.
        parameters["options"]? += " -c search_path=public"
        return try Connection.open(parameters, until: Deadline.after(.seconds(10)))
    }

    /// Takes all sessions but so many, for as long as they are kept.
    func takeSessions(leaving free: Int) throws -> [Connection] {
        let most = try #require(try sql("show max_connections").flatMap { Int($0) })
        var sessions: [Connection] = []
        _ = try waitFor("all sessions are taken", every: .milliseconds(1)) {
            if let session = try? open() { sessions.append(session) }
            return sessions.count == most ? true : nil
        }
        sessions.removeLast(free)
        let count = "select count(*) from pg_stat_activity where backend_type = 'client backend'"
        _ = try waitFor("the others have ended") {
            let left = try sessions[0].query(count, until: Deadline.after(.seconds(5))).value
            return left == "\(most - free)" ? true : nil
        }
        return sessions
    }

    /// As an application: a role with a password over TCP, without the agent's options, under which a commit
    /// waits for nobody.
    func openRemote(_ role: String, _ password: String, _ changes: [String: String] = [:]) throws
        -> Connection
    {
        let remote = ["host": "127.0.0.1", "user": role, "password": password, "options": ""]
        return try open(remote.merging(changes) { $1 })
    }

    var position: LSN {
        get throws { try #require(try sql("select pg_current_wal_flush_lsn()").flatMap { LSN($0) }) }
    }

    /// Waits until this standby has received what `source` has written by now.
    func catchUp(with source: Instance) throws {
        let target = try source.position
        _ = try waitFor("\(member.id) catches up") { (report.position?.lsn ?? .zero) >= target ? true : nil }
    }

    /// Flushes what `finalWALPosition` shall not contain.
    @discardableResult
    func write(_ value: Int) throws -> LSN {
        try sql("create table if not exists mark (value int)")
        try sql("insert into mark values (\(value))")
        // The agent's own sessions do not wait for the flush.
        try sql("select pg_switch_wal()")
        return try position
    }
}

extension PostgresOutcome {
    /// Why it failed; nil when it did not.
    var reason: String? { if case .failed(let reason) = result { reason } else { nil } }
}

struct OrderFailed: Error, CustomStringConvertible {
    let node: String
    let reason: String
    var description: String { "\(node): \(reason)" }
}
