internal import Config
internal import Platform
internal import Postgres

/// Configures and runs a restored data directory as a standalone Postgres, next to the cluster. The settings
/// that isolate it from the cluster and from other systems are written into its own configuration files, so
/// they apply no matter who starts it.
public struct RestoredCopy {
    private let instance: PostgresInstance

    init(_ instance: PostgresInstance) { self.instance = instance }
    public init(of restore: Restore) { instance = restore.instance }

    var isolation: [(String, String)] {
        let always = [
            ("archive_mode", "off"), ("archive_command", ""), ("synchronous_standby_names", ""),
            ("primary_conninfo", ""), ("primary_slot_name", ""), ("ssl", "off"), ("cluster_name", "restored"),
            // Without workers, no subscription consumes changes from its publisher, and no extension runs its
            // background jobs.
            ("max_logical_replication_workers", "0"), ("max_worker_processes", "0"),
            // The copy must not take the memory of a member on the same machine, or write to that member's
            // log files.
            ("shared_buffers", "128MB"), ("huge_pages", "off"), ("logging_collector", "off"),
            ("log_destination", "stderr"), ("allow_in_place_tablespaces", "on"), ("unix_socket_group", ""),
            ("min_dynamic_shared_memory", "0"),
        ]
        // Each subscription needs a replication origin to track its progress, including subscriptions that
        // were created after the backup.
        let origins = instance.version.major < 18 ? "max_replication_slots" : "max_active_replication_origins"
        return always + [(origins, "1000")] + TemporaryPostgresServer.ownStatistics(on: instance.version)
    }

    public var logFile: String { instance.data("server.log") }
    public var controlProgram: String { instance.program("pg_ctl") }

    /// The directory for the restored server's Unix socket, which is the data directory. It is nil if that
    /// path is too long for a socket address, or contains a double quote.
    public var socketDirectory: String? {
        let directory = instance.dataDirectory
        let fits = (directory + "/.s.PGSQL.65535").utf8.count <= SocketAddress.unixPathLimit
        return fits && !directory.contains("\"") ? directory : nil
    }

    /// Removes the agent's files, which contain keys and passwords, from the restored directory, and writes
    /// the isolation settings. Parameters that were set with `matriarch config set` are kept.
    func dropAgentSettings() throws {
        let kept = [ClusterSettingsFile.name, "matriarch.restoring"]
        for name in try Files.list(instance.dataDirectory) where !kept.contains(name) {
            guard name.hasPrefix("matriarch.") || name.hasPrefix("matriarch_") else { continue }
            try Files.removeTree(instance.data(name))
        }
        try write(isolation)
    }

    /// Starts Postgres listening on 127.0.0.1, and returns when it accepts connections. Postgres keeps
    /// running after this process exits.
    public func start(port: Int) throws {
        // The method `md5` also works for roles with a SCRAM password: Postgres then uses SCRAM
        // automatically.
        let hba = instance.data("pg_hba.conf")
        try Files.replace(hba, "local all all trust\nhost all all 127.0.0.1/32 md5\n")
        try Files.replace(instance.data("pg_ident.conf"), "")
        try write(
            isolation + paths() + [
                ("listen_addresses", "127.0.0.1"), ("port", String(port)),
                ("unix_socket_directories", socketDirectory.map { "\"\($0)\"" } ?? ""),
                ("unix_socket_permissions", "0700"),
            ])
        // The log is emptied, so that errors from an earlier attempt are not reported as errors of this
        // start.
        try Files.replace(logFile, "")
        // The data directory is passed in PGDATA instead of as an argument, because pg_ctl passes its
        // arguments through a shell and saves them for a later restart.
        let environment = TemporaryPostgresServer.environment.merging(["PGDATA": instance.dataDirectory]) {
            $1
        }
        let starter = try ChildProcess.spawn(
            executable: controlProgram,
            arguments: ["start", "-s", "-t", "600", "-l", "server.log"],
            environment: environment, workingDirectory: instance.dataDirectory, standardOutput: .discard,
            standardError: .discard)
        guard starter.wait()?.isSuccess != true else { return }
        try stop()
        let said = PostgresInstance.errorLines((try? Files.readText(logFile)) ?? "pg_ctl failed")
        throw BackupError("the restored Postgres did not start: \(said) (log: \(logFile))")
    }

    /// Returns overrides that point the file locations in postgresql.conf into the restored directory.
    /// Locations that postgresql.conf does not set get no override, so that the directory can still be moved
    /// later.
    private func paths() -> [(String, String)] {
        let named = SettingLine.operatorValues(in: instance.data("postgresql.conf"))
        let own = [
            ("data_directory", instance.dataDirectory), ("hba_file", instance.data("pg_hba.conf")),
            ("ident_file", instance.data("pg_ident.conf")),
            ("external_pid_file", instance.data("server.pid")),
        ]
        return own.filter { key, _ in named[key] != nil }
    }

    public func stop() throws {
        guard Postmaster.find(instance) != nil else { return }
        _ = try instance.run(
            "pg_ctl", ["stop", "-m", "immediate", "-D", instance.dataDirectory], timeout: .seconds(70))
    }

    /// Writes `settings` into the agent's settings file, which postgresql.conf includes last. Only ALTER
    /// SYSTEM could override that file, so the same parameters are also removed from postgresql.auto.conf.
    private func write(_ settings: [(String, String)]) throws {
        let managed = ManagedSettings(instance: instance)
        let head = "# Written by matriarch restore.\ninclude_if_exists '\(ClusterSettingsFile.name)'\n"
        try Files.replace(managed.file, head + settings.map { "\($0) = \($1.asSettingValue)\n" }.joined())
        _ = try managed.cleanAutomaticFile(of: settings.map(\.0).contains)
    }
}
