internal import Platform

/// A setting as the files of one member's Postgres have it, and what has come of that.
public struct MemberSetting: Hashable, Codable, Sendable {
    /// The file that decides the value.
    public enum Origin: String, Codable, Sendable {
        /// `matriarch config set`.
        case cluster = "cluster"
        case alterSystem = "alterSystem"
        /// postgresql.conf, or a file that it includes.
        case file = "file"
    }

    /// The name in lower case.
    public var name: String
    public var value: String
    public var origin: Origin
    /// The value that Postgres runs with, where it waits for a restart or has refused this one.
    public var running: String?

    /// Longer values are cut, so that all fit into one message between agents.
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

    /// Reads all settings that users have set, without those that the agent manages.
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
    /// This call waits for Postgres and must not run on the control thread.
    public func memberSettings(within budget: Duration) throws(PostgresError) -> [MemberSetting] {
        let deadline = Deadline.after(budget)
        return try MemberSetting.all(by: try openSession(until: deadline), until: deadline)
    }
}
