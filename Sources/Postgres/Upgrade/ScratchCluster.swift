internal import Config
internal import Glibc
internal import Platform

/// A data directory in a `ScratchPlace`. Its server has no network and no background workers, and only the
/// agent's user can reach its socket.
struct ScratchCluster {
    let instance: PostgresInstance

    private static let programTimeout = Duration.seconds(3600)
    private static let startTimeout = Duration.seconds(60)
    /// With the name of its log it fits into a finding and into the document.
    private static let longestFailure = 750
    static let quietSettings = [
        ("listen_addresses", ""), ("max_worker_processes", "0"), ("max_logical_replication_workers", "0"),
        ("autovacuum", "off"), ("lc_messages", "C"),
    ].map { SettingLine($0, $1) }

    private var place: String { Files.directory(of: instance.dataDirectory) }

    /// Makes nothing but the place's directories.
    init(_ name: String, in place: ScratchPlace, programs: String, port: Int, role: String) throws {
        for directory in [place.directory, place.sockets] { try Files.makeDirectory(directory) }
        var instance = PostgresInstance(
            dataDirectory: "\(place.directory)/\(name)", binDirectory: programs,
            runtimeDirectory: place.sockets, socketDirectory: place.sockets, port: port, listenAddresses: "",
            clusterName: name, adminRole: role)
        instance.logDirectory = place.logDirectory
        self.instance = instance
    }

    /// An empty cluster for a rehearsal, which keeps little WAL.
    init(_ name: String, beside member: PostgresInstance, programs: String, like source: UpgradeSource) throws
    {
        try self.init(
            name, in: UpgradeCheck(member).place, programs: programs, port: member.port,
            role: source.firstRole)
        let small = [SettingLine("max_wal_size", "64MB"), SettingLine("min_wal_size", "32MB")]
        try initialize(like: source, settings: source.neededSettings + Self.quietSettings + small)
    }

    /// Runs `initdb` as it was run for the source.
    func initialize(like source: UpgradeSource, settings: [SettingLine], _ arguments: [String] = []) throws {
        let without = instance.version.has(.checksumsByDefault) ? ["--no-data-checksums"] : []
        try run(
            "initdb",
            ["-D", instance.dataDirectory, "-U", source.firstRole, "--auth=trust", "--no-sync"] + arguments
                + source.locale + (source.hasChecksums ? ["--data-checksums"] : without))
        _ = try Files.append(instance.data("postgresql.conf"), SettingLine.text(of: settings))
    }

    var parameters: [String: String] {
        [
            "host": instance.socketDirectory, "port": String(instance.port), "user": instance.adminRole,
            "dbname": "postgres", "options": SessionOptions.superuser(on: instance.version),
        ]
    }

    /// Starts the server, and stops it cleanly after `work`.
    func running<Result>(_ work: (Connection) throws -> Result) throws -> Result {
        let arguments =
            ["-D", instance.dataDirectory, "-F", "-p", String(instance.port), "-k", instance.socketDirectory]
        let server = try PrivateServer.start(instance, arguments)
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

    /// - Returns: what the program said.
    @discardableResult
    func run(_ name: String, _ arguments: [String]) throws -> String {
        let (isSuccess, said) = try instance.attempt(name, arguments, within: Self.programTimeout)
        guard isSuccess else {
            throw PostgresError.refused(name, instance.cause(ofFailed: name, saying: said))
        }
        return said
    }

    enum Outcome {
        case succeeded(UpgradeOutput)
        case failed(String)
    }

    /// Runs `pg_upgrade --link` into this cluster, without a flush. It takes as long as the schema needs.
    ///
    /// - Parameters:
    ///   - old: the old data directory, or a directory with its settings.
    ///   - member: the Postgres with the old programs.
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
        // Without `--retain`, pg_upgrade would delete the files that its warnings name.
        let output = try UpgradeOutput(said, in: place)
        try Files.removeTree(instance.data("pg_upgrade_output.d"))
        return .succeeded(output)
    }

    static let jobs = min(max(2, sysconf(Int32(_SC_NPROCESSORS_ONLN))), 16)

    /// What `pg_upgrade` said after its last step that went well, and the files that it points to. Those are
    /// gone when the operator reads this, so they go into the kept log.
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

    /// `pg_restore` names the database, the object and the error, and then prints the whole statement.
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
    /// Runs one of Postgres' programs beside the data directory to its end. It ends with the agent too.
    ///
    /// - Parameter options: the `SessionOptions` for a program that takes no connection string.
    func attempt(
        _ name: String, _ arguments: [String], options: String? = nil, within limit: Duration?,
        _ cancellation: Cancellation? = nil, onOutput: @escaping (ArraySlice<UInt8>) -> Void = { _ in }
    ) throws -> (isSuccess: Bool, said: String) {
        var environment = PrivateServer.environment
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
