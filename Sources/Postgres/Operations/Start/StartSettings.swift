internal import Platform
internal import Supervision

/// Works out the settings that only a start can change (docs/internals/settings.md).
struct StartSettings {
    let context: OperationContext

    private var instance: PostgresInstance { context.instance }

    /// Returns the sizes that must be raised above the user's own values.
    ///
    /// A standby refuses to start with less than its WAL was written with, so it gets those values. The order
    /// in which a setting is changed on the members then does not matter.
    ///
    /// - Parameter control: nil for a primary.
    func startSizes(standbyAfter control: ControlData?) throws -> [(String, String)] {
        let least = try leastSizes(control ?? ControlData.read(instance))
        var sizes: [(String, String)] = []
        for (name, needed) in least.merging(control?.required ?? [:], uniquingKeysWith: max) where needed > 0
        {
            let own = try ownSize(name)
            guard own < needed else { continue }
            sizes.append((name, String(needed)))
            if least[name] == nil {
                context.note("\(name) = \(own) is below the primary's: this standby starts with \(needed)")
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

    func ownSize(_ name: String) throws -> Int {
        let text: String
        do { text = try settingAtStart(name) } catch {
            throw PostgresError.refused("reading the settings", PostgresInstance.errorMessage(in: "\(error)"))
        }
        guard let size = Int(text) else {
            throw PostgresError.refused("reading the settings", "\(name) is '\(text)'")
        }
        return size
    }

    /// The value that Postgres would start with now.
    func settingAtStart(_ name: String) throws -> String {
        let arguments = try ["-D", instance.dataDirectory] + context.settings.arguments + ["-C", name]
        return try instance.run("postgres", arguments, limit: 10).filter { !$0.isWhitespace }
    }

    /// Keeps the user's `wal_level` where possible. With a logical slot Postgres starts only with `logical`,
    /// and standbys need more than `minimal`.
    func walLevel() throws -> [(String, String)] {
        // The start that follows reports settings that cannot be read.
        if (try? settingAtStart("wal_level")) == "logical" { return [] }
        let slots = try SlotFiles(instance: instance).present().filter(\.isLogical).map(\.name)
        if slots.isEmpty { return [("wal_level", "replica")] }
        context.note("wal_level stays logical: there are logical slots (\(SlotCopies.list(slots)))")
        return [("wal_level", "logical")]
    }
}
