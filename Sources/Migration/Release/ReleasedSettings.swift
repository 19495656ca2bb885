internal import Config
internal import Consensus
internal import Platform
internal import Postgres
internal import Supervision

/// Generates postgresql.conf and postgresql.auto.conf for a member that `matriarch release` converts to a
/// plain Postgres. The new files contain the settings that the agent had supplied through its own files and
/// the postmaster's command line.
struct ReleasedSettings {
    typealias Entry = (key: String, value: String)

    let member: ReleasedMember

    private var instance: PostgresInstance { member.instance }

    private static let heading =
        "From `matriarch release`: the settings in use under Matriarch. They override the lines above."
    /// The agent's settings that are not carried over, because they only served failover or pointed to the
    /// agent's own files. For example, the agent turns `restart_after_crash` off, but without an agent
    /// Postgres must restart itself.
    private static let dropped: Set = [
        "restart_after_crash", "wal_retrieve_retry_interval", "hba_file", "ident_file", "include_if_exists",
        "matriarch.stream_timeout",
    ]

    /// Returns the new postgresql.conf: the operator's file, followed by the agent's settings and `entries`.
    /// The operator's lines that these settings override are commented out.
    func main(with entries: [Entry]) throws -> [UInt8] {
        let all = try (inForce() + entries).filter { !Self.dropped.contains($0.key) } + ruleFiles()
        let last = all.indices.filter { index in !all[(index + 1)...].contains { $0.key == all[index].key } }
        let own = try lines(of: "postgresql.conf")
            .filter { $0.name != "include" || $0.value != ManagedSettings.fileName }
            .flatMap { TuningFile.isIncluded(by: $0) ? try lines(of: TuningFile.name) : [$0] }
            .commentingOut(Set(all.map(\.key) + ["primary_conninfo", "primary_slot_name"]))
        let added = last.map { SettingLine(all[$0].key, all[$0].value) }
        return SettingLine.text(of: own + [SettingLine([]), SettingLine(comment: Self.heading)] + added)
    }

    /// Returns the new postgresql.auto.conf: the existing file without the agent's values, followed by
    /// `entries`.
    ///
    /// - Parameter removed: Further parameters to remove, because they would override the new
    ///   postgresql.conf.
    func automatic(without removed: Set<String>, with entries: [Entry]) throws -> [UInt8] {
        let own = try lines(of: "postgresql.auto.conf").filter { line in
            guard let key = line.name else { return true }
            return !key.hasPrefix("matriarch.") && !removed.contains(key)
                && !ManagedSettings.argumentNames.contains(key)
        }
        return SettingLine.text(of: own + entries.map { SettingLine($0.key, $0.value) })
    }

    /// Returns the settings that the agent currently applies, adjusted for running without the agent. If a
    /// parameter occurs more than once, the later entry wins.
    private func inForce() throws -> [Entry] {
        let names = ManagedSettings.syncStandbys(member.synchronousStandbys)
        let socket = member.socketDirectory
        var all = try shared()
        // `synchronous_commit` is dropped if there will be no synchronous standbys. A standby had that
        // setting only in case somebody promoted it by hand.
        all += try entries(in: ManagedSettings.fileName).filter { entry in
            (entry.key != "synchronous_commit" || !names.isEmpty)
                && !ReadOnlyMode.settings.contains { $0.key == entry.key }
        }
        if member.staysPrimary { all += try entries(in: SettingOverrides.fileName) }
        for argument in try ManagedSettings(instance: instance).arguments {
            guard let equals = argument.firstIndex(of: "=") else { continue }
            all.append((String(argument[..<equals]), String(argument[equals...].dropFirst())))
        }
        all += [
            ("port", "\(member.port)"), ("listen_addresses", instance.listenAddresses),
            ("unix_socket_directories", socket.contains(",") ? "\"\(socket)\"" : socket),
            ("synchronous_standby_names", names),
        ]
        if let backupTool { all.append(("archive_command", backupTool.shellCommand + " archive-push %p")) }
        return all
    }

    /// Returns the settings that the agent increased to a required minimum. The agent passed them on the
    /// postmaster's command line, so they were in force even if ALTER SYSTEM had set a lower value.
    func raised() throws -> [Entry] { try sizes() + walLevel() }

    /// Returns the cluster-wide settings from `matriarch config set`. For a value with which this Postgres
    /// failed to start, the last value that worked is returned instead.
    private func shared() throws -> [Entry] {
        let refused = ClusterSettingsFile(instance: instance).refused?.names ?? []
        return try entries(in: ClusterSettingsFile.name).filter { !refused.contains($0.key) }
            + entries(in: ClusterSettingsFile.provenName).filter { refused.contains($0.key) }
    }

    /// Returns the value that the configuration files give the parameter `name`, as `postgres -C` reports it.
    private func valueFromConfigFiles(_ name: String) throws -> String {
        let text = try instance.run(
            "postgres", ["-D", instance.dataDirectory, "-C", name], timeout: .seconds(10))
        return String(text.prefix { !$0.isNewline })
    }

    /// Returns the limits that must be raised for Postgres to start. A standby does not start if limits such
    /// as `max_connections` are lower than on its primary. No server starts with more replication slots than
    /// `max_replication_slots`.
    private func sizes() throws -> [Entry] {
        var least = try ControlData.read(instance).required.filter {
            !member.staysPrimary || $0.key == "max_wal_senders"
        }
        least["max_replication_slots"] = max(
            ManagedSettings.slots, try Files.list(instance.data("pg_replslot")).count)
        return try least.sorted { $0.key < $1.key }.filter {
            try Int(valueFromConfigFiles($0.key)) ?? 0 < $0.value
        }
        .map { ($0.key, "\($0.value)") }
    }

    private func walLevel() throws -> [Entry] {
        if try SlotFiles(instance: instance).present().contains(where: \.isLogical) {
            return [("wal_level", "logical")]
        }
        return try valueFromConfigFiles("wal_level") == "minimal" ? [("wal_level", "replica")] : []
    }

    /// Returns overrides for `hba_file` and `ident_file` if these do not point into the data directory. The
    /// operator's configuration may still name the files that were used before the data was adopted.
    private func ruleFiles() throws -> [Entry] {
        try [("hba_file", "pg_hba.conf"), ("ident_file", "pg_ident.conf")].compactMap { key, name in
            let path = try valueFromConfigFiles(key)
            let isUsual =
                path.hasSuffix("/" + name) && Files.isSame(Files.directory(of: path), instance.dataDirectory)
            return isUsual ? nil : (key, instance.data(name))
        }
    }

    /// The pgBackRest runner with which the released Postgres keeps archiving WAL; nil if the cluster has no
    /// backups. Its configuration contains the repository's keys, so it is stored outside the data directory,
    /// where no backup includes it.
    var backupTool: PgBackRest? {
        member.document.backup.map {
            PgBackRest(
                member.plain, stanza: $0.repository.stanza, directory: instance.dataDirectory + ".pgbackrest")
        }
    }

    private func lines(of name: String) throws -> [SettingLine] {
        try Files.exists(instance.data(name)) ? SettingLine.all(in: instance.data(name)) : []
    }

    private func entries(in name: String) throws -> [Entry] {
        try lines(of: name).compactMap { line in line.name.map { ($0, line.value) } }
    }
}
