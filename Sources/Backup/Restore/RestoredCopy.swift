internal import Config
internal import Platform
internal import Postgres

/// A restored data directory as a plain Postgres beside the cluster. Its own files keep it apart from the
/// cluster and from the outside world, whoever starts it.
public struct RestoredCopy {
    private let instance: PostgresInstance

    init(_ instance: PostgresInstance) { self.instance = instance }
    public init(of restore: Restore) { instance = restore.instance }

    var isolation: [(String, String)] {
        let always = [
            ("archive_mode", "off"), ("archive_command", ""), ("synchronous_standby_names", ""),
            ("primary_conninfo", ""), ("primary_slot_name", ""), ("ssl", "off"), ("cluster_name", "restored"),
            // No subscription takes changes from its publisher, and no extension runs its jobs.
            ("max_logical_replication_workers", "0"), ("max_worker_processes", "0"),
            // The machine's memory and log files are the member's.
            ("shared_buffers", "128MB"), ("huge_pages", "off"), ("logging_collector", "off"),
            ("log_destination", "stderr"), ("allow_in_place_tablespaces", "on"), ("unix_socket_group", ""),
            ("min_dynamic_shared_memory", "0"),
        ]
        // Subscriptions that are newer than the backup need a place for their progress.
        let origins = instance.version.major < 18 ? "max_replication_slots" : "max_active_replication_origins"
        return always + [(origins, "1000")] + PrivateServer.ownStatistics(on: instance.version)
    }

    public var logFile: String { instance.data("server.log") }
    public var controlProgram: String { instance.program("pg_ctl") }

    /// The directory of its unix socket; nil where the path does not fit into an address.
    public var socketDirectory: String? {
        let directory = instance.dataDirectory
        let fits = (directory + "/.s.PGSQL.65535").utf8.count <= SocketAddress.unixPathLimit
        return fits && !directory.contains("\"") ? directory : nil
    }

    /// Removes the agent's files, with their keys and passwords. What `matriarch config set` set stays.
    func dropAgentSettings() throws {
        let kept = [ClusterSettingsFile.name, "matriarch.restoring"]
        for name in try Files.list(instance.dataDirectory) where !kept.contains(name) {
            guard name.hasPrefix("matriarch.") || name.hasPrefix("matriarch_") else { continue }
            try Files.removeTree(instance.data(name))
        }
        try write(isolation)
    }

    /// Starts Postgres on 127.0.0.1, to outlive this process, and returns when it takes sessions.
    public func start(port: Int) throws {
        // The method md5 uses SCRAM for every role that has such a password.
        let hba = instance.data("pg_hba.conf")
        try Files.replace(hba, "local all all trust\nhost all all 127.0.0.1/32 md5\n")
        try Files.replace(instance.data("pg_ident.conf"), "")
        try write(
            isolation + paths() + [
                ("listen_addresses", "127.0.0.1"), ("port", String(port)),
                ("unix_socket_directories", socketDirectory.map { "\"\($0)\"" } ?? ""),
                ("unix_socket_permissions", "0700"),
            ])
        // The errors of an earlier attempt must not be taken for this one's.
        try Files.replace(logFile, "")
        // pg_ctl hands its arguments to a shell, and keeps them for a restart.
        let environment = PrivateServer.environment.merging(["PGDATA": instance.dataDirectory]) { $1 }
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

    /// Overrides the paths that postgresql.conf names. Otherwise the directory may be moved.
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

    /// postgresql.conf includes the agent's file last, and only ALTER SYSTEM would override that.
    private func write(_ settings: [(String, String)]) throws {
        let managed = ManagedSettings(instance: instance)
        let head = "# Written by matriarch restore.\ninclude_if_exists '\(ClusterSettingsFile.name)'\n"
        try Files.replace(managed.file, head + settings.map { "\($0) = \($1.asSettingValue)\n" }.joined())
        _ = try managed.cleanAutomaticFile(of: settings.map(\.0).contains)
    }
}
