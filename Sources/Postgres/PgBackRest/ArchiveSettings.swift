internal import Config
internal import Platform
internal import Supervision

/// Generates the Postgres settings that archive WAL to the cluster's backup repository.
package enum ArchiveSettings {
    /// The `archive_command` of a cluster that has no backups. It succeeds without doing anything. With an
    /// empty command, Postgres would keep all WAL forever.
    package static let idleCommand = "true"

    /// The names of the settings that only the agent may set while backups are configured.
    static let keys: Set = ["archive_mode", "archive_command", "archive_library", "archive_timeout"]

    /// A query that returns true if backups are configured and ALTER SYSTEM overrides one of `keys`. The
    /// agent's settings file contains `archive_mode` only while backups are configured, which is how the
    /// query detects that.
    static let hasDrifted = """
        select bool_or(name = 'archive_mode' and sourcefile like '%/\(ManagedSettings.fileName)')
               and bool_or(sourcefile like '%/postgresql.auto.conf')
        from pg_file_settings where lower(name) in ('\(keys.sorted().joined(separator: "', '"))')
        """

    /// Returns whether the data's Postgres version has the setting `archive_library`.
    static func knowsLibraries(_ instance: PostgresInstance) throws -> Bool {
        Int(try DataDirectory.version(instance)) ?? 0 >= 15
    }

    /// Writes the pgBackRest settings file and the script that `archive_command` needs. A failure to write
    /// them is only logged, because Postgres can run without them. Its archiver then fails, which raises an
    /// alarm.
    ///
    /// - Returns: The lines to add to the agent's Postgres settings file. They override the operator's
    ///   settings.
    static func prepare(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) throws -> String
    {
        let tool = PgBackRest(instance, stanza: configuration.backup?.repository.stanza ?? "")
        do {
            try configuration.backup.map(tool.write) ?? tool.forget()
            let second = PgBackRest(instance, stanza: tool.stanza, rank: .second)
            if let policy = configuration.secondBackup {
                try second.write(policy)
                try ArchivePushScript(tool).write(beside: second)
            } else {
                if configuration.backup != nil { try ArchivePushScript(tool).write() }
                try ArchivePushScript(tool).resume()
                try second.forget()
            }
        } catch {
            Log.warning("pgBackRest's settings file can't be brought up to date", [("error", "\(error)")])
        }
        guard let policy = configuration.backup else {
            // Postgres 16 and later refuse to archive if both `archive_library` and `archive_command` are
            // set, even if the command is `idleCommand`. So the command is cleared if the operator has set
            // only a library.
            let set = configuration.settings.filter { !$0.value.isEmpty }.map(\.name)
            let isLibrary = set.contains("archive_library") && !set.contains("archive_command")
            return isLibrary ? "archive_command = ''\n" : ""
        }
        return """
            archive_mode = on
            archive_command = \(tool.archiveCommand.asSettingValue)
            archive_timeout = \(policy.schedule.archiveTimeoutSeconds)

            """ + (try knowsLibraries(instance) ? "archive_library = ''\n" : "")
    }
}
