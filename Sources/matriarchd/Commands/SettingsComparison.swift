import Config
import Control
import Postgres
import Supervision

/// Compares the cluster-wide Postgres parameters with the values that each member's Postgres actually has.
struct SettingsComparison {
    var shared: [PostgresSetting] = []
    /// The parameters of each data member. `settings` is nil for a member that did not answer.
    var members: [(name: String, settings: [MemberSetting]?)] = []
    /// Whether backups are configured. Each agent then sets `archive_command` with its own paths, so
    /// differences in that parameter are not reported.
    var hasBackups = false

    /// A difference between one member's value of a parameter and the cluster-wide value.
    struct SettingDeviation {
        enum Kind { case overruled, notInForce, notThereYet }

        let member: String
        let kind: Kind
        /// The member's own value; nil if the member uses Postgres' default.
        let value: String?

        /// Returns a description of the difference for the operator.
        ///
        /// - Parameter showsValue: whether to include the member's value. Pass false if the reader must not
        ///   see a value that may be a secret.
        func text(showsValue: Bool) -> String {
            let own = value.flatMap { showsValue ? "'\($0)'" : nil } ?? "another value"
            return switch kind {
            case .overruled: "\(member) has \(own), set by ALTER SYSTEM"
            case .notInForce: "\(member) still runs with \(own)"
            case .notThereYet: "\(member) has not applied the setting yet"
            }
        }
    }

    var silent: [String] { members.filter { $0.settings == nil }.map(\.name) }

    func departures(from setting: PostgresSetting) -> [SettingDeviation] {
        members.compactMap { member, settings in
            guard let settings else { return nil }
            let own = settings.first { $0.name == setting.name }
            guard let own, Self.isSame(own.value, setting.value) else {
                let kind = own?.origin == .alterSystem ? SettingDeviation.Kind.overruled : .notThereYet
                return SettingDeviation(member: member, kind: kind, value: own?.value)
            }
            return own.running.map { SettingDeviation(member: member, kind: .notInForce, value: $0) }
        }
    }

    /// Returns whether a member's value equals the cluster-wide value. Members truncate long values in their
    /// answers, so a truncated value only has to be a prefix.
    private static func isSame(_ own: String, _ shared: String) -> Bool {
        own == shared || own.utf8.count >= MemberSetting.longestValue && shared.utf8.starts(with: own.utf8)
    }

    // MARK: for doctor

    /// The parameters for which a difference between members is a warning rather than a note. Such a
    /// difference matters after a failover, because only the primary uses the parameter, or because
    /// applications depend on it.
    private static let warningParameters: Set = [
        "archive_mode", "archive_command", "archive_library", "archive_timeout", "wal_level", "ssl",
        "shared_preload_libraries", "session_preload_libraries", "max_connections",
        "max_prepared_transactions",
        "max_replication_slots", "max_wal_senders", "track_commit_timestamp", "default_transaction_read_only",
        "search_path", "timezone",
    ]

    /// The findings for `matriarch doctor`. They omit the parameters' values, which may be secrets.
    var findings: [DiagnosticFinding] { overruled + unequal + uncompared }

    private var uncompared: [DiagnosticFinding] {
        guard members.count > 1 else { return [] }
        return silent.map {
            DiagnosticFinding(
                .note, "settings",
                "this member did not answer, so its Postgres parameters were not compared with those of "
                    + "the other members",
                node: $0)
        }
    }

    /// Warnings about cluster-wide parameters that a member overrides with ALTER SYSTEM. Parameters that only
    /// await a restart are left out, because each member reports those itself.
    private var overruled: [DiagnosticFinding] {
        shared.flatMap { setting in
            departures(from: setting).filter { $0.kind == .overruled }.map { departure in
                DiagnosticFinding(
                    .warning, "settings",
                    "\(setting.name) differs from the cluster-wide value: "
                        + "\(departure.text(showsValue: false))",
                    remedy:
                        "unless that member needs its own value, run on it: alter system reset "
                        + "\(setting.name); select pg_reload_conf()",
                    node: departure.member)
            }
        }
    }

    private var unequal: [DiagnosticFinding] {
        let told = members.compactMap { name, settings in
            settings.map { (name: name, values: Dictionary($0.map { ($0.name, $0.value) }) { $1 }) }
        }
        let names = Set(told.flatMap(\.values.keys)).subtracting(shared.map(\.name))
            .subtracting(hasBackups ? ["archive_command"] : [])
        return names.sorted().compactMap { name in
            let groups = Dictionary(grouping: told) { $0.values[name] }.values
                .map { $0.map(\.name).joined(separator: ", ") }
            guard groups.count > 1 else { return nil }
            return DiagnosticFinding(
                Self.warningParameters.contains(name) ? .warning : .note, "settings",
                "\(name) is not the same on all members (\(groups.sorted().joined(separator: " | "))), so it "
                    + "can change after a failover or switchover",
                remedy:
                    "if one value suits every member, run `matriarch config set \(name)=…`, and remove "
                    + "the parameter from the members' own files")
        }
    }
}

extension ConfigShowRow {
    /// This line as an unprivileged user may see it: a value that may be a secret is replaced by a
    /// placeholder.
    var forEverybody: ConfigShowRow {
        SecretSettings.contains(key) ? ConfigShowRow(key: key, value: SecretSettings.placeholder) : self
    }
}
