internal import Platform
internal import Supervision

/// Finds problems in the settings of the running Postgres: values that wait for a restart, values below what
/// the WAL requires of a standby, and overrides of the settings that durability rests on.
///
/// The check runs after a reload, when replay pauses or resumes, and every half minute for the control file.
/// It does not run more often, because pg_settings costs more than all other queries of a second.
final class SettingsWatch {
    /// The facts that trigger a check. They come from the status query of each second.
    struct Occasion: Hashable {
        /// When the settings were last loaded, as Postgres prints it.
        var loaded: String?
        /// The replay state; nil on a primary.
        var replay: String?
    }

    struct Finding: Hashable {
        var pending: [String] = []
        /// Settings below what the WAL requires. Replay stands still, and a promotion would end Postgres.
        var unmet: String?
        /// An error for which Postgres ignores all configuration files. A new primary's
        /// `synchronous_standby_names` would not take effect.
        var unread: String?
        /// The operator's request that this standby stay behind.
        var delayed: String?
        /// That delay is `ReplayPause`'s.
        var wasStartedPaused = false
        /// The `synchronous_standby_names` in force is not the configured one, or the archive or a default.
        var hasDrifted = false
        var standbyCapacity: Int?
        var archives = false
    }

    private var last: (occasion: Occasion, at: Instant, finding: Finding)?

    /// The control file is read anew this often.
    private static let interval = Duration.seconds(30)
    /// More would only make `status` long.
    private static let namesShown = 8

    /// Forgets what was found of another postmaster.
    func forget() { last = nil }

    func look(
        _ session: Connection, _ occasion: Occasion, required: () -> [String: Int]?, _ deadline: Deadline
    ) throws(PostgresError) -> Finding {
        if let last, last.occasion == occasion, last.at.elapsed < Self.interval { return last.finding }
        let required = occasion.replay == nil ? [:] : required() ?? [:]
        let names = required.keys.sorted() + ["recovery_min_apply_delay"]
        // Postgres leaves `pending_restart` on for a value that was set and removed again.
        let rows = try session.query(
            """
            select name, setting,
                   pending_restart and (source <> 'default' or exists(
                       select from pg_file_settings f where lower(f.name) = lower(s.name))),
                   current_setting(name),
                   (select f.setting from pg_file_settings f
                    where s.source = 'command line' and lower(f.name) = s.name order by f.seqno desc limit 1),
                   source = 'command line'
            from pg_settings s where pending_restart or name = any(string_to_array($1, ',')) order by name
            """, [names.joined(separator: ",")], until: deadline)
        var finding = Self.finding(in: rows, required, isStandby: occasion.replay != nil)
        for question in [
            SynchronousSettings.hasDrifted, ArchiveSettings.hasDrifted, DefaultSettings.hasDrifted,
        ]
        where !finding.hasDrifted {
            finding.hasDrifted = try session.query(repeated: question, until: deadline).value == "t"
        }
        if let row = try session.query(repeated: Self.archiving, until: deadline).first {
            finding.archives = row[0] == "t" || !ArchiveCommand.doesNothing(row[1] ?? "")
        }
        finding.unread = try session.query(repeated: Self.unread, until: deadline).value
        let capacity = Self.capacity(besideSlots: finding.archives ? 2 : 1)
        finding.standbyCapacity = try session.query(capacity, until: deadline).value.flatMap { Int($0) }
        last = (occasion, BootClock.now(), finding)
        return finding
    }

    private static let archiving = """
        select current_setting('archive_library', true) <> '', current_setting('archive_command')
        where current_setting('archive_mode') <> 'off'
        """

    /// A base backup takes two walsenders and a slot, and the hold for the archive another slot.
    private static func capacity(besideSlots reserved: Int) -> String {
        """
        select least(current_setting('max_wal_senders')::int - 2,
                     current_setting('max_replication_slots')::int - \(reserved) - count(*))
        from pg_replication_slots where not temporary and not starts_with(slot_name, 'matriarch_')
        """
    }

    /// Whether a restart would bring what the files say, though the command line sets it now.
    private static func isAboveLeast(_ name: String, _ wanted: String?, running: Int) -> Bool {
        let least = [
            "max_wal_senders": ManagedSettings.walSenders, "max_replication_slots": ManagedSettings.slots,
        ]
        guard let wanted else { return true }
        guard let floor = least[name] else { return name != "wal_level" || wanted != "minimal" }
        return Int(wanted).map { $0 > running || $0 >= floor } ?? true
    }

    /// For a single invalid value Postgres says that it "could not be applied", and takes the rest.
    static let unread = """
        select 'Postgres cannot reload its configuration: ' || error || coalesce(' ' || name, '')
               || ', ' || sourcefile || ' line ' || sourceline
        from pg_file_settings where error <> 'setting could not be applied' order by seqno limit 1
        """

    private static func finding(
        in rows: Connection.Rows, _ required: [String: Int], isStandby: Bool
    ) -> Finding {
        var finding = Finding()
        for row in rows.cells {
            guard let name = row[0] else { continue }
            let value = row[1].flatMap { Int($0) } ?? 0
            // What a file says of a setting on our command line never comes into force: no restart brings it.
            if row[2] == "t", !ManagedSettings.argumentNames.contains(name),
                isAboveLeast(name, row[4], running: value),
                finding.pending.count < namesShown
            {
                finding.pending.append(name)
            }
            if let needed = required[name], value < needed, finding.unmet == nil {
                finding.unmet = "\(name) = \(value) is below the primary's \(needed)"
            }
            if name == "recovery_min_apply_delay", value > 0, isStandby {
                finding.delayed = "its replay is delayed (recovery_min_apply_delay = \(row[3] ?? ""))"
                finding.wasStartedPaused = row[5] == "t"
            }
        }
        return finding
    }
}
