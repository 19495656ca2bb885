internal import Config
internal import Platform
package import Postgres
package import Supervision

/// Edits the configuration files in a copy of a member's data directory. It removes every setting that refers
/// to the original cluster, and keeps all others.
package struct DataDirectoryCopySettings {
    let copy: PostgresInstance

    package init(copy: PostgresInstance) { self.copy = copy }

    /// The parameters that are removed from the copy. With them, Postgres would use the original cluster's
    /// archive, primary or replication slots, or would not replay all WAL.
    private static let originKeys: Set<String> = [
        "archive_mode", "archive_command", "archive_library", "archive_cleanup_command", "restore_command",
        "recovery_end_command", "primary_conninfo", "primary_slot_name", "synchronized_standby_slots",
        "recovery_min_apply_delay", "recovery_target", "recovery_target_name", "recovery_target_time",
        "recovery_target_xid", "recovery_target_lsn", "recovery_target_inclusive", "recovery_target_action",
        "recovery_target_timeline",
    ]
    private static let agentFiles = [
        ClusterSettingsFile.name, ClusterSettingsFile.provenName, "matriarch_upstream.conf",
        SlotCopyRegistry.fileName, SettingOverrides.fileName, "matriarch_ident.conf", "matriarch_hba.conf",
        ManagedSettings.fileName,
    ]

    private var main: String { copy.data("postgresql.conf") }
    private var automatic: String { copy.data("postgresql.auto.conf") }
    private var shared: String { copy.data(ClusterSettingsFile.name) }

    /// Returns messages for the operator that describe what `detach` will do. They name parameters but never
    /// their values, which may contain passwords.
    func notes() throws -> [String] {
        var notes: [String] = []
        let kept = try keys(in: shared).filter { !Self.originKeys.contains($0) }
        if !kept.isEmpty {
            notes.append(
                "these cluster-wide settings of the original cluster move to this copy's postgresql.conf: "
                    + kept.joined(separator: ", "))
        }
        let removed = Set(try [main, automatic, shared].flatMap(keys)).intersection(Self.originKeys)
        if !removed.isEmpty {
            notes.append(
                "these settings of the original cluster are not carried over: "
                    + removed.sorted().joined(separator: ", "))
        }
        if try rules() != nil {
            notes.append("the original cluster's access rules stay in force: see `matriarch access show`")
        }
        return notes
    }

    /// Removes the settings that refer to the original cluster, saves its access rules for the new cluster,
    /// and deletes the agent's files. Each file is replaced instead of being written in place, because it may
    /// be a symbolic link to a file of the original server.
    func detach() throws {
        if let rules = try rules() {
            for (file, lines) in zip(
                PostgresInstance.adoptedAccessFiles(in: copy.dataDirectory), [rules, try maps()])
            {
                let plain = lines.map { $0.replacing(#/  # line \d+$/#, with: "") }
                try Files.replaceDurably(file, Array(AccessFileGenerator.text(plain).utf8))
            }
        }
        if Files.exists(automatic) {
            try Files.replaceDurably(automatic, try Self.text(of: [automatic], without: Self.originKeys))
        }
        let text = try Self.text(of: [main, shared].filter(Files.exists), without: Self.originKeys)
        let dropped = ["# Written by matriarchd", "include '\(ManagedSettings.fileName)'"]
        let lines = text.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
            .filter { line in !dropped.contains { line.starts(with: $0.utf8) } }
        try Files.replaceDurably(main, Array(lines.joined(separator: "\n".utf8)) + Array(ending.utf8))
        for name in Self.agentFiles { try Files.removeDurably(copy.data(name)) }
    }

    /// Replaces the access rules (pg_hba.conf and pg_ident.conf) that the copy was taken with by the newer
    /// rules in `access`.
    package func replaceRules(by access: AccessPolicy?) throws {
        let rules = access.map { AccessFileGenerator.text([AccessFileGenerator.rulesHeading]) + $0.rules }
        try Files.replaceDurably(AccessFileGenerator.hbaFile(copy), Array((rules ?? "").utf8))
        try Files.replaceDurably(AccessFileGenerator.identFile(copy), Array((access?.ident ?? "").utf8))
    }

    func dropPaths() throws {
        try Files.replaceDurably(main, try Self.text(of: [main], without: AdoptedSettings.pathKeys))
    }

    /// Returns the concatenated contents of `files`, in which every line that sets one of `keys` is commented
    /// out.
    private static func text(of files: [String], without keys: Set<String>) throws -> [UInt8] {
        SettingLine.text(of: try files.flatMap { try SettingLine.all(in: $0) }.commentingOut(keys))
    }

    /// The lines that keep the copy from archiving into the original cluster's archive. They are appended to
    /// the end of postgresql.conf, so that they also override any included file.
    private var ending: String {
        let empty =
            ["archive_cleanup_command", "recovery_end_command"]
            + (copy.version.major >= 15 ? ["archive_library"] : [])
        return AccessFileGenerator.text(
            [
                "# This data is a copy, which must not use the archive of its origin.", "archive_mode = on",
                "archive_command = '\(ArchiveSettings.idleCommand)'",
            ] + empty.map { "\($0) = ''" })
    }

    private func lines(of path: String) throws(SystemError) -> [String] {
        guard Files.exists(path) else { return [] }
        return try Files.readText(path, limit: 16 << 20).split(whereSeparator: \.isNewline).map(String.init)
    }

    /// Returns the names of the parameters that the file at `path` sets. It leaves out `archive_mode`, and
    /// any of `originKeys` that is set to an empty value or to a command that does nothing.
    private func keys(in path: String) throws(SystemError) -> [String] {
        try lines(of: path).compactMap { line in
            let words = line.split { " \t=".contains($0) }
            guard let key = words.first?.lowercased(), !key.hasPrefix("#"), key != "archive_mode" else {
                return nil
            }
            let isIdle = words.count == 2 && ["''", "'\(ArchiveSettings.idleCommand)'"].contains(words[1])
            return isIdle && Self.originKeys.contains(key) ? nil : key
        }
    }

    /// Returns the operator's rules from the pg_hba file that the agent generated, without the agent's own
    /// lines. Returns nil if the original cluster had no rules of the operator.
    private func rules() throws(SystemError) -> [String]? {
        let all = try lines(of: AccessFileGenerator.hbaFile(copy))
        return all.firstIndex(of: AccessFileGenerator.rulesHeading).map { Array(all[($0 + 1)...]) }
    }

    private func maps() throws(SystemError) -> [String] {
        try lines(of: AccessFileGenerator.identFile(copy)).filter { line in
            !line.hasPrefix("#") && !AccessFileGenerator.ownMaps.contains { line.hasPrefix($0 + " ") }
        }
    }
}
