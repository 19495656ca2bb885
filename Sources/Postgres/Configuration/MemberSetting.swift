internal import Platform

/// A Postgres setting as one member's configuration files define it, together with the running value if the
/// configured value is not in effect.
public struct MemberSetting: Hashable, Codable, Sendable {
    /// The kind of configuration file that supplies the winning value.
    public enum Origin: String, Codable, Sendable {
        /// The value is a cluster-wide setting from `matriarch config set`.
        case cluster = "cluster"
        case alterSystem = "alterSystem"
        /// The value comes from postgresql.conf, or from a file that postgresql.conf includes.
        case file = "file"
    }

    /// The name of the setting, in lower case.
    public var name: String
    public var value: String
    public var origin: Origin
    /// The value that Postgres is running with, if `value` is pending a restart or was rejected. It is nil
    /// otherwise.
    public var running: String?

    /// The maximum length of a value, in characters. Longer values are truncated, so that all settings fit
    /// into one message between agents.
    public static let longestValue = 300
    private static let mostSettings = 500

    private static let question = """
        select f.name, left(f.setting, \(longestValue)), f.file,
               case when s.pending_restart or f.error is not null then current_setting(f.name, true) end
        from (select distinct on (lower(name)) lower(name) as name, setting, error,
                     regexp_replace(sourcefile, '.*/', '') as file
              from pg_file_settings
              where name !~ '^matriarch[.]' and sourcefile not like '%/\(SettingOverrides.fileName)'
                    and sourcefile not like '%/\(TLSFiles.settingsName)'
              order by lower(name), seqno desc) f
             left join pg_settings s on lower(s.name) = f.name
        where f.file = '\(ClusterSettingsFile.name)' or f.file !~ '^matriarch(_.*)?[.]conf$'
        order by f.file <> '\(ClusterSettingsFile.name)', f.name limit \(mostSettings)
        """

    /// Returns all settings that users have set in configuration files, excluding the settings that the agent
    /// manages.
    static func all(by session: Connection, until deadline: Deadline) throws(PostgresError) -> [MemberSetting]
    {
        let origins = [ClusterSettingsFile.name: Origin.cluster, "postgresql.auto.conf": .alterSystem]
        return try session.query(question, until: deadline).cells.compactMap { row in
            guard let name = row[0], !ManagedSettings.managedKeys.contains(name) else { return nil }
            return MemberSetting(
                name: name, value: row[1] ?? "", origin: origins[row[2] ?? ""] ?? .file, running: row[3])
        }
    }
}

extension PostgresInstance {
    /// Returns the settings that users have set on this member. This call blocks on a query to Postgres, so
    /// it must not run on the agent's control thread.
    public func memberSettings(within budget: Duration) throws(PostgresError) -> [MemberSetting] {
        let deadline = Deadline.after(budget)
        return try MemberSetting.all(by: try openSession(until: deadline), until: deadline)
    }
}
