internal import Platform
internal import Supervision

/// The settings of Postgres by which WAL goes to the cluster's backup repository.
package enum ArchiveSettings {
    /// The `archive_command` of a cluster that has no backups. An empty one would keep all WAL.
    package static let idleCommand = "true"

    /// The agent alone sets these while the cluster has a backup policy.
    static let keys: Set = ["archive_mode", "archive_command", "archive_library", "archive_timeout"]

    /// Whether ALTER SYSTEM overrides one of `keys`. Only with a policy does our file have `archive_mode`.
    static let hasDrifted = """
        select bool_or(name = 'archive_mode' and sourcefile like '%/\(ManagedSettings.fileName)')
               and bool_or(sourcefile like '%/postgresql.auto.conf')
        from pg_file_settings where lower(name) in ('\(keys.sorted().joined(separator: "', '"))')
        """

    static func knowsLibraries(_ instance: PostgresInstance) throws -> Bool {
        Int(try DataDirectory.version(instance)) ?? 0 >= 15
    }

    /// Writes pgBackRest's settings file, which the command needs. Postgres runs without it too: then its
    /// archiver fails, and that raises an alarm.
    ///
    /// - Returns: lines for the agent's settings file, which override the operator's.
    static func prepare(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) throws -> String
    {
        let tool = PgBackRest(instance, stanza: configuration.backup?.repository.stanza ?? "")
        do {
            try configuration.backup.map(tool.write) ?? tool.forget()
            let second = PgBackRest(instance, stanza: tool.stanza, rank: .second)
            if let policy = configuration.secondBackup {
                try second.write(policy)
                try PushScript(tool).write(beside: second)
            } else {
                if configuration.backup != nil { try PushScript(tool).write() }
                try PushScript(tool).resume()
                try second.forget()
            }
        } catch {
            Log.warning("pgBackRest's settings file can't be brought up to date", [("error", "\(error)")])
        }
        guard let policy = configuration.backup else {
            // From 16 on Postgres refuses a library beside a command, even beside the idle one.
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
