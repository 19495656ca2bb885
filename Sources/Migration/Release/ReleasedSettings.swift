internal import Config
internal import Consensus
internal import Platform
internal import Postgres
internal import Supervision

/// Writes what the agent's files and the postmaster's command line had in force into postgresql.conf.
struct ReleasedSettings {
    typealias Entry = (key: String, value: String)

    let member: ReleasedMember

    private var instance: PostgresInstance { member.instance }

    private static let heading =
        "From `matriarch release`: the settings in use under Matriarch. They override the lines above."
    /// These served failovers and the agent's own files. Without the agent, Postgres must restart itself.
    private static let dropped: Set = [
        "restart_after_crash", "wal_retrieve_retry_interval", "hba_file", "ident_file", "include_if_exists",
        "matriarch.stream_timeout",
    ]

    /// The operator's postgresql.conf with our values at its end. The lines that they override are comments.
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

    /// postgresql.auto.conf without the agent's values, and with `entries`.
    ///
    /// - Parameter removed: keys that would override what postgresql.conf is to say.
    func automatic(without removed: Set<String>, with entries: [Entry]) throws -> [UInt8] {
        let own = try lines(of: "postgresql.auto.conf").filter { line in
            guard let key = line.name else { return true }
            return !key.hasPrefix("matriarch.") && !removed.contains(key)
                && !ManagedSettings.argumentNames.contains(key)
        }
        return SettingLine.text(of: own + entries.map { SettingLine($0.key, $0.value) })
    }

    /// A later entry wins.
    private func inForce() throws -> [Entry] {
        let names = ManagedSettings.syncStandbys(member.synchronousStandbys)
        let socket = member.socketDirectory
        var all = try shared()
        // A standby had this level for the case of a promotion that nobody ordered.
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

    /// The settings that the agent raised on the command line, where they won over ALTER SYSTEM too.
    func raised() throws -> [Entry] { try sizes() + walLevel() }

    /// The cluster-wide settings, without those that this Postgres did not start with.
    private func shared() throws -> [Entry] {
        let refused = ClusterSettingsFile(instance: instance).refused?.names ?? []
        return try entries(in: ClusterSettingsFile.name).filter { !refused.contains($0.key) }
            + entries(in: ClusterSettingsFile.provenName).filter { refused.contains($0.key) }
    }

    /// The value that the files give a setting.
    private func filed(_ name: String) throws -> String {
        let text = try instance.run(
            "postgres", ["-D", instance.dataDirectory, "-C", name], timeout: .seconds(10))
        return String(text.prefix { !$0.isNewline })
    }

    /// A standby does not start with less than its primary has, and none with more slots than it may have.
    private func sizes() throws -> [Entry] {
        var least = try ControlData.read(instance).required.filter {
            !member.staysPrimary || $0.key == "max_wal_senders"
        }
        least["max_replication_slots"] = max(
            ManagedSettings.slots, try Files.list(instance.data("pg_replslot")).count)
        return try least.sorted { $0.key < $1.key }.filter { try Int(filed($0.key)) ?? 0 < $0.value }
            .map { ($0.key, "\($0.value)") }
    }

    private func walLevel() throws -> [Entry] {
        if try SlotFiles(instance: instance).present().contains(where: \.isLogical) {
            return [("wal_level", "logical")]
        }
        return try filed("wal_level") == "minimal" ? [("wal_level", "replica")] : []
    }

    /// The operator's files may still name the rules of the time before the cluster.
    private func ruleFiles() throws -> [Entry] {
        try [("hba_file", "pg_hba.conf"), ("ident_file", "pg_ident.conf")].compactMap { key, name in
            let path = try filed(key)
            let isUsual =
                path.hasSuffix("/" + name) && Files.isSame(Files.directory(of: path), instance.dataDirectory)
            return isUsual ? nil : (key, instance.data(name))
        }
    }

    /// Nil without a backup policy. Its files hold the repository's keys, so they lie where no backup goes.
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
