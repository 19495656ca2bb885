internal import Config
internal import Platform
internal import Postgres

/// Reads the settings of the server that `matriarch adopt` takes over, and rewrites them as a postgresql.conf
/// and a postgresql.auto.conf that include no other files.
struct AdoptedSettings {
    /// The parameters for file locations. They are removed, because the agent decides where these files are.
    static let pathKeys: Set = [
        "config_file", "data_directory", "hba_file", "ident_file", "external_pid_file",
        "stats_temp_directory",
    ]
    /// The parameters for replication and recovery. They are removed, because the agent decides which server
    /// a standby follows, which standbys are synchronous, and when recovery ends.
    private static let replicationKeys: Set = [
        "primary_conninfo", "primary_slot_name", "synchronous_standby_names", "restore_command",
        "archive_cleanup_command", "recovery_end_command", "promote_trigger_file", "recovery_target",
        "recovery_target_name", "recovery_target_time", "recovery_target_xid", "recovery_target_lsn",
        "recovery_target_inclusive", "recovery_target_action", "recovery_target_timeline",
    ]
    static let droppedKeys = pathKeys.union(replicationKeys)
    /// The parameters whose value is the path of a file or directory. Such a path may be relative to the data
    /// directory.
    static let fileKeys: Set = [
        "ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_crl_dir", "ssl_dh_params_file",
        "krb_server_keyfile", "log_directory",
    ]
    /// The parameters for which the agent only supplies a default. A value that the operator has set on the
    /// old server is kept.
    private static let defaults = [
        "password_encryption", "tcp_keepalives_count", "tcp_keepalives_idle",
        "tcp_keepalives_interval",
    ]
    /// The minimum `max_wal_senders` for adopted data, which is Postgres' default. The agent's usual, higher
    /// value on the primary would pause WAL replay on standbys that have not been adopted yet.
    private static let leastWALSenders = 10
    /// The number of replication slots needed for members and base backups, in addition to the existing
    /// slots. If fewer than `least` would be free, `max_replication_slots` is raised so that `ample` are
    /// free.
    private static let spareSlots = (least: 20, ample: ManagedSettings.walSenders)

    let server: PreAdoptionServer
    let place: AdoptedDirectoryMove
    /// The path of the old server's main configuration file (`config_file`).
    let file: String
    /// Maps each parameter that is set in a configuration file or on the command line to its effective value,
    /// exactly as it is written there.
    let assigned: [String: String]
    private(set) var kept = PreservedAdoptedSettings()
    private let main: [SettingLine]
    private let automatic: [SettingLine]

    private var old: PostgresInstance { place.old }

    init(_ server: PreAdoptionServer, _ place: AdoptedDirectoryMove) throws {
        (self.server, self.place) = (server, place)
        file = try server.settingsFile()
        // Postgres parses the files first, because it reports a syntax error with its file name and line
        // number.
        _ = try server.configured("port", by: file)
        func lines(_ path: String) throws -> [SettingLine] {
            try SettingLine.flattened(
                SettingLine.all(in: SavedOriginalConfigFiles(old: place.old).original(of: path)), of: path)
        }
        let altered = place.old.data("postgresql.auto.conf")
        main = try lines(file)
        automatic = try Files.exists(altered) ? lines(altered) : []
        assigned = (main + automatic + server.options.map { SettingLine($0.name, $0.value) }).values
        kept = try keptSettings()
    }

    /// Returns the value of the parameter `name` that the old server would use if it were started now.
    func configured(_ name: String) throws -> String { try server.configured(name, by: file) }

    func number(_ name: String) throws -> Int {
        guard let number = Int(try configured(name)) else {
            throw PostgresError.refused("reading \(file)", "\(name) is not a number")
        }
        return number
    }

    private func keptSettings() throws -> PreservedAdoptedSettings {
        var kept = PreservedAdoptedSettings()
        for name in Self.defaults { kept.values[name] = assigned[name] }
        let floors = [
            "wal_keep_size": ManagedSettings.keptMegabytes,
            "superuser_reserved_connections": ManagedSettings.reservedConnections,
        ]
        for (name, floor) in floors where assigned[name] != nil {
            let own = try number(name)
            if own > floor { kept.values[name] = String(own) }
        }
        kept.values["max_wal_senders"] = String(Self.leastWALSenders)
        let slots = try PostgresFiles.names(in: old.data("pg_replslot"), as: "pg_replslot").count
        if try slots + Self.spareSlots.least > max(ManagedSettings.slots, number("max_replication_slots")) {
            kept.values["max_replication_slots"] = String(slots + Self.spareSlots.ample)
        }
        return kept
    }

