internal import Glibc
internal import Platform

/// A throwaway data directory beside the member's own. Its server has no network and no background workers,
/// and only the agent's user can reach its socket.
struct ScratchCluster {
    let instance: PostgresInstance

    private static let programTimeout = Duration.seconds(3600)
    private static let startTimeout = Duration.seconds(60)
    private static let settings = [
        ("listen_addresses", ""), ("max_worker_processes", "0"), ("max_logical_replication_workers", "0"),
        ("autovacuum", "off"), ("max_wal_size", "64MB"), ("min_wal_size", "32MB"), ("lc_messages", "C"),
    ]

    static func place(beside member: PostgresInstance) -> String { member.dataDirectory + ".rehearsal" }

    /// Not in `place`, whose path may be too long for a socket.
    private static func sockets(of member: PostgresInstance) -> String {
        member.runtimeDirectory + "/rehearsal"
    }

    /// Also ends the servers that `pg_upgrade` has left running.
    static func removeAll(beside member: PostgresInstance) throws {
        let place = place(beside: member)
        if Files.isDirectory(place) {
            for path in try Files.list(place).map({ "\(place)/\($0)" }) where Files.isDirectory(path) {
                try endServer(in: path)
            }
        }
        try Files.removeTree(sockets(of: member))
        try Files.removeTree(place)
    }

    /// A server that is told to quit releases its shared memory. One that is killed does not.
    private static func endServer(in directory: String) throws {
        let deadline = Deadline.after(startTimeout)
        for process in try ProcessTable.processes(inDirectory: directory)
        where ProcessTable.program(process.pid)?.path.hasSuffix("/postgres") == true {
            try ProcessHandle(process)?.signal(SIGQUIT)
        }
        while try !ProcessTable.processes(inDirectory: directory).isEmpty, !Deadline.isPast(deadline) {
            Deadline.pause(.milliseconds(20))
        }
        _ = try ProcessTable.killAll(
            inDirectory: directory, uid: OwnUser.uid, until: Deadline.after(startTimeout))
    }

    /// Runs `initdb` as it was run for the source.
    init(_ name: String, beside member: PostgresInstance, programs: String, like source: UpgradeSource) throws
    {
        let (place, sockets) = (Self.place(beside: member), Self.sockets(of: member))
        for directory in [place, sockets] { try Files.makeDirectory(directory) }
        instance = PostgresInstance(
            dataDirectory: "\(place)/\(name)", binDirectory: programs, runtimeDirectory: sockets,
            socketDirectory: sockets, port: member.port, listenAddresses: "", clusterName: name,
            adminRole: source.firstRole)
        let without = instance.version.has(.checksumsByDefault) ? ["--no-data-checksums"] : []
        try run(
            "initdb",
            ["-D", instance.dataDirectory, "-U", source.firstRole, "--auth=trust", "--no-sync"]
                + source.locale
                + (source.hasChecksums ? ["--data-checksums"] : without))
        let lines = source.neededSettings + Self.settings.map { SettingLine($0, $1) }
        _ = try Files.append(instance.data("postgresql.conf"), SettingLine.text(of: lines))
    }

    var parameters: [String: String] {
        [
            "host": instance.socketDirectory, "port": String(instance.port), "user": instance.adminRole,
            "dbname": "postgres", "options": SessionOptions.superuser(on: instance.version),
        ]
    }

    /// Starts the server, and stops it cleanly after `work`.
    func running<Result>(_ work: (Session) throws -> Result) throws -> Result {
        let arguments =
            ["-D", instance.dataDirectory, "-F", "-p", String(instance.port), "-k", instance.socketDirectory]
        let server = try spawn("postgres", arguments, deathSignal: SIGQUIT)
        let result = Swift.Result { try work(try awaitSession(of: server)) }
        try server.signal(SIGINT)
        let exit = server.wait(until: Deadline.after(Self.startTimeout))
        let value = try result.get()
        guard exit?.isSuccess == true else { throw failure(of: server, "stopping a trial server") }
        return value
    }

    private func awaitSession(of server: ChildProcess) throws -> Session {
        let deadline = Deadline.after(Self.startTimeout)
        while server.wait(until: Deadline.after(.milliseconds(20))) == nil {
            do { return try Session.open(parameters, until: deadline) } catch {
                if Deadline.isPast(deadline) { throw error }
            }
        }
        throw failure(of: server, "starting PostgreSQL \(instance.version.major)")
    }

    private func failure(of server: ChildProcess, _ doing: String) -> PostgresError {
        .refused(doing, PostgresInstance.lastLines(server.captured(.error)))
    }

    /// Runs one of this version's programs to its end. It ends with the agent too.
    func attempt(_ name: String, _ arguments: [String]) throws -> (isSuccess: Bool, said: String) {
        let child = try spawn(name, arguments, deathSignal: SIGKILL)
        guard let exit = child.wait(until: Deadline.after(Self.programTimeout)) else {
            try child.signal(SIGKILL)
            _ = child.wait(until: Deadline.after(Self.startTimeout))
            throw PostgresError(.timedOut, name)
        }
        return (exit.isSuccess, child.captured(.output) + child.captured(.error))
    }

    /// - Returns: what the program said.
    @discardableResult
    func run(_ name: String, _ arguments: [String]) throws -> String {
        let (isSuccess, said) = try attempt(name, arguments)
        guard isSuccess else { throw PostgresError.refused(name, PostgresInstance.lastLines(said)) }
        return said
    }

    private func spawn(_ name: String, _ arguments: [String], deathSignal: Int32) throws -> ChildProcess {
        // A trial server must not speak to systemd in the agent's name.
        try ChildProcess.spawn(
            executable: instance.program(name), arguments: arguments,
            environment: PostgresInstance.plainEnvironment.filter { $0.key != "NOTIFY_SOCKET" },
            workingDirectory: Files.directory(of: instance.dataDirectory),
            standardOutput: .capture(limit: 1 << 16), standardError: .capture(limit: 1 << 16),
            deathSignal: deathSignal)
    }
}
