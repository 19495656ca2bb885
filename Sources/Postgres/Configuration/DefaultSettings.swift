internal import Config
internal import Consensus
internal import Platform
internal import Supervision

/// The Postgres settings for which the agent supplies its own default. The agent writes such a default to its
/// configuration file only while the operator has not set the setting (docs/internals/settings.md: Defaults).
struct DefaultSettings {
    let instance: PostgresInstance

    /// The name of the custom setting that stores the `wal_sender_timeout` which this member's walreceiver
    /// requests from the upstream server.
    private static let streamKey = "matriarch.stream_timeout"

    /// The name of a marker setting. The marker is in the agent's file while `PreservedAdoptedSettings` holds
    /// a `max_slot_wal_keep_size`, which `matriarch adopt` of release 0.4 stored there. That stored value
    /// takes precedence over postgresql.conf.
    private static let keptKey = "matriarch.kept_slot_limit"
    private static let slotLimitKey = "max_slot_wal_keep_size"
    /// The name of the custom setting that limits the WAL of a member's unused slot, in bytes. It is in the
    /// agent's file only while the agent's default for `max_slot_wal_keep_size` is.
    private static let memberLimitKey = "matriarch.member_slot_limit"

    /// A SQL query for the WAL in bytes that a member's unused slot may retain. It returns no value if the
    /// operator has set `max_slot_wal_keep_size`, which then applies to all slots alike.
    static let memberSlotLimit = """
        select nullif(current_setting('\(memberLimitKey)', true), '') from pg_settings
        where name = '\(slotLimitKey)' and sourcefile like '%/\(ManagedSettings.fileName)'
        """

    /// A SQL query that returns true if the operator has set or removed one of the defaulted settings since
    /// the agent last wrote its configuration file.
    static let hasDrifted = """
        with filed as (
            select lower(name) as name, error, sourcefile like '%/\(ManagedSettings.fileName)' as ours
            from pg_file_settings where sourcefile not like '%/postgresql.auto.conf')
        select not exists (select from filed where name is null and error is not null) and exists (
            select from unnest(array['recovery_init_sync_method',
                                     (select '\(slotLimitKey)' from filed where name = '\(keptKey)'
                                      having count(*) = 0),
                                     case when pg_is_in_recovery() then 'wal_receiver_timeout' end]) wanted
            left join filed on name = wanted where wanted is not null
            group by wanted having count(distinct ours) <> 1)
        """

    /// Returns the time after which a member's walsender or walreceiver gives up on a silent peer, as a
    /// setting value. The timeout equals the duration of the leader's lease, limited to between 3 and 10
    /// seconds.
    private static func timeout(lease: Duration) -> String {
        "\(lease.clamped(to: .seconds(3) ... .seconds(10)).milliseconds)ms"
    }

    /// Returns all of the agent's defaults as name and value pairs. A primary gets no default for
    /// `wal_receiver_timeout`, because on a primary that setting applies to the users' logical subscriptions.
    func all(lease: Duration, isPrimary: Bool, slotLimit: UInt64? = nil) -> [(String, String)] {
        [
            (Self.slotLimitKey, slotLimit.map { "\(min($0 >> 20, UInt64(Int32.max)))MB" } ?? "-1"),
            ("recovery_init_sync_method", "syncfs"),
        ] + (isPrimary ? [] : [("wal_receiver_timeout", Self.timeout(lease: lease))])
    }

    /// Returns the entries to write to the agent's configuration file: the defaults for settings that the
    /// operator has not set, and the agent's custom settings. ALTER SYSTEM values need no check here, because
    /// they override the agent's file anyway.
    func unset(under configuration: ManagedConfiguration) throws -> [(String, String)] {
        let kept = try PreservedAdoptedSettings(of: instance).values.filter { $0.key == Self.slotLimitKey }
        let filed = SettingLine.operatorValues(in: instance.data("postgresql.conf"))
        func shared(_ name: String) -> String? { configuration.settings.first { $0.name == name }?.value }
        let asked = shared("wal_receiver_timeout")?.filter { $0.isLetter || $0.isNumber || $0 == "." }
        let limits = try SlotLimits(measuring: instance, under: configuration)
        let values = all(
            lease: configuration.lease, isPrimary: configuration.isPrimary, slotLimit: limits.all)
        let unset = values.filter { (filed[$0.0] == nil || kept[$0.0] != nil) && shared($0.0) == nil }
        let isLimitOurs = kept.isEmpty && unset.contains { $0.0 == Self.slotLimitKey }
        return unset.map { ($0.0, kept[$0.0] ?? $0.1) } + (kept.isEmpty ? [] : [(Self.keptKey, "on")])
            + (isLimitOurs ? [(Self.memberLimitKey, "\(limits.members)")] : [])
            + [(Self.streamKey, asked ?? Self.timeout(lease: configuration.lease))]
    }

    /// The `wal_sender_timeout` that this member's walreceiver requests, as stored in the agent's file. A
    /// file that release 0.4 wrote stores the value as `wal_sender_timeout` instead of under `streamKey`. It
    /// is nil if the file has neither.
    var streamTimeout: String? {
        get throws(SystemError) {
            let file = instance.data(ManagedSettings.fileName)
            let values = Files.exists(file) ? try SettingLine.all(in: file).values : [:]
            return values[Self.streamKey] ?? values["wal_sender_timeout"]
        }
    }
}
