internal import Config
internal import Consensus
package import Platform
package import Supervision

/// The settings that the cluster depends on (docs/internals/settings.md). They live in a file of their own
/// that postgresql.conf includes last; what must hold before that is read is on the postmaster's command
/// line.
package struct ManagedSettings {
    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    package static let fileName = "matriarch.conf"
    private static let includeLine = "include 'matriarch.conf'  # matriarchd's settings; keep this line last"

    package var file: String { instance.data(Self.fileName) }

    /// The least `max_wal_senders` and `max_replication_slots`: one for each of `Node.memberLimit` members,
    /// and the rest for base backups and the users' own.
    package static let walSenders = 100
    package static let slots = 200
    /// The least for a cluster that release 0.2 began.
    static let fewWALSenders = 20
    /// The agent keeps three sessions, four on the primary, and opens others for a moment.
    package static let reservedConnections = 6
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

    /// What a restart is needed for, and what no file may override: arguments of the postmaster.
    var commandLine: [(String, String)] {
        get throws(SystemError) { try withKept(Self.fixed.map { ($0.key, $0.value(instance)) }) }
    }

    package var arguments: [String] {
        get throws(SystemError) { Self.asArguments(try commandLine) }
    }

    /// The managed settings that adopted data may bring values for.
    private static let keepable: Set = [
        "password_encryption", "superuser_reserved_connections",
        "tcp_keepalives_count", "tcp_keepalives_idle", "tcp_keepalives_interval", "wal_keep_size",
    ]

    private func withKept(_ settings: [(String, String)]) throws(SystemError) -> [(String, String)] {
        let kept = try KeptSettings(of: instance).values.filter { Self.keepable.contains($0.key) }
        return settings.map { ($0.0, kept[$0.0] ?? $0.1) }
    }

    /// Our values for data that is not in the data directory yet, with no standby to wait for.
    ///
    /// - Parameter assigned: what the operator has set.
    package func foreseen(
        lease: Duration, for data: PostgresInstance, isPrimary: Bool, assigned: [String: String]
    ) throws -> [String: String] {
        let terms = Terms(syncStandbys: "")
        let defaults = try DefaultSettings(instance: data).all(lease: lease, isPrimary: isPrimary)
        let all =
            Self.fixed.map { ($0.key, $0.value(instance)) }
            + Self.reloadable.map { ($0.key, $0.value(terms)) }
        return Dictionary(all + defaults.filter { assigned[$0.0] == nil }) { $1 }
    }

    package static func asArguments(_ settings: [(String, String)]) -> [String] {
        settings.flatMap { ["-c", "\($0.0)=\($0.1)"] }
    }

    /// A key and what it is set to, given what that depends on.
    private struct Entry<Facts>: Sendable {
        let key: String
        let value: @Sendable (Facts) -> String

        init(_ key: String, _ value: String) { self.init(key) { _ in value } }
        init(_ key: String, _ value: @escaping @Sendable (Facts) -> String) {
            (self.key, self.value) = (key, value)
        }
    }

    private static let fixed: [Entry<PostgresInstance>] = [
        Entry("port") { String($0.port) },
        Entry("listen_addresses") { $0.listenAddressesWithAliasEntry },
        Entry("unix_socket_directories") { $0.socketDirectory },
        Entry("hba_file") { AccessRules.hbaFile($0) },
        Entry("ident_file") { AccessRules.identFile($0) },
        Entry("cluster_name") { $0.clusterName },
        Entry("wal_log_hints", "on"),
        Entry("hot_standby", "on"),
        Entry("restart_after_crash", "off"),
        Entry("fsync", "on"),
        Entry("full_page_writes", "on"),
        Entry("update_process_title", "on"),
        // Only pg_stat_activity shows whether a session waits or is idle.
        Entry("track_activities", "on"),
        Entry("superuser_reserved_connections", String(reservedConnections)),
        Entry("recovery_target_timeline", "latest"),
        // Recovery targets that are left over from a point-in-time restore would stop every standby at that
        // point.
        Entry("recovery_target", ""),
        Entry("recovery_target_name", ""),
        Entry("recovery_target_time", ""),
        Entry("recovery_target_xid", ""),
        Entry("recovery_target_lsn", ""),
        // WAL arrives by streaming only: an archive could bring back an abandoned timeline, and would feed a
        // frozen standby.
        Entry("restore_command", ""),
    ]

    /// What the settings in our file depend on.
    private struct Terms {
        let syncStandbys: String
        var keptMegabytes = ManagedSettings.keptMegabytes
    }

    /// Settings in our file, which a reload brings into force.
    private static let reloadable: [Entry<Terms>] = [
        Entry("synchronous_standby_names") { $0.syncStandbys },
        Entry("wal_retrieve_retry_interval", "100ms"),
        Entry("wal_receiver_status_interval", "1s"),
        Entry("wal_keep_size") { "\($0.keptMegabytes)MB" },
        // The locks of a client whose machine is lost would stay for two hours.
        Entry("tcp_keepalives_idle", "30"),
        Entry("tcp_keepalives_interval", "10"),
        Entry("tcp_keepalives_count", "3"),
        Entry("password_encryption", "scram-sha-256"),
    ]

    private func values(
        _ configuration: ManagedConfiguration, _ level: CommitLevel, _ tuning: Tuning?
    ) throws -> [(String, String)] {
        var terms = Terms(syncStandbys: Self.syncStandbys(configuration.synchronousStandbys))
        if let tuning { terms.keptMegabytes = min(terms.keptMegabytes, tuning.keptMegabytes) }
        // Without a standby to wait for, a commit must at least be on the primary's own disk.
        let isOurs = configuration.synchronousStandbys != .none || configuration.isQuorum
        let commit = isOurs ? level.rawValue.map { [(Self.levelKey, $0)] } ?? [] : []
        let bar: [(String, String)] = configuration.isReadOnly ? ReadOnlyMode.settings : []
        let delay = configuration.replayDelay.map { [("recovery_min_apply_delay", "\($0.milliseconds)ms")] }
        let defaults = try DefaultSettings(instance: instance).unset(under: configuration)
        return try commit + withKept(Self.reloadable.map { ($0.key, $0.value(terms)) }) + defaults + bar
            + (delay ?? [])
    }

    private static let levelKey = "synchronous_commit"

    /// The `synchronous_commit` of our file; nil where our file leaves it to the other files.
    var commitLevel: String? {
        get throws(SystemError) {
            guard Files.exists(file) else { return nil }
            let line = try Files.readText(file).split(separator: "\n").first { $0.hasPrefix(Self.levelKey) }
            return line?.split(separator: "'").last.map(String.init)
        }
    }

    /// Keys that are on the command line, where no file reaches them.
    package static let argumentNames = Set(fixed.map(\.key))

    /// Keys that only our files and the command line may set.
    package static let managedKeys = argumentNames.union(reloadable.map(\.key)).union([
        "primary_conninfo", "primary_slot_name",
    ])

    /// Whether a key is managed. The TLS keys are managed too while `replication_certificates` decides.
    func manages(_ key: String) -> Bool {
        if Self.managedKeys.contains(key) { return true }
        return instance.replicationTLS?.settings[key] != nil
            && instance.replicationTLS(at: TLSFiles(instance).state?.stage ?? .off) != nil
    }

    /// The keys of archiving are managed too while the cluster has a backup policy, and the delay of a tag.
    func manages(_ key: String, under configuration: ManagedConfiguration) -> Bool {
        manages(key) || (configuration.replayDelay != nil && key == "recovery_min_apply_delay")
            || (configuration.backup != nil && ArchiveSettings.keys.contains(key))
    }

    /// Writes our file, its line in postgresql.conf, and pg_hba.
    ///
    /// - Returns: whether anything changed.
    func write(_ configuration: ManagedConfiguration, _ level: CommitLevel = .on) throws -> Bool {
        var text = "# Written by matriarchd; changes are lost.\n"
        text += CopyOrigin.secretLine(configuration, instance)
        text += "include_if_exists '\(ClusterSettingsFile.name)'\n"
        let tuning = try TuningFile(instance: instance).tuning(for: configuration)
        for (key, value) in try values(configuration, level, tuning) { text += "\(key) = '\(value)'\n" }
        text += try ArchiveSettings.prepare(configuration, instance)
        let stage = configuration.security?.tls ?? .off
        text += instance.replicationTLS(at: stage)?.includeLine ?? ""
        if stage != .off { text += TLSFiles(instance).includeLine }
        text += "include_if_exists 'matriarch_upstream.conf'\n"
        text += "include_if_exists '\(SlotRecord.fileName)'\n"
        if !Files.exists(instance.data(SlotRecord.fileName)) { try SlotRecord(instance: instance).write() }
        let shared = try ClusterSettingsFile(instance: instance).write(configuration.settings)
        let own = try Files.replaceIfDifferent(file, text)
        if configuration.backup != nil { try provideIdleCommand() }
        let included = try include()
        let tuned = try TuningFile(instance: instance).write(tuning)
        let access = try SpareLogin.excluded { try AccessRules.write(configuration, instance) }
        return shared || own || included || tuned || access
    }

    /// Puts our line at the end of postgresql.conf, where it wins over all before it.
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

    /// Gives postgresql.conf the `archive_command` of a new cluster, unless it has one. `archive_mode` stays
    /// on until a restart when the backup policy goes, and Postgres would then keep all WAL.
    private func provideIdleCommand() throws(SystemError) {
        let path = instance.data("postgresql.conf")
        let lines = try SettingLine.all(in: path)
        if lines.contains(where: { $0.name == "archive_command" || $0.name == "archive_library" }) { return }
        // As the first line it overrides no included file.
        let idle = SettingLine("archive_command", ArchiveSettings.idleCommand)
        try Files.rewrite(path, SettingLine.text(of: [idle] + lines))
    }

    /// Removes managed keys from postgresql.auto.conf, which would win over our file. For a Postgres that is
    /// stopped, or allows no ALTER SYSTEM.
    ///
    /// - Returns: the keys that were there.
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

    /// Does what ALTER SYSTEM does, for a Postgres that is stopped or allows none. A nil value is a reset.
    func setInAutomaticFile(_ name: String, to value: String?) throws(SystemError) {
        let path = instance.data("postgresql.auto.conf")
        var lines = try SettingLine.all(in: path).filter { !$0.bytes.isEmpty && $0.name != name }
        if let value { lines.append(SettingLine(name, value)) }
        try Files.rewrite(path, SettingLine.text(of: lines))
    }
}
