internal import Glibc
internal import Platform

/// A postmaster of this member's own `postgres` that has no data, so that Postgres itself judges files before
/// they come into force (docs/internals/postgres.md: Trial servers).
///
/// Its directory has a copy of pg_control. The postmaster does all that it does at a start, and its startup
/// process then waits for ever. That works whether or not the member's Postgres runs.
package struct TrialServer {
    let instance: PostgresInstance
    /// For all starts together. Postgres looks up the names of RADIUS servers when it loads the rules.
    let deadline: Deadline

    /// What a trial server has written, and how it ended if it did not come up.
    struct Run {
        let serverLog: String
        let failure: ChildProcess.Exit?
    }

    /// Each message begins with the kind of its process and its SQLSTATE, and none goes to the server log.
    static let logging = PrivateServer.messages + [("log_line_prefix", "%b %e ")]
    /// The trial server takes little memory, and starts no worker of an extension.
    static let smallness = [
        ("shared_buffers", "1MB"), ("wal_buffers", "64kB"), ("huge_pages", "off"),
        ("min_dynamic_shared_memory", "0"), ("max_worker_processes", "0"),
        ("max_locks_per_transaction", "10"),
        ("max_pred_locks_per_transaction", "10"),
    ]
    private static let isolation = [
        ("listen_addresses", ""), ("unix_socket_directories", "."), ("fsync", "off"),
        ("dynamic_shared_memory_type", "mmap"),
    ]

    package init(_ instance: PostgresInstance, within time: Duration = .seconds(8)) {
        (self.instance, deadline) = (instance, Deadline.after(time))
    }

    /// Makes the directory of a trial server, and removes it afterwards.
    func inDirectory<Result>(_ body: (String) throws -> Result) throws -> Result {
        var template = Array(
            (instance.runtimeDirectory + "/trial." + String(repeating: "X", count: 6)).utf8CString)
        guard
            let directory = template.withUnsafeMutableBufferPointer({ buffer in
                buffer.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) }
            })
        else { throw SystemError(call: "mkdtemp", code: errno, detail: instance.runtimeDirectory) }
        defer {
            do { try remove(directory) } catch {
                Log.warning(
                    "the directory of a temporary test server can't be removed", [("error", "\(error)")])
            }
        }
        for name in PostgresFiles.directories + ["pg_wal/archive_status"] {
            try Files.makeDirectory("\(directory)/\(name)")
        }
        for name in ["PG_VERSION", "global/pg_control"] {
            try Files.overwrite("\(directory)/\(name)", try steadyBytes(of: instance.data(name)))
        }
        // The startup process opens this file before it looks for WAL, and nobody ever writes to it.
        let label = directory + "/backup_label"
        try system("mkfifo", label) { mkfifo(label, 0o600) }
        return try body(directory)
    }

    /// A postmaster that was killed leaves its lock file, its startup process and its System V segment. Only
    /// a start in the same directory would take that segment away, and the kernel has 4096 of them.
    private func remove(_ directory: String) throws {
        if let lock = PostmasterFile(in: directory) {
            if let segment = lock.sharedMemoryID, shmctl(segment, IPC_RMID, nil) != 0, errno != EINVAL {
                throw SystemError(call: "shmctl", code: errno, detail: directory)
            }
            try ProcessTable.killAll(inDirectory: directory, uid: geteuid(), until: .after(.seconds(5)))
        }
        try Files.removeTree(directory)
    }

    /// A read of pg_control may see half of a write.
    private func steadyBytes(of path: String) throws(SystemError) -> [UInt8] {
        var bytes = try Files.readAll(path, limit: 1 << 16)
        while true {
            let again = try Files.readAll(path, limit: 1 << 16)
            if again == bytes { return bytes }
            bytes = again
        }
    }

    /// The arguments of a trial server. Of two settings of one name the later one wins.
    package func arguments(in directory: String, _ settings: [(String, String)]) -> [String] {
        let place = [("data_directory", directory), ("external_pid_file", directory + "/external.pid")]
        let statistics = PrivateServer.ownStatistics(on: instance.version)
        return ["-D", directory]
            + ManagedSettings.asArguments(Self.logging + Self.isolation + settings + place + statistics)
    }

    /// Starts a trial server and ends it again.
    ///
    /// - Parameter visit: runs while the server is up. It refuses every login with `cannotConnectNow`.
    func run(in directory: String, _ settings: [(String, String)], visit: () -> Void = {}) throws -> Run {
        if deadline.isPast { throw PostgresError(.timedOut, "the trial server") }
        let server = try PrivateServer.start(
            instance, arguments(in: directory, Self.smallness + settings), keeping: 1 << 20)
        func isUp() -> Bool {
            server.captured(.error).split(separator: "\n").contains { $0.hasPrefix("startup ") }
        }
        var exit: ChildProcess.Exit?
        while exit == nil, !isUp(), !deadline.isPast {
            exit = server.wait(until: .after(.milliseconds(10)))
        }
        let cameUp = isUp()
        if exit == nil {
            if cameUp { visit() }
            if try server.stop(by: SIGQUIT, within: .seconds(cameUp ? 6 : 1)) == nil { try server.stop() }
            guard cameUp else { throw PostgresError(.timedOut, "the trial server") }
        }
        return Run(serverLog: server.captured(.error), failure: cameUp ? nil : exit)
    }

    /// The value that the member's configuration files give a setting.
    func setting(_ name: String) throws -> String {
        let arguments = try ["-D", instance.dataDirectory] + ManagedSettings(instance: instance).arguments
        return try instance.run("postgres", arguments + ["-C", name], timeout: .seconds(3)).filter {
            !$0.isNewline
        }
    }
}
