internal import Glibc
package import Platform

/// A worker thread's access to the guard: one short connection per request, under the agent's own session.
public struct GuardEndpoint: Sendable {
    public let socketPath: String
    /// The session that the agent's control thread has said hello with: the guard obeys the newest one only.
    public let session: Int64

    public init(socketPath: String, session: Int64) {
        self.socketPath = socketPath
        self.session = session
    }

    func state() throws -> GuardState { try ask(.state).state }

    func ask(_ request: GuardRequest) throws -> GuardAnswer {
        try GuardClient(socketPath: socketPath, session: session).request(request)
    }

    /// - Returns: the state after the start.
    func start(standby: Bool, _ arguments: [String], _ environment: [String: String]) throws -> GuardState {
        let answer = try ask(.start(standby: standby, arguments: arguments, environment: environment))
        if case .refused(let state, let reason, let explanation) = answer {
            if reason == "running" { return state }
            throw PostgresError.refused("starting Postgres", explanation)
        }
        return answer.state
    }

    /// Waits until nothing of Postgres is left, or the timeout expires.
    func awaitDeath(within timeout: Duration) throws {
        try Deadline.poll(for: timeout, every: .milliseconds(5)) { try state().postmaster == nil }
    }
}

/// The running postmaster, proven to be the one of our data directory.
package struct Postmaster {
    let instance: PostgresInstance
    package let entry: ProcessTable.Entry

    /// Finds the postmaster by postmaster.pid, which alone proves nothing: the PID may have passed to another
    /// process.
    package static func find(_ instance: PostgresInstance) -> Postmaster? {
        PostmasterFile(in: instance.dataDirectory)?.pid.flatMap { Postmaster(instance, pid: $0) }
    }

    /// - Returns: nil when the process does not run, or not in our data directory.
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

    var isRunning: Bool { ProcessTable.entry(entry.pid)?.startTime == entry.startTime }

    func signal(_ number: Int32) throws(SystemError) { try ProcessHandle(entry)?.signal(number) }

    /// Processes that receive WAL, or are about to.
    func walReceivers() throws(SystemError) -> [ProcessTable.Entry] { try children("walreceiver") }

    /// The startup process, which replays WAL.
    func startup() throws(SystemError) -> ProcessTable.Entry? { try children("startup").first }

    func checkpointer() throws(SystemError) -> Checkpointer? {
        try children("checkpointer").first.map { Checkpointer(pid: $0.pid) }
    }

    /// The processes of clients that have not logged in yet.
    func logins() throws(SystemError) -> [Int32] {
        try ProcessTable.children(besideTheirParent: entry.pid).map(\.pid).filter(Self.isLoggingIn)
    }

    /// Until its client's first packet a process has the postmaster's title.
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

    /// How long a walreceiver may take to end by itself, while it waits for neither disk nor processor.
    private static let timeout = Duration.seconds(1)
    /// A walreceiver that was just forked shows its title only after this time.
    private static let secondLook = Duration.milliseconds(20)

    /// Ends every walreceiver and waits until it is gone.
    ///
    /// One that does not obey is killed; Postgres then ends as a whole, and is started again by its agent.
    ///
    /// - Parameter meanwhile: done while the first ones end.
    func endWALReceivers(meanwhile: () throws -> Void = {}) throws {
        let lookAgain = Deadline.after(Self.secondLook)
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
            let hasEnded = Wait.run(Self.timeout, every: .zero) { wait -> Bool? in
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
