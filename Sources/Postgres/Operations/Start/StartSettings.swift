internal import Config
internal import Platform

/// Computes the settings that the agent overrides on the command line when it starts Postgres, such as
/// `max_connections` and `wal_level` (docs/internals/settings.md).
struct StartSettings {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Returns Postgres's built-in defaults for the size settings, such as `max_connections`, that the agent
    /// may have to raise at a start. A test compares these values with a real server's.
    static func defaultSizes(of version: PostgresVersion) -> [String: Int] {
        [
            "max_connections": 100, "max_worker_processes": 8, "max_wal_senders": 10,
            "max_replication_slots": 10, "max_prepared_transactions": 0,
            "max_locks_per_transaction": version.has(.fixedLockTable) ? 128 : 64,
        ]
    }

    /// Returns the names and values of the settings that must override the user's configuration at this
    /// start.
    ///
    /// - Parameter control: the control data of a standby, or nil for a primary.
    func overrides(standbyAfter control: ControlData?) throws -> [(String, String)] {
        // This call also makes Postgres validate all configuration files. The size settings can then be
        // parsed from the files directly, without running `postgres -C` for each setting.
        let level = try settingAtStart("wal_level")
        let hold = try control == nil ? [] : ReplayPause(instance: instance).startSettings
        return try startSizes(standbyAfter: control) + (level == "logical" ? [] : walLevel()) + hold
    }

    /// Returns the size settings, such as `max_connections`, that must be raised above the user's values.
    ///
    /// A standby refuses to start with lower values than the primary had when it wrote the WAL, so the
    /// standby gets the primary's values. An operator can therefore change such a setting on the members in
    /// any order.
    private func startSizes(standbyAfter control: ControlData?) throws -> [(String, String)] {
        let least = try leastSizes(control ?? ControlData.read(instance))
        var sizes: [(String, String)] = []
        let filed = try valuesInConfigFiles()
        for (name, needed) in least.merging(control?.required ?? [:], uniquingKeysWith: max) where needed > 0
        {
            let own = try size(name, filedAs: filed[name])
            guard own < needed else { continue }
            sizes.append((name, String(needed)))
            if least[name] == nil {
                context.note(
                    "\(name) = \(own) is lower than on the primary, so this standby is being started with "
                        + "\(needed) instead")
            }
        }
        return sizes.sorted { $0.0 < $1.0 }
    }

    private func leastSizes(_ control: ControlData) throws -> [String: Int] {
        // Raising `max_wal_senders` on the primary forces every standby to restart. So a cluster that was
        // created with the lower minimum keeps that minimum.
        let isAmple =
            Files.exists(instance.bootstrapMarker)
            || control.required["max_wal_senders"] ?? 0 >= ManagedSettings.walSenders
        let kept = try PreservedAdoptedSettings(of: instance)
        return [
            "max_wal_senders": kept.number("max_wal_senders")
                ?? (isAmple ? ManagedSettings.walSenders : ManagedSettings.fewWALSenders),
            // Postgres does not start if it has more slots on disk than `max_replication_slots` allows.
            "max_replication_slots": max(
                kept.number("max_replication_slots") ?? ManagedSettings.slots,
                try Files.list(instance.data("pg_replslot")).count),
        ]
    }

    func ownSize(_ name: String) throws -> Int { try size(name, filedAs: try valuesInConfigFiles()[name]) }

    private func valuesInConfigFiles() throws -> [String: String] {
        try ["postgresql.conf", "postgresql.auto.conf"].map(instance.data).filter(Files.exists)
            .flatMap { try SettingLine.flattened(try SettingLine.all(in: $0), of: $0) }.values
    }

    /// Returns the numeric value of the setting `name`, whose text in the configuration files is
    /// `valueFromConfigFiles` (nil if the files do not set it). Postgres also accepts forms such as `010`,
    /// `0x10` and `1e2`, so anything but a plain decimal number is evaluated by `postgres -C`.
    private func size(_ name: String, filedAs filed: String?) throws -> Int {
        if filed == nil, let size = Self.defaultSizes(of: instance.version)[name] { return size }
        if let filed, let size = Int(filed), String(size) == filed { return size }
        let text = try settingAtStart(name)
        guard let size = Int(text) else {
            throw PostgresError.refused("reading the settings", "\(name) is '\(text)'")
        }
        return size
    }

    /// Returns the value that the setting `name` would have if Postgres started now, as `postgres -C` reports
    /// it.
    func settingAtStart(_ name: String) throws -> String {
        let arguments = try ["-D", instance.dataDirectory] + context.settings.arguments + ["-C", name]
        do {
            return try instance.run("postgres", arguments, timeout: .seconds(10)).filter { !$0.isWhitespace }
        } catch {
            throw PostgresError.refused("reading the settings", PostgresInstance.errorMessage(in: "\(error)"))
        }
    }

    /// Returns the override of `wal_level` for a user who has not set `logical`. The level is normally
    /// `replica`, because standbys need more than `minimal`. It is `logical` if a logical slot exists and
    /// Postgres is older than 19, because Postgres would not start otherwise.
    private func walLevel() throws -> [(String, String)] {
        let slots = try SlotFiles(instance: instance).present().filter(\.isLogical).map(\.name)
        if slots.isEmpty || instance.version.has(.logicalDecodingOnDemand) {
            return [("wal_level", "replica")]
        }
        context.note(
            "wal_level stays logical, because Postgres would not start with a lower level while there are "
                + "logical slots (\(SlotCopies.list(slots)))")
        return [("wal_level", "logical")]
    }
}
