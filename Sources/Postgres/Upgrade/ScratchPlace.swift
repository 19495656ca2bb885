internal import Glibc
internal import Platform

/// A directory beside the member's data directory, for servers and programs that the guard does not know.
struct ScratchPlace {
    let directory: String
    /// Not in `directory`, whose path may be too long for a socket.
    let sockets: String
    let logDirectory: String?

    private static let endTimeout = Duration.seconds(60)

    init(_ scratch: PostgresInstance.Scratch, beside member: PostgresInstance) {
        directory = member.directory(of: scratch)
        sockets = "\(member.runtimeDirectory)/\(scratch.rawValue)"
        logDirectory = member.logDirectory
    }

    func remove() throws {
        try endProcesses()
        try Files.removeTree(sockets)
        try Files.removeTree(directory)
    }

    /// Ends what `pg_upgrade` has left running: first its helpers, which might yet start a server.
    func endProcesses() throws {
        guard Files.isDirectory(directory) else { return }
        try Self.endServer(in: directory)
        for path in try Files.list(directory).map({ "\(directory)/\($0)" }) where Files.isDirectory(path) {
            try Self.endServer(in: path)
        }
    }

    /// A server that is told to quit releases its shared memory. One that is killed does not.
    static func endServer(in directory: String) throws {
        func servers() throws -> [ProcessTable.Entry] {
            try ProcessTable.processes(inDirectory: directory).filter {
                ProcessTable.program($0.pid)?.path.hasSuffix("/postgres") == true
            }
        }
        for process in try servers() { try ProcessHandle(process)?.signal(SIGQUIT) }
        try Deadline.poll(for: endTimeout, every: .milliseconds(20)) { try servers().isEmpty }
        _ = try ProcessTable.killAll(inDirectory: directory, uid: OwnUser.uid, until: .after(endTimeout))
    }
}
