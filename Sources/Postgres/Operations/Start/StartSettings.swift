internal import Config
internal import Platform

/// Works out the settings that only a start can change (docs/internals/settings.md).
struct StartSettings {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Postgres' own values of the sizes that a standby must match, which a test compares.
    static func defaultSizes(of version: PostgresVersion) -> [String: Int] {
        [
            "max_connections": 100, "max_worker_processes": 8, "max_wal_senders": 10,
            "max_replication_slots": 10, "max_prepared_transactions": 0,
            "max_locks_per_transaction": version.has(.fixedLockTable) ? 128 : 64,
        ]
    }

    /// Returns the settings that must differ from the user's own values.
    ///
    /// - Parameter control: nil for a primary.
    func overrides(standbyAfter control: ControlData?) throws -> [(String, String)] {
        // This also has Postgres check all files, so the sizes can be read from them without a process each.
        let level = try settingAtStart("wal_level")
        let hold = control == nil ? [] : ReplayPause(instance: instance).startSettings
        return try startSizes(standbyAfter: control) + (level == "logical" ? [] : walLevel()) + hold
    }

    /// A standby refuses to start with less than its WAL was written with, so it gets those values. The order
    /// in which a setting is changed on the members then does not matter.
    private func startSizes(standbyAfter control: ControlData?) throws -> [(String, String)] {
        let least = try leastSizes(control ?? ControlData.read(instance))
        var sizes: [(String, String)] = []
        let filed = try filedValues()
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
        // More walsenders at a primary restart each standby, so a cluster that began with few keeps them.
        let isAmple =
            Files.exists(instance.bootstrapMarker)
            || control.required["max_wal_senders"] ?? 0 >= ManagedSettings.walSenders
        let kept = try KeptSettings(of: instance)
        return [
            "max_wal_senders": kept.number("max_wal_senders")
                ?? (isAmple ? ManagedSettings.walSenders : ManagedSettings.fewWALSenders),
            // Postgres does not start with more slots on disk than it may have.
            "max_replication_slots": max(
                kept.number("max_replication_slots") ?? ManagedSettings.slots,
                try Files.list(instance.data("pg_replslot")).count),
        ]
    }

    func ownSize(_ name: String) throws -> Int { try size(name, filedAs: try filedValues()[name]) }

    private func filedValues() throws -> [String: String] {
        try ["postgresql.conf", "postgresql.auto.conf"].map(instance.data).filter(Files.exists)
            .flatMap { try SettingLine.flattened(try SettingLine.all(in: $0), of: $0) }.values
    }

    /// Postgres is asked for any value but a plain number: it also takes `010`, `0x10` and `1e2`.
    private func size(_ name: String, filedAs filed: String?) throws -> Int {
        if filed == nil, let size = Self.defaultSizes(of: instance.version)[name] { return size }
        if let filed, let size = Int(filed), String(size) == filed { return size }
        let text = try settingAtStart(name)
        guard let size = Int(text) else {
            throw PostgresError.refused("reading the settings", "\(name) is '\(text)'")
        }
        return size
    }

    /// The value that Postgres would start with now.
    func settingAtStart(_ name: String) throws -> String {
        let arguments = try ["-D", instance.dataDirectory] + context.settings.arguments + ["-C", name]
        do {
            return try instance.run("postgres", arguments, timeout: .seconds(10)).filter { !$0.isWhitespace }
        } catch {
            throw PostgresError.refused("reading the settings", PostgresInstance.errorMessage(in: "\(error)"))
        }
    }

    /// With a logical slot Postgres before 19 starts only with `logical`. Standbys need more than `minimal`.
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
