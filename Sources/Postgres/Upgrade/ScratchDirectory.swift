internal import Glibc
internal import Platform

/// A working directory next to the member's data directory, for temporary Postgres servers and programs such
/// as `pg_upgrade`. The guard, the process that supervises the member's own Postgres, does not know these
/// processes, so this type terminates them itself.
struct ScratchDirectory {
    let directory: String
    /// The directory for the Unix sockets of the temporary servers. It is not inside `directory`, whose path
    /// may be too long for a socket.
    let sockets: String
    let logDirectory: String?

    private static let endTimeout = Duration.seconds(60)

    init(_ scratch: PostgresInstance.ScratchDirectoryKind, beside member: PostgresInstance) {
        directory = member.directory(of: scratch)
        sockets = "\(member.runtimeDirectory)/\(scratch.rawValue)"
        logDirectory = member.logDirectory
    }

    func remove() throws {
        try endProcesses()
        try Files.removeTree(sockets)
        try Files.removeTree(directory)
    }

    /// Terminates the processes that `pg_upgrade` has left running. Its helper programs, which run in
    /// `directory` itself, are terminated first, because they might still start a server in a subdirectory.
    func endProcesses() throws {
        guard Files.isDirectory(directory) else { return }
        try Self.endServer(in: directory)
        for path in try Files.list(directory).map({ "\(directory)/\($0)" }) where Files.isDirectory(path) {
            try Self.endServer(in: path)
        }
    }

    /// Terminates all processes whose working directory is `directory`. Postgres processes first get SIGQUIT
    /// and time to exit, because a server that is killed with SIGKILL does not release its shared memory.
    static func endServer(in directory: String) throws {
        func servers() throws -> [ProcessTable.Entry] {
            try ProcessTable.processes(inDirectory: directory).filter {
                ProcessTable.program($0.pid)?.path.hasSuffix("/postgres") == true
            }
        }
        for process in try servers() { try ProcessHandle(process)?.signal(SIGQUIT) }
        try Deadline.poll(for: endTimeout, every: .milliseconds(20)) { try servers().isEmpty }
        _ = try ProcessTable.killAll(inDirectory: directory, uid: CurrentUser.uid, until: .after(endTimeout))
    }
}
