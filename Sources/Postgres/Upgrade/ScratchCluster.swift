internal import Config
internal import Glibc
internal import Platform

/// A Postgres data directory that the agent creates in a working directory (`ScratchDirectory`) for a major
/// upgrade or for a trial of one. When its server runs, it has no TCP port and no background workers, and
/// only the agent's user can reach its Unix socket.
struct ScratchCluster {
    let instance: PostgresInstance

    private static let programTimeout = Duration.seconds(3600)
    private static let startTimeout = Duration.seconds(60)
    /// The maximum length, in characters, of pg_upgrade's error message. Together with the path of the log
    /// file, the message must fit into a `Finding` and into the cluster's shared state.
    private static let longestFailure = 750
    static let quietSettings = [
        ("listen_addresses", ""), ("max_worker_processes", "0"), ("max_logical_replication_workers", "0"),
        ("autovacuum", "off"), ("lc_messages", "C"),
    ].map { SettingLine($0, $1) }

    private var place: String { Files.directory(of: instance.dataDirectory) }

    /// Creates the working directory and the socket directory of `place`. The data directory itself is
    /// created later, by `initialize`.
    init(_ name: String, in place: ScratchDirectory, programs: String, port: Int, role: String) throws {
        for directory in [place.directory, place.sockets] { try Files.makeDirectory(directory) }
        var instance = PostgresInstance(
            dataDirectory: "\(place.directory)/\(name)", binDirectory: programs,
            runtimeDirectory: place.sockets, socketDirectory: place.sockets, port: port, listenAddresses: "",
            clusterName: name, adminRole: role)
        instance.logDirectory = place.logDirectory
        self.instance = instance
    }

    /// Creates and initializes an empty cluster for a trial of the upgrade. The cluster is configured to keep
    /// little WAL.
    init(_ name: String, beside member: PostgresInstance, programs: String, like source: OldClusterProperties)
        throws
    {
        try self.init(
            name, in: UpgradeCheck(member).place, programs: programs, port: member.port,
            role: source.bootstrapSuperuserName)
        let small = [SettingLine("max_wal_size", "64MB"), SettingLine("min_wal_size", "32MB")]
        try initialize(like: source, settings: source.neededSettings + Self.quietSettings + small)
    }

    /// Runs `initdb` with the same superuser, encoding, locale and checksum setting as the cluster that is
    /// being upgraded, and appends `settings` to `postgresql.conf`.
    func initialize(like source: OldClusterProperties, settings: [SettingLine], _ arguments: [String] = [])
        throws
    {
        let without = instance.version.has(.checksumsByDefault) ? ["--no-data-checksums"] : []
        try run(
            "initdb",
            ["-D", instance.dataDirectory, "-U", source.bootstrapSuperuserName, "--auth=trust", "--no-sync"]
                + arguments
                + source.locale + (source.hasChecksums ? ["--data-checksums"] : without))
        _ = try Files.append(instance.data("postgresql.conf"), SettingLine.text(of: settings))
    }

    var parameters: [String: String] {
        [
            "host": instance.socketDirectory, "port": String(instance.port), "user": instance.adminRole,
            "dbname": "postgres", "options": SessionOptions.superuser(on: instance.version),
        ]
    }

    /// Starts the server, calls `work` with a session on the server, and then shuts the server down cleanly.
    func running<Result>(_ work: (Connection) throws -> Result) throws -> Result {
        let arguments =
            ["-D", instance.dataDirectory, "-F", "-p", String(instance.port), "-k", instance.socketDirectory]
        let server = try TemporaryPostgresServer.start(instance, arguments)
        let result = Swift.Result { try work(try awaitSession(of: server)) }
        let exit = try server.stop(by: SIGINT, within: Self.startTimeout)
        let value = try result.get()
        guard exit?.isSuccess == true else { throw failure(of: server, "stopping a temporary test server") }
        return value
    }

    private func awaitSession(of server: ChildProcess) throws -> Connection {
        let deadline = Deadline.after(Self.startTimeout)
        while server.wait(until: .after(.milliseconds(20))) == nil {
            do { return try Connection.open(parameters, until: deadline) } catch {
                if deadline.isPast { throw error }
            }
        }
        throw failure(of: server, "starting PostgreSQL \(instance.version.major)")
    }

    private func failure(of server: ChildProcess, _ doing: String) -> PostgresError {
        .refused(doing, instance.cause(ofFailed: "postgres", saying: server.captured(.error)))
    }

    /// Runs the Postgres program `name` from this cluster's bin directory, and throws if the program fails.
    ///
    /// - Returns: The program's standard output, followed by its standard error.
    @discardableResult
    func run(_ name: String, _ arguments: [String]) throws -> String {
        let (isSuccess, said) = try instance.attempt(name, arguments, within: Self.programTimeout)
        guard isSuccess else {
            throw PostgresError.refused(name, instance.cause(ofFailed: name, saying: said))
        }
        return said
    }

