internal import Supervision

/// The settings of Postgres by which WAL goes to the cluster's backup repository.
enum ArchiveSettings {
    /// The `archive_command` of a cluster that has no backups. An empty one would keep all WAL.
    static let idleCommand = "true"

    /// Writes pgBackRest's settings file, which the command needs.
    ///
    /// - Returns: lines for the agent's settings file, which override the operator's.
    static func prepare(_ configuration: ManagedConfiguration, _ instance: PostgresInstance) throws -> String
    {
        let tool = PgBackRest(instance, stanza: configuration.backup?.repository.stanza ?? "")
        guard let policy = configuration.backup else {
            try tool.forget()
            return ""
        }
        try tool.write(policy)
        return """
            archive_mode = on
            archive_command = \(tool.archiveCommand.asSettingValue)
            archive_timeout = \(policy.schedule.archiveTimeoutSeconds)

            """
    }
}