    /// Returns a new value for the path parameter `name` that still points to the same file after the data
    /// directory has moved. Returns nil if the old value needs no change.
    func relocated(_ name: String) -> String? {
        guard Self.fileKeys.contains(name), let value = assigned[name], !place.stays else { return nil }
        if value.hasPrefix(old.dataDirectory + "/") {
            return String(value.dropFirst(old.dataDirectory.count + 1))
        }
        guard value.hasPrefix("../") else { return nil }
        var (directory, rest) = (old.dataDirectory, value[...])
        while rest.hasPrefix("../") {
            (directory, rest) = (Files.directory(of: directory), rest.dropFirst(3))
        }
        return (directory == "/" ? "/" : directory + "/") + rest
    }

    /// Whether Postgres looks for `pg_hosts.conf` in its default location, next to the configuration files.
    /// From PostgreSQL 19 on, that file selects the TLS certificate for each host name.
    var hasDefaultHostsFile: Bool { old.version.major >= 19 && assigned["hosts_file"] == nil }

    /// Returns the reasons why Postgres would not work with these settings under an agent, each with its
    /// remedy.
    func obstacles() throws -> [String] {
        let replaced = Self.droppedKeys.union(Self.fileKeys).union(ManagedSettings.managedKeys)
        var found = assigned.filter { !replaced.contains($0.key) && place.isBrokenByMove($0.value) }.keys
            .sorted()
            .map { place.obstacle("a path in \($0)") }
        let reserved =
            try (kept.number("superuser_reserved_connections") ?? ManagedSettings.reservedConnections)
            + (assigned["reserved_connections"] == nil ? 0 : number("reserved_connections"))
        if try number("max_connections") <= reserved {
            found.append(
                "max_connections is too low: raise it above \(reserved), the number of connections "
                    + "that will be reserved")
        }
        if OperatorTLSSettings.isTrue(assigned["db_user_namespace"]) {
            found.append(
                "db_user_namespace changes the name of every role, so the agent could not log in: turn it off"
            )
        }
        if hasDefaultHostsFile, OperatorTLSSettings.isTrue(assigned["ssl_sni"]),
            server.defaultDirectory != old.dataDirectory
        {
            found.append(
                "ssl_sni is on, but Postgres would no longer read "
                    + "\(server.defaultDirectory)/pg_hosts.conf after the adoption: set hosts_file to that "
                    + "path")
        }
        if server.postmaster == nil,
            let library = SharedLibraryLocator(old, path: assigned["dynamic_library_path"])
                .missing(in: assigned["shared_preload_libraries"] ?? "").first
        {
            found.append(
                "shared_preload_libraries names \(library), which is not installed here: install its package")
        }
        return found
    }

    func write() throws {
        // Some values are moved to the end of postgresql.conf and removed from postgresql.auto.conf.
        // Otherwise ALTER SYSTEM would override the values from the old command line, and the values of
        // agent-managed parameters would be lost when the agent removes them from postgresql.auto.conf.
        let moved = assigned.keys.filter { name in
            server.options.contains { $0.name == name } || relocated(name) != nil
                || (ManagedSettings.managedKeys.contains(name) && automatic.contains { $0.name == name })
        }
        let last = moved.filter { !Self.droppedKeys.contains($0) }.sorted().map {
            SettingLine($0, relocated($0) ?? assigned[$0] ?? "")
        }
        let heading = SettingLine(
            comment: "From the former command line or ALTER SYSTEM, and paths that moved:")
        let lines = main.commentingOut(Self.droppedKeys) + (last.isEmpty ? [] : [heading] + last)
        try Files.replaceDurably(old.data("postgresql.conf"), SettingLine.text(of: lines))
        let gone = Self.droppedKeys.union(moved)
        try Files.replaceDurably(
            old.data("postgresql.auto.conf"),
            SettingLine.text(of: automatic.filter { $0.name.map(gone.contains) != true }))
        try kept.write(in: old)
    }
}