    /// The result of a run of `pg_upgrade`: its output, or its error message.
    enum Outcome {
        case succeeded(UpgradeOutput)
        case failed(String)
    }

    /// Runs `pg_upgrade --link` with this cluster as the target, without flushing the result to disk. There
    /// is no timeout, because the duration depends on the size of the schema.
    ///
    /// - Parameters:
    ///   - old: The old data directory, or a configuration directory that points to it.
    ///   - member: The Postgres instance whose bin directory has the old version's programs.
    func upgrade(from old: String, of member: PostgresInstance, _ cancellation: Cancellation? = nil) throws
        -> Outcome
    {
        let (programs, options) = (member.binDirectory, SessionOptions.ofUpgrade(from: member.version))
        let (isSuccess, said) = try instance.attempt(
            "pg_upgrade",
            [
                "--link", "--no-sync", "--retain", "--jobs=\(Self.jobs)", "--username=\(instance.adminRole)",
                "--socketdir=\(instance.socketDirectory)", "--old-bindir=\(programs)", "--old-datadir=\(old)",
                "--new-bindir=\(instance.binDirectory)", "--new-datadir=\(instance.dataDirectory)",
            ], options: options, within: nil, cancellation)
        guard isSuccess else { return .failed(try upgradeFailure(said)) }
        // pg_upgrade ran with `--retain`, because it would otherwise delete the files that its warnings refer
        // to. Read those files now, and then remove them.
        let output = try UpgradeOutput(said, in: place)
        try Files.removeTree(instance.data("pg_upgrade_output.d"))
        return .succeeded(output)
    }

    static let jobs = min(max(2, sysconf(Int32(_SC_NPROCESSORS_ONLN))), 16)

    /// Builds the error message for a failed `pg_upgrade` from its output after the last successful step. The
    /// files that the output refers to will be gone when the operator reads the message. So an excerpt of
    /// each file is put into the message, and the full content is saved in a log file.
    private func upgradeFailure(_ said: String) throws -> String {
        let lines = said.split(separator: "\n").reversed().prefix { !$0.hasSuffix(" ok") }.reversed()
        var (text, log) = (lines.filter { $0 != "Failure, exiting" }.joined(separator: " "), said)
        for name in Set(text.matches(of: #/[^\s"]+\.(?:txt|log)/#).map(\.0)).sorted() {
            let path = name.hasPrefix("/") ? String(name) : "\(place)/\(name)"
            guard Files.exists(path) else { continue }
            let content = try Files.readText(path, limit: 64 << 20)
            let shown =
                path.hasSuffix(".txt")
                ? content.split(separator: "\n").prefix(20).joined(separator: "; ") : Self.cause(in: content)
            text = text.replacing(name, with: "[\(shown)]")
            log += "\n\(name):\n\(content)"
        }
        let words = text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        return words.prefix(Self.longestFailure) + instance.keepLog(of: "pg_upgrade", log)
    }

    /// Extracts the cause of a failure from one of pg_upgrade's log files. If `pg_restore` failed, the result
    /// has the object, the database and the error, but not the full SQL statement that follows them in the
    /// log.
    private static func cause(in log: String) -> String {
        guard let error = log.firstMatch(of: #/pg_restore: error: (?:could not execute query: )?(.*)/#) else {
            return PostgresInstance.errorLines(log)
        }
        let before = log[..<error.range.lowerBound]
        let object = before.matches(of: #/pg_restore: creating (.*)/#).last?.1
        let database = before.matches(of: #/connecting to new database (".*")/#).last?.1
        return [object.map(String.init), database.map { "in database \($0)" }].compactMap { $0 }
            .joined(separator: " ") + ": \(error.1)"
    }
}

extension PostgresInstance {
    /// Runs one of Postgres' programs in the parent directory of the data directory, and waits for it to
    /// exit. The program is killed if the agent exits.
    ///
    /// - Parameter options: The value for `PGOPTIONS`. It passes `SessionOptions` to a program that takes no
    ///   connection string.
    func attempt(
        _ name: String, _ arguments: [String], options: String? = nil, within limit: Duration?,
        _ cancellation: Cancellation? = nil, onOutput: @escaping (ArraySlice<UInt8>) -> Void = { _ in }
    ) throws -> (isSuccess: Bool, said: String) {
        var environment = TemporaryPostgresServer.environment
        environment["PGOPTIONS"] = options
        let child = try ChildProcess.spawn(
            executable: program(name), arguments: arguments, environment: environment,
            workingDirectory: Files.directory(of: dataDirectory),
            standardOutput: .capture(limit: 1 << 16), standardError: .capture(limit: 1 << 16),
            deathSignal: SIGKILL)
        let exit = try child.finish(
            until: limit.map(Deadline.after) ?? .never, stopping: (SIGKILL, .seconds(5)),
            isWanted: { cancellation?.isCancelled != true }, onOutput: { onOutput($1) })
        if let exit { return (exit.isSuccess, child.captured(.output) + child.captured(.error)) }
        try cancellation?.check(name)
        throw PostgresError(.timedOut, name)
    }
}
