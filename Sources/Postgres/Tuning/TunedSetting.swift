internal import Platform

/// The current value and origin of one of the Postgres settings that automatic tuning manages.
public struct TunedSetting: Hashable, Sendable {
    public var name: String
    public var value: String
    /// The source of the value: "tuning", "ALTER SYSTEM", "default", or the name of a configuration file.
    public var origin: String
    /// The value that Postgres is still running with, if `value` takes effect only after a restart; otherwise
    /// nil.
    public var running: String?
}

extension PostgresInstance {
    /// Queries the local Postgres for all settings that automatic tuning manages. This call blocks, so it
    /// must not run on the agent's control thread.
    public func tunedSettings(within budget: Duration) throws(PostgresError) -> [TunedSetting] {
        // The values come from `pg_file_settings`. `pg_settings` would show the values of the agent's
        // session, which overrides some of these settings.
        let question = """
            select s.name, coalesce(f.setting, case when s.unit is null then s.boot_val else
                       replace(pg_size_pretty(s.boot_val::bigint
                           * pg_size_bytes(regexp_replace(s.unit, '^(?=[A-Za-z])', '1'))), ' ', '') end),
                   regexp_replace(f.sourcefile, '.*/', ''),
                   case when s.pending_restart then current_setting(s.name) end
            from pg_settings s left join (
                select distinct on (lower(name)) lower(name) as name, setting, sourcefile
                from pg_file_settings order by lower(name), seqno desc) f using (name)
            where s.name = any(string_to_array($1, ',')) order by s.name
            """
        let origins = [TuningFile.name: "tuning", "postgresql.auto.conf": "ALTER SYSTEM"]
        let deadline = Deadline.after(budget)
        let rows = try openSession(until: deadline).query(
            question, [TunedValues.names.joined(separator: ",")], until: deadline)
        return rows.cells.map { row in
            TunedSetting(
                name: row[0] ?? "", value: row[1] ?? "",
                origin: row[2].map { origins[$0] ?? $0 } ?? "default",
                running: row[3])
        }
    }
}
