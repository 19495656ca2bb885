internal import Config
internal import Consensus
internal import Platform
internal import Supervision

/// The settings for which the agent has a value only while the operator has none
/// (docs/internals/settings.md: Defaults).
struct DefaultSettings {
    let instance: PostgresInstance

    /// Holds the `wal_sender_timeout` that this member's walreceiver asks for.
    private static let streamKey = "matriarch.stream_timeout"

    /// Is in the agent's file while `KeptSettings` have the slots' limit, as `adopt` of release 0.4 wrote it.
    /// That one wins over postgresql.conf.
    private static let keptKey = "matriarch.kept_slot_limit"
    private static let slotLimitKey = "max_slot_wal_keep_size"

    /// Whether the operator has set or removed one of these since the agent wrote its file.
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

    /// The timeout of a member's walsender or walreceiver that hears nothing.
    private static func timeout(lease: Duration) -> String {
        "\(lease.clamped(to: .seconds(3) ... .seconds(10)).milliseconds)ms"
    }

    /// On a primary `wal_receiver_timeout` is that of the users' subscriptions.
    func all(lease: Duration, isPrimary: Bool, isDiskFull: Bool = false) throws -> [(String, String)] {
        [
            (Self.slotLimitKey, "\(try slotLimitMegabytes(isDiskFull: isDiskFull))MB"),
            ("recovery_init_sync_method", "syncfs"),
        ] + (isPrimary ? [] : [("wal_receiver_timeout", Self.timeout(lease: lease))])
    }

    /// What the agent's file is to hold. ALTER SYSTEM wins over that file by itself.
    func unset(under configuration: ManagedConfiguration) throws -> [(String, String)] {
        let kept = try KeptSettings(of: instance).values.filter { $0.key == Self.slotLimitKey }
        let filed = SettingLine.operatorValues(in: instance.data("postgresql.conf"))
        func shared(_ name: String) -> String? { configuration.settings.first { $0.name == name }?.value }
        let asked = shared("wal_receiver_timeout")?.filter { $0.isLetter || $0.isNumber || $0 == "." }
        let values = try all(
            lease: configuration.lease, isPrimary: configuration.isPrimary,
            isDiskFull: configuration.isReadOnly)
        let unset = values.filter { (filed[$0.0] == nil || kept[$0.0] != nil) && shared($0.0) == nil }
        return unset.map { ($0.0, kept[$0.0] ?? $0.1) } + (kept.isEmpty ? [] : [(Self.keptKey, "on")])
            + [(Self.streamKey, asked ?? Self.timeout(lease: configuration.lease))]
    }

    /// The `wal_sender_timeout` for this member's stream. The file of release 0.4 has it under that name.
    var streamTimeout: String? {
        get throws(SystemError) {
            let file = instance.data(ManagedSettings.fileName)
            let values = Files.exists(file) ? try SettingLine.all(in: file).values : [:]
            return values[Self.streamKey] ?? values["wal_sender_timeout"]
        }
    }

    /// A quarter of the free space rounded down to a power of two, and at least 1 GB, so that a standby that
    /// stays down can't fill the disk and the value seldom changes.
    ///
    /// A full disk may lack that gigabyte. Slots then get the WAL that is there, and half of the free space.
    private func slotLimitMegabytes(isDiskFull: Bool) throws -> UInt64 {
        let path =
            Files.isDirectory(instance.data("pg_wal")) ? instance.data("pg_wal") : instance.dataDirectory
        let quarter = (try Files.freeBytes(at: path) / 4) >> 20
        var limit: UInt64 = 1024
        while limit * 2 <= min(quarter, UInt64(Int32.max)) { limit *= 2 }
        guard isDiskFull else { return limit }
        // A checkpoint may remove a file meanwhile.
        let present = try Files.list(path).reduce(UInt64(0)) { $0 + (Files.size(of: "\(path)/\($1)") ?? 0) }
        return min(limit, (present >> 20) + 2 * quarter)
    }
}
