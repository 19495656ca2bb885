internal import Consensus
internal import Platform
internal import Supervision

/// Writes what the agent's files and the postmaster's command line had in force into postgresql.conf.
struct ReleasedSettings {
    typealias Entry = (key: String, value: String)

    let member: ReleasedMember

    private var instance: PostgresInstance { member.instance }

    private static let heading =
        "# From `matriarch release`: what was in force. It wins over the lines above."
    /// These served failovers and the agent's own files. Without the agent, Postgres must restart itself.
    private static let dropped: Set = [
        "restart_after_crash", "wal_retrieve_retry_interval", "hba_file", "ident_file",
    ]
    /// Each value is the text that follows `=` in a file.
    func entries(tls: [Entry]) throws -> [Entry] {
        let names = ManagedSettings.syncStandbys(member.synchronousStandbys)
        let socket = member.socketDirectory
        var all =
            try shared()
            + Self.entries(in: ManagedSettings(instance: instance).file).filter {
                // A standby had this level for the case of a promotion that nobody ordered.
                !$0.key.hasPrefix("include") && ($0.key != "synchronous_commit" || !names.isEmpty)
            }
        if member.staysPrimary { all += try Self.entries(in: instance.data(SettingOverrides.fileName)) }
        var own: [Entry] = ManagedSettings(instance: instance).arguments.compactMap { argument in
            guard let equals = argument.firstIndex(of: "=") else { return nil }
            return (String(argument[..<equals]), String(argument[equals...].dropFirst()))
        }
        own += [
            ("port", "\(member.port)"), ("listen_addresses", instance.listenAddresses),
            ("unix_socket_directories", socket.contains(",") ? "\"\(socket)\"" : socket),
            ("synchronous_standby_names", names),
        ]
        own += try sizes() + walLevel() + tls + archiving()
        all =
            (all + Self.quoted(own)).filter { !Self.dropped.contains($0.key) } + Self.quoted(try ruleFiles())
        return all.indices.filter { index in !all[(index + 1)...].contains { $0.key == all[index].key } }
            .map { all[$0] }
    }

    static func quoted(_ entries: [Entry]) -> [Entry] { entries.map { ($0.key, $0.value.asSettingValue) } }

    /// The cluster-wide settings, without those that this Postgres did not start with.
    private func shared() throws -> [Entry] {
        let refused = ClusterSettingsFile(instance: instance).refused?.names ?? []
        let proven = try Self.entries(in: instance.data(ClusterSettingsFile.provenName))
        return try Self.entries(in: instance.data(ClusterSettingsFile.name)).filter {
            !refused.contains($0.key)
        } + proven.filter { refused.contains($0.key) }
    }

    /// The value that the files give a setting.
    private func filed(_ name: String) throws -> String {
        let text = try instance.run("postgres", ["-D", instance.dataDirectory, "-C", name], limit: 10)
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

    private func archiving() -> [Entry] { backupTool.map { [("archive_command", $0.archiveCommand)] } ?? [] }

    // MARK: the files

    /// The operator's postgresql.conf, in which the lines that `entries` override are comments.
    func main(with entries: [Entry]) throws -> [UInt8] {
        let keys = Set(entries.map(\.key)).union(["primary_conninfo", "primary_slot_name"])
        let lines = try Self.lines(of: instance.data("postgresql.conf")).compactMap { line -> [UInt8]? in
            guard let entry = Self.entry(in: line) else { return Array(line) }
            if entry.key == "include", entry.value.hasPrefix("'\(ManagedSettings.fileName)'") { return nil }
            return keys.contains(entry.key) ? [UInt8(ascii: "#")] + line : Array(line)
        }
        return Self.joined(lines) + Self.joined(["", Self.heading].map { Array($0.utf8) })
            + Self.text(entries)
    }

    /// postgresql.auto.conf without the agent's values, and with `entries`.
    ///
    /// - Parameter removed: keys that would override what postgresql.conf is to say.
    func automatic(without removed: Set<String>, with entries: [Entry]) throws -> [UInt8] {
        let lines = try Self.lines(of: instance.data("postgresql.auto.conf")).filter { line in
            guard let key = Self.entry(in: line)?.key else { return true }
            return !key.hasPrefix("matriarch.") && !removed.contains(key)
                && !ManagedSettings.argumentNames.contains(key)
        }
        return Self.joined(lines.map(Array.init)) + Self.text(entries)
    }

    private static let newline = UInt8(ascii: "\n")

    private static func text(_ entries: [Entry]) -> [UInt8] {
        joined(entries.map { Array("\($0.key) = \($0.value)".utf8) })
    }

    private static func joined(_ lines: [[UInt8]]) -> [UInt8] { lines.flatMap { $0 + [newline] } }

    /// As bytes: what is no UTF-8 in somebody's file goes back as it came.
    private static func lines(of path: String) throws -> [ArraySlice<UInt8>] {
        guard Files.exists(path) else { return [] }
        var bytes = try Files.readAll(path, limit: 16 << 20)
        if bytes.last == newline { bytes.removeLast() }
        return bytes.split(separator: newline, omittingEmptySubsequences: false)
    }

    private static func entries(in path: String) throws -> [Entry] { try lines(of: path).compactMap(entry) }

    private static func entry(in line: ArraySlice<UInt8>) -> Entry? {
        let text = String(decoding: line, as: UTF8.self).drop(while: \.isWhitespace)
        let key = text.prefix { $0.isLetter || $0.isNumber || "_.$".contains($0) }
        let value = text.dropFirst(key.count).drop { $0.isWhitespace || $0 == "=" }
        return key.isEmpty ? nil : (key.lowercased(), String(value))
    }
}
