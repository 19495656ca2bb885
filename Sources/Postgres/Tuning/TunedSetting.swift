internal import Platform

/// A setting that tuning covers, as the local Postgres has it.
public struct TunedSetting: Hashable, Sendable {
    public var name: String
    public var value: String
    /// "tuning", "ALTER SYSTEM", "default" or the name of a file.
    public var origin: String
    /// The value that Postgres runs with, where this one waits for a restart.
    public var running: String?
}

extension PostgresInstance {
    /// This call waits for Postgres and must not run on the control thread.
    public func tunedSettings(within budget: Duration) throws(PostgresError) -> [TunedSetting] {
        // The files are asked, because the agent's session has values of its own.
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
            question, [Tuning.names.joined(separator: ",")], until: deadline)
        return rows.cells.map { row in
            TunedSetting(
                name: row[0] ?? "", value: row[1] ?? "",
                origin: row[2].map { origins[$0] ?? $0 } ?? "default",
                running: row[3])
        }
    }
}
