internal import Glibc
internal import Platform

/// A temporary postmaster without data, which lets this member's own `postgres` binary validate configuration
/// files before they take effect (docs/internals/postgres.md: Trial servers).
///
/// The trial server runs in a temporary directory with a copy of pg_control. The postmaster performs all of
/// its normal startup work, but its startup process then blocks forever. A trial works whether or not the
/// member's real Postgres is running.
package struct TrialServer {
    let instance: PostgresInstance
    /// The deadline for all starts of this trial server together. A start can block, for example because
    /// Postgres resolves the names of RADIUS servers when it loads pg_hba.conf.
    let deadline: Deadline

    /// The result of one start of a trial server: its log output, and its exit status if it failed to start.
    struct TrialStartResult {
        let serverLog: String
        let failure: ChildProcess.Exit?
    }

    /// The logging settings of a trial server. Each message begins with the process type and the SQLSTATE,
    /// and no message is written to the member's server log.
    static let logging = TemporaryPostgresServer.messages + [("log_line_prefix", "%b %e ")]
    /// The settings that make a trial server use little memory, and prevent extensions from starting
    /// background workers.
    static let minimalResourceSettings = [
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

    /// Creates a temporary data directory for a trial server, runs `body` with its path, and then removes the
    /// directory.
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
        // backup_label is a FIFO that is never written to. The startup process opens this file before it
        // reads any WAL, and so blocks forever.
        let label = directory + "/backup_label"
        try system("mkfifo", label) { mkfifo(label, 0o600) }
        return try body(directory)
    }

    /// Removes a trial server's directory. If the postmaster was killed, it has left its lock file, its
    /// startup process and its System V shared memory segment behind, so these are removed too. The segment
    /// would otherwise leak, because only a new start in the same directory frees it, and the kernel allows
    /// only 4096 segments.
    private func remove(_ directory: String) throws {
        if let lock = PostmasterFile(in: directory) {
            if let segment = lock.sharedMemoryID, shmctl(segment, IPC_RMID, nil) != 0, errno != EINVAL {
                throw SystemError(call: "shmctl", code: errno, detail: directory)
            }
            try ProcessTable.killAll(inDirectory: directory, uid: geteuid(), until: .after(.seconds(5)))
        }
        try Files.removeTree(directory)
    }

    /// Reads the file at `path` until two consecutive reads return the same bytes. A single read of
    /// pg_control may see a partial write by the running server.
    private func steadyBytes(of path: String) throws(SystemError) -> [UInt8] {
        var bytes = try Files.readAll(path, limit: 1 << 16)
        while true {
            let again = try Files.readAll(path, limit: 1 << 16)
            if again == bytes { return bytes }
            bytes = again
        }
    }

    /// Returns the command-line arguments for a trial server in `directory`. If a setting appears twice,
    /// Postgres uses the later value.
    package func arguments(in directory: String, _ settings: [(String, String)]) -> [String] {
        let place = [("data_directory", directory), ("external_pid_file", directory + "/external.pid")]
        let statistics = TemporaryPostgresServer.ownStatistics(on: instance.version)
        return ["-D", directory]
            + ManagedSettings.asArguments(Self.logging + Self.isolation + settings + place + statistics)
    }

    /// Starts a trial server, waits until it is up or has failed, and then stops it.
    ///
    /// - Parameter visit: A function that runs while the server is up. During that time the server refuses
    ///   every login with the error `cannotConnectNow`.
    func run(in directory: String, _ settings: [(String, String)], visit: () -> Void = {}) throws
        -> TrialStartResult
    {
        if deadline.isPast { throw PostgresError(.timedOut, "the trial server") }
        let server = try TemporaryPostgresServer.start(
            instance, arguments(in: directory, Self.minimalResourceSettings + settings), keeping: 1 << 20)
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
        return TrialStartResult(serverLog: server.captured(.error), failure: cameUp ? nil : exit)
    }

    /// Returns the value that the setting `name` has in the member's configuration, as `postgres -C` reports
    /// it.
    func setting(_ name: String) throws -> String {
        let arguments = try ["-D", instance.dataDirectory] + ManagedSettings(instance: instance).arguments
        return try instance.run("postgres", arguments + ["-C", name], timeout: .seconds(3)).filter {
            !$0.isNewline
        }
    }
}
