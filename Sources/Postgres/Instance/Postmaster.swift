internal import Glibc
package import Platform

/// Lets a worker thread send requests to the *guard*, which is the parent process that starts and stops
/// Postgres. Each request uses its own short-lived connection, and carries the agent's session number.
public struct GuardEndpoint: Sendable {
    public let socketPath: String
    /// The session number that the agent's control thread has registered with the guard. The guard obeys only
    /// requests from the newest session.
    public let session: Int64

    public init(socketPath: String, session: Int64) {
        self.socketPath = socketPath
        self.session = session
    }

    func state() throws -> GuardState { try ask(.state).state }

    func ask(_ request: GuardRequest) throws -> GuardAnswer {
        try GuardClient(socketPath: socketPath, session: session).request(request)
    }

    /// Asks the guard to start Postgres. The call also succeeds if Postgres is already running.
    ///
    /// - Returns: The guard's state after the start.
    func start(standby: Bool, _ arguments: [String], _ environment: [String: String]) throws -> GuardState {
        let answer = try ask(.start(standby: standby, arguments: arguments, environment: environment))
        if case .refused(let state, let reason, let explanation) = answer {
            if reason == "running" { return state }
            throw PostgresError.refused("starting Postgres", explanation)
        }
        return answer.state
    }

    /// Waits until the guard reports that no Postgres process is left, or until the timeout expires.
    func awaitDeath(within timeout: Duration) throws {
        try Deadline.poll(for: timeout, every: .milliseconds(5)) { try state().postmaster == nil }
    }
}

/// A running postmaster process that has been verified to belong to this member's data directory.
package struct Postmaster {
    let instance: PostgresInstance
    package let entry: ProcessTable.Entry

    /// Returns the postmaster that postmaster.pid names, or nil if it is not running. The PID alone is not
    /// trusted, because it may have been reused by another process, so the process's working directory is
    /// checked too.
    package static func find(_ instance: PostgresInstance) -> Postmaster? {
        PostmasterFile(in: instance.dataDirectory)?.pid.flatMap { Postmaster(instance, pid: $0) }
    }

    /// Returns nil if the process `pid` is not running, or if its working directory is not the data directory
    /// of `instance`.
    init?(_ instance: PostgresInstance, pid: Int32) {
        guard let entry = ProcessTable.entry(pid), entry.state != "Z",
            ProcessTable.isIn(instance.dataDirectory, pid)
        else { return nil }
        self.instance = instance
        self.entry = entry
    }

    var isStopping: Bool { PostmasterFile(in: instance.dataDirectory)?.isStopping == true }

    /// Whether SIGSTOP or a debugger has suspended the postmaster.
    var isSuspended: Bool { ["T", "t"].contains(ProcessTable.entry(entry.pid)?.state) }

    /// How often the kernel has scheduled the postmaster, or nil if that is unknown. The number stops growing
    /// while the postmaster is suspended or blocked.
    var runs: UInt64? { ProcessTable.counter("voluntary_ctxt_switches:", in: "status", of: entry.pid) }

    var isRunning: Bool { ProcessTable.entry(entry.pid)?.startTime == entry.startTime }

    func signal(_ number: Int32) throws(SystemError) { try ProcessHandle(entry)?.signal(number) }

    /// Returns the postmaster's walreceiver processes, including any that have not connected yet.
    func walReceivers() throws(SystemError) -> [ProcessTable.Entry] { try children("walreceiver") }

    /// Returns the startup process, which replays WAL, or nil if there is none.
    func startup() throws(SystemError) -> ProcessTable.Entry? { try children("startup").first }

    func checkpointer() throws(SystemError) -> Checkpointer? {
        try children("checkpointer").first.map { Checkpointer(pid: $0.pid) }
    }

    /// Returns the PIDs of the backends whose clients have not finished logging in.
    func logins() throws(SystemError) -> [Int32] {
        try ProcessTable.children(besideTheirParent: entry.pid).map(\.pid).filter(Self.isLoggingIn)
    }

    /// Whether the process title of `child` shows a login in progress. Until the client's first packet
    /// arrives, a backend still has the postmaster's title, which does not begin with "postgres:".
    static func isLoggingIn(_ child: Int32) -> Bool {
        let words = ProcessTable.title(of: child).split(separator: " ")
        guard let first = words.first, let last = words.last else { return false }
        return first != "postgres:" || last == "initializing" || last == "authentication"
    }

    private func children(_ kind: String) throws(SystemError) -> [ProcessTable.Entry] {
        let titles = ["postgres: \(kind)", "postgres: \(instance.clusterName): \(kind)"]
        return try ProcessTable.children(besideTheirParent: entry.pid).filter { child in
            let title = ProcessTable.title(of: child.pid)
            return titles.contains { title.hasPrefix($0) }
        }
    }

    /// How long a walreceiver may take to exit after SIGTERM. The timeout restarts while the process is
    /// running, waiting for a CPU, or waiting for the disk.
    private static let timeout = Duration.seconds(1)
    /// The delay before the second search for walreceivers. A newly forked walreceiver needs this long to set
    /// the process title by which it is found.
    private static let rescanDelay = Duration.milliseconds(20)

    /// Terminates every walreceiver process and waits until all have exited.
    ///
    /// A walreceiver that does not exit after SIGTERM is killed with SIGKILL. The whole Postgres server then
    /// shuts down, and the agent restarts it.
    ///
    /// - Parameter meanwhile: Work to run after the first SIGTERM is sent, while the walreceivers are
    ///   exiting.
    func endWALReceivers(meanwhile: () throws -> Void = {}) throws {
        let lookAgain = Deadline.after(Self.rescanDelay)
        let first = try askToEnd()
        try meanwhile()
        try awaitEnd(first)
        Deadline.pause(lookAgain.remaining)
        try awaitEnd(try askToEnd())
    }

    private func askToEnd() throws -> [ProcessHandle] {
        let handles = try walReceivers().compactMap { try ProcessHandle($0) }
        for handle in handles { try handle.signal(SIGTERM) }
        return handles
    }

    private func awaitEnd(_ receivers: [ProcessHandle]) throws {
        for handle in receivers {
            let hasEnded = ProgressTimeout.run(Self.timeout, every: .zero) { wait -> Bool? in
                if ["D", "R"].contains(ProcessTable.entry(handle.pid)?.state) { wait.progress() }
                return handle.waitUntilGone(until: .after(Self.timeout / 10)) ? true : nil
            }
            if hasEnded == true { continue }
            Log.warning(
                "the walreceiver process did not exit in time, and is being killed",
                [("pid", String(handle.pid))])
            try handle.signal(SIGKILL)
            guard handle.waitUntilGone(until: .after(Self.timeout)) else {
                throw PostgresError.refused(
                    "stopping the walreceiver", "process \(handle.pid) can't be killed")
            }
        }
    }
}
