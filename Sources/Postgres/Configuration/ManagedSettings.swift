internal import Config
internal import Consensus
package import Platform
package import Supervision

/// The Postgres settings that the agent controls because the cluster depends on them
/// (docs/internals/settings.md).
///
/// Reloadable settings are in the agent's file, matriarch.conf, which the last line of postgresql.conf
/// includes. Settings that no configuration file may override are passed on the postmaster's command line.
package struct ManagedSettings {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    package static let fileName = "matriarch.conf"
    private static let includeLine = "include 'matriarch.conf'  # matriarchd's settings; keep this line last"

    package var file: String { instance.data(Self.fileName) }

    /// The minimum for `max_wal_senders`. Like `slots`, the minimum for `max_replication_slots`, it allows
    /// one for each of the up to `Node.memberLimit` members, and leaves the rest for base backups and the
    /// users' own replication.
    package static let walSenders = 100
    package static let slots = 200
    /// The minimum for `max_wal_senders` in a cluster that was created by release 0.2. Such a cluster keeps
    /// the lower value, because raising it would restart every standby.
    static let fewWALSenders = 20
    /// The value of `superuser_reserved_connections`. The agent keeps three sessions open (four on the
    /// primary), and briefly opens additional ones.
    package static let reservedConnections = 6
    /// The default value of `wal_keep_size`, in megabytes.
    package static let keptMegabytes = 256

    static let placeholderName = "matriarch/none"
    static let placeholderSyncStandbys = "ANY 1 (\"\(placeholderName)\")"

    package static func syncStandbys(_ standbys: ManagedConfiguration.SynchronousStandbys) -> String {
        switch standbys {
        case .none: ""
        case .placeholder: placeholderSyncStandbys
        case .any(let least, let names):
            "ANY \(least) (\(names.map { "\"\($0)\"" }.joined(separator: ", ")))"
        }
    }

    /// The settings that are passed on the postmaster's command line, as name and value pairs. They either
    /// need a restart to change, or must not be overridden by any configuration file.
    var commandLine: [(String, String)] {
        get throws(SystemError) { try withKept(Self.fixed.map { ($0.key, $0.value(instance)) }) }
    }

    package var arguments: [String] {
        get throws(SystemError) { Self.asArguments(try commandLine) }
    }

    /// The managed settings for which an adopted data directory may keep its original value (see
    /// `PreservedAdoptedSettings`).
    private static let keepable: Set = [
        "password_encryption", "superuser_reserved_connections",
        "tcp_keepalives_count", "tcp_keepalives_idle", "tcp_keepalives_interval", "wal_keep_size",
    ]

    private func withKept(_ settings: [(String, String)]) throws(SystemError) -> [(String, String)] {
        let kept = try PreservedAdoptedSettings(of: instance).values.filter { Self.keepable.contains($0.key) }
        return settings.map { ($0.0, kept[$0.0] ?? $0.1) }
    }

    /// Predicts the values that the agent will give its settings once `data` has been adopted as this
    /// member's data directory. The prediction assumes that there is no synchronous standby.
    ///
    /// - Parameter assigned: The settings that the operator has set. The agent applies no default to these.
    package func predictedValues(
        lease: Duration, for data: PostgresInstance, isPrimary: Bool, assigned: [String: String]
    ) -> [String: String] {
        let terms = ReloadableSettingInputs(syncStandbys: "")
        let defaults = DefaultSettings(instance: data).all(lease: lease, isPrimary: isPrimary)
        let all =
            Self.fixed.map { ($0.key, $0.value(instance)) }
            + Self.reloadable.map { ($0.key, $0.value(terms)) }
        return Dictionary(all + defaults.filter { assigned[$0.0] == nil }) { $1 }
    }

    package static func asArguments(_ settings: [(String, String)]) -> [String] {
        settings.flatMap { ["-c", "\($0.0)=\($0.1)"] }
    }

    /// The name of a managed setting, and a function that computes the setting's value from an input of type
    /// `Facts`.
    private struct ManagedSettingDefinition<Facts>: Sendable {
        let key: String
        let value: @Sendable (Facts) -> String

        init(_ key: String, _ value: String) { self.init(key) { _ in value } }
        init(_ key: String, _ value: @escaping @Sendable (Facts) -> String) {
            (self.key, self.value) = (key, value)
        }
    }

    private static let fixed: [ManagedSettingDefinition<PostgresInstance>] = [
        ManagedSettingDefinition("port") { String($0.port) },
        ManagedSettingDefinition("listen_addresses") { $0.listenAddressesWithAliasEntry },
        ManagedSettingDefinition("unix_socket_directories") { $0.socketDirectory },
        ManagedSettingDefinition("hba_file") { AccessFileGenerator.hbaFile($0) },
        ManagedSettingDefinition("ident_file") { AccessFileGenerator.identFile($0) },
        ManagedSettingDefinition("cluster_name") { $0.clusterName },
        ManagedSettingDefinition("wal_log_hints", "on"),
        ManagedSettingDefinition("hot_standby", "on"),
        ManagedSettingDefinition("restart_after_crash", "off"),
        ManagedSettingDefinition("fsync", "on"),
        ManagedSettingDefinition("full_page_writes", "on"),
        ManagedSettingDefinition("update_process_title", "on"),
        // The agent needs pg_stat_activity, which is the only way to see whether a session is waiting or
        // idle.
        ManagedSettingDefinition("track_activities", "on"),
        ManagedSettingDefinition("superuser_reserved_connections", String(reservedConnections)),
        ManagedSettingDefinition("recovery_target_timeline", "latest"),
        // The recovery targets are cleared. A target that is left over from a point-in-time restore would
        // stop replay on every standby at that point.
        ManagedSettingDefinition("recovery_target", ""),
        ManagedSettingDefinition("recovery_target_name", ""),
        ManagedSettingDefinition("recovery_target_time", ""),
        ManagedSettingDefinition("recovery_target_xid", ""),
        ManagedSettingDefinition("recovery_target_lsn", ""),
        // Standbys must get WAL only by streaming. An archive could supply WAL from an abandoned timeline. It
        // would also keep supplying WAL to a standby whose WAL position must stay fixed during a failover.
        ManagedSettingDefinition("restore_command", ""),
    ]

    /// The inputs from which the values of the `reloadable` settings are computed.
    private struct ReloadableSettingInputs {
        let syncStandbys: String
        var keptMegabytes = ManagedSettings.keptMegabytes
    }

    /// The settings that the agent writes to matriarch.conf. They take effect at a reload.
    private static let reloadable: [ManagedSettingDefinition<ReloadableSettingInputs>] = [
        ManagedSettingDefinition("synchronous_standby_names") { $0.syncStandbys },
        ManagedSettingDefinition("wal_retrieve_retry_interval", "100ms"),
        ManagedSettingDefinition("wal_receiver_status_interval", "1s"),
        ManagedSettingDefinition("wal_keep_size") { "\($0.keptMegabytes)MB" },
        // With the kernel's default keepalive, a client whose machine is lost would hold its locks for two
        // hours.
        ManagedSettingDefinition("tcp_keepalives_idle", "30"),
        ManagedSettingDefinition("tcp_keepalives_interval", "10"),
        ManagedSettingDefinition("tcp_keepalives_count", "3"),
        ManagedSettingDefinition("password_encryption", "scram-sha-256"),
    ]

    private func values(
        _ configuration: ManagedConfiguration, _ level: CommitLevel, _ tuning: TunedValues?
    ) throws -> [(String, String)] {
        var terms = ReloadableSettingInputs(
            syncStandbys: Self.syncStandbys(configuration.synchronousStandbys))
        if let tuning { terms.keptMegabytes = min(terms.keptMegabytes, tuning.keptMegabytes) }
        // In a quorum mode the agent sets `synchronous_commit` even while there is no synchronous standby,
        // because a commit must then at least be flushed to the primary's own disk.
        let isOurs = configuration.synchronousStandbys != .none || configuration.isQuorum
        let commit = isOurs ? level.rawValue.map { [(Self.levelKey, $0)] } ?? [] : []
        let bar: [(String, String)] = configuration.isReadOnly ? ReadOnlyMode.settings : []
        let delay = configuration.replayDelay.map { [("recovery_min_apply_delay", "\($0.milliseconds)ms")] }
        let defaults = try DefaultSettings(instance: instance).unset(under: configuration)
        return try commit + withKept(Self.reloadable.map { ($0.key, $0.value(terms)) }) + defaults + bar
            + (delay ?? [])
    }

    private static let levelKey = "synchronous_commit"

    /// The value of `synchronous_commit` in matriarch.conf. It is nil if that file does not set it, so that
    /// the other configuration files decide.
    var commitLevel: String? {
        get throws(SystemError) {
            guard Files.exists(file) else { return nil }
            let line = try Files.readText(file).split(separator: "\n").first { $0.hasPrefix(Self.levelKey) }
            return line?.split(separator: "'").last.map(String.init)
        }
    }

    /// The names of the settings on the postmaster's command line, which no configuration file can override.
    package static let argumentNames = Set(fixed.map(\.key))

    /// The names of the settings that only the agent may set, in its own files or on the command line.
    package static let managedKeys = argumentNames.union(reloadable.map(\.key)).union([
        "primary_conninfo", "primary_slot_name",
    ])

    /// A query that returns true if ALTER SYSTEM has set one of `managedKeys`.
    static let hasDrifted = """
        select exists (
            select from pg_file_settings where sourcefile like '%/postgresql.auto.conf'
            and lower(name) in ('\(managedKeys.sorted().joined(separator: "', '"))'))
        """

    /// Whether the agent manages the setting `key`. The TLS settings count as managed while the option
    /// `replication_certificates` determines their values.
    func manages(_ key: String) -> Bool {
        if Self.managedKeys.contains(key) { return true }
        return instance.replicationTLS?.settings[key] != nil
            && instance.replicationTLS(at: TLSFiles(instance).state?.stage ?? .off) != nil
    }

    /// Whether the agent manages the setting `key` under `configuration`. This adds the archive settings
    /// while the cluster has a backup policy, and `recovery_min_apply_delay` while the member's `delay` tag
    /// sets it.
    func manages(_ key: String, under configuration: ManagedConfiguration) -> Bool {
        manages(key) || (configuration.replayDelay != nil && key == "recovery_min_apply_delay")
            || (configuration.backup != nil && ArchiveSettings.keys.contains(key))
    }

    /// Writes the agent's configuration files: matriarch.conf and the files that it includes, the include
    /// line in postgresql.conf, and the generated pg_hba.conf and pg_ident.conf.
    ///
    /// - Returns: Whether anything changed, so that Postgres must reload.
    func write(_ configuration: ManagedConfiguration, _ level: CommitLevel = .on) throws -> Bool {
        var text = "# Written by matriarchd; changes are lost.\n"
        text += DataCopyOrigin.secretLine(configuration, instance)
        text += "include_if_exists '\(ClusterSettingsFile.name)'\n"
        let tuning = try TuningFile(instance: instance).tuning(for: configuration)
        for (key, value) in try values(configuration, level, tuning) { text += "\(key) = '\(value)'\n" }
        text += try ArchiveSettings.prepare(configuration, instance)
        let stage = configuration.security?.tls ?? .off
        text += instance.replicationTLS(at: stage)?.includeLine ?? ""
        if stage != .off { text += TLSFiles(instance).includeLine }
        text += "include_if_exists 'matriarch_upstream.conf'\n"
        text += "include_if_exists '\(SlotCopyRegistry.fileName)'\n"
        if !Files.exists(instance.data(SlotCopyRegistry.fileName)) {
            try SlotCopyRegistry(instance: instance).write()
        }
        let shared = try ClusterSettingsFile(instance: instance).write(configuration.settings)
        let own = try Files.replaceIfDifferent(file, text)
        if configuration.backup != nil { try provideIdleCommand() }
        let included = try include()
        let tuned = try TuningFile(instance: instance).write(tuning)
        let access = try FallbackLogin.withAccessFilesLocked {
            try AccessFileGenerator.write(configuration, instance)
        }
        return shared || own || included || tuned || access
    }

    /// Makes the include of matriarch.conf the last line of postgresql.conf, so that the agent's settings
    /// override all earlier lines. Returns whether the file changed.
    private func include() throws(SystemError) -> Bool {
        let path = instance.data("postgresql.conf")
        let ours = SettingLine(Array(Self.includeLine.utf8)[...])
        var lines = try SettingLine.all(in: path)
        while lines.last?.bytes.isEmpty == true { lines.removeLast() }
        if lines.last?.bytes == ours.bytes { return false }
        lines.removeAll { $0.bytes == ours.bytes }
        try Files.rewrite(path, SettingLine.text(of: lines + [ours]))
        return true
    }

    /// Adds a no-op `archive_command` to postgresql.conf, as a new cluster has, unless the file already sets
    /// an archive command or library. When the backup policy is removed, `archive_mode` stays on until the
    /// next restart. Without any archive command, Postgres would then retain all WAL.
    private func provideIdleCommand() throws(SystemError) {
        let path = instance.data("postgresql.conf")
        let lines = try SettingLine.all(in: path)
        if lines.contains(where: { $0.name == "archive_command" || $0.name == "archive_library" }) { return }
        // The setting is inserted as the first line, so that it overrides no included file.
        let idle = SettingLine("archive_command", ArchiveSettings.idleCommand)
        try Files.rewrite(path, SettingLine.text(of: [idle] + lines))
    }

    /// Removes the managed settings from postgresql.auto.conf, where they would override matriarch.conf. The
    /// file is edited directly, for use when Postgres is stopped or does not allow ALTER SYSTEM.
    ///
    /// - Returns: The names of the settings that were removed.
    package func cleanAutomaticFile(of isManaged: (String) -> Bool) throws(SystemError) -> [String] {
        let path = instance.data("postgresql.auto.conf")
        guard Files.exists(path) else { return [] }
        var removed: [String] = []
        let kept = try SettingLine.all(in: path).filter { line in
            guard let key = line.name, isManaged(key) else { return true }
            removed.append(key)
            return false
        }
        if !removed.isEmpty {
            try Files.rewrite(path, SettingLine.text(of: kept))
        }
        return removed
    }

    /// Sets `name` in postgresql.auto.conf as ALTER SYSTEM would, or removes it if `value` is nil. The file
    /// is edited directly, for use when Postgres is stopped or does not allow ALTER SYSTEM.
    func setInAutomaticFile(_ name: String, to value: String?) throws(SystemError) {
        let path = instance.data("postgresql.auto.conf")
        var lines = try SettingLine.all(in: path).filter { !$0.bytes.isEmpty && $0.name != name }
        if let value { lines.append(SettingLine(name, value)) }
        try Files.rewrite(path, SettingLine.text(of: lines))
    }
}
