internal import Platform
internal import Supervision

/// Checks, before a major upgrade, whether the new Postgres version on this member lacks any extension,
/// library or setting that the current data or configuration uses.
struct MissingFeatures {
    let source: OldClusterProperties
    /// A temporary, empty cluster of the new version. Its server must be running.
    let new: ScratchCluster
    /// A session on the temporary cluster `new`.
    let session: Connection

    private var name: String { "PostgreSQL \(session.version.major)" }
    private var deadline: Deadline { Deadline.after(OldClusterProperties.queryTimeout) }

    func onThisMember() throws -> [DiagnosticFinding] {
        try extensions() + functionLibraries() + settings() + libraries() + legacies
    }

    /// The findings for features that are in use but were removed in the new version, such as RADIUS
    /// authentication. With these features configured, the new version would not start or would admit no
    /// client.
    private var legacies: [DiagnosticFinding] {
        guard session.version.has(.noLegacies) else { return [] }
        return source.legacies.map {
            DiagnosticFinding(.alarm, "settings", "\(name) lacks \($0.use)", remedy: $0.remedy)
        }
    }

    private func extensions() throws -> [DiagnosticFinding] {
        let available = try session.query("select name from pg_available_extensions", until: deadline)
        let missing = source.extensions.filter { !available.cells.contains([$0.key]) }
        return missing.sorted { $0.key < $1.key }.map { lacking, databases in
            DiagnosticFinding(
                .alarm, "extensions",
                "\(name) lacks the extension \(lacking), which is used in "
                    + databases.joined(separator: ", "),
                remedy:
                    "install the extension for \(name) on this member; dropping the extension would "
                    + "delete its data"
            )
        }
    }

    /// Checks that the new version can load every library that the databases' C functions use.
    ///
    /// The trial upgrade of the schema (`UpgradeRehearsal`) can miss such a library, because it runs only on
    /// the primary and creates each extension in its default version. TimescaleDB, for example, has a
    /// separate library for each of its versions.
    private func functionLibraries() throws -> [DiagnosticFinding] {
        let loader = try Connection.open(new.parameters, until: deadline)
        // Load the libraries with shorter names first, as `pg_upgrade` does, because a library may depend on
        // one with a shorter name.
        let inOrder = source.functionLibraries.sorted { ($0.key.count, $0.key) < ($1.key.count, $1.key) }
        return try inOrder.compactMap { library, databases in
            let error = try LibraryCheck.firstError(
                of: [library], loader, within: OldClusterProperties.queryTimeout)
            guard let error else { return nil }
            return DiagnosticFinding(
                .alarm, "libraries",
                "\(name) can't load a library needed by functions in the "
                    + "\(databases.count == 1 ? "database" : "databases") "
                    + "\(databases.joined(separator: ", ")): \(error)",
                remedy: "on this member, install the \(name) package of the extension, in the extension "
                    + "version that you use now. If there is no such package, first update the "
                    + "extension to a release that supports \(name)")
        }
    }

    private func settings() throws -> [DiagnosticFinding] {
        try source.settings.filter { try value(of: $0.name) == nil }.map { setting, place in
            DiagnosticFinding(
                .alarm, "settings", "\(name) has no setting \(setting), but it is set in \(place)",
                remedy:
                    "remove the setting from that file, or, if it is a cluster-wide setting, run "
                    + "`matriarch config reset \(setting)`"
            )
        }
    }

    /// Checks that the new version can load the libraries in `session_preload_libraries`,
    /// `local_preload_libraries` and `archive_library`. Postgres starts even if one of them is missing, but
    /// then refuses sessions or archives no WAL.
    private func libraries() throws -> [DiagnosticFinding] {
        try source.libraries.compactMap { setting, list, place in
            var parameters = new.parameters
            let loader = setting == "archive_library" ? "session_preload_libraries" : setting
            parameters["options"]? += SessionOptions.setting(loader, to: list)
            do throws(PostgresError) {
                _ = try Connection.open(parameters, until: deadline)
                return nil
            } catch {
                guard error.state != nil else { throw error }
                return DiagnosticFinding(
                    .alarm, "libraries",
                    "\(name) can't load the \(setting) set by \(place): \(error.message)",
                    remedy:
                        "install the library for \(name) on this member, or remove the library from that "
                        + "setting"
                )
            }
        }
    }

    /// Checks that the new version allows enough replication origins for the existing subscriptions. From
    /// PostgreSQL 18 on, the limit is the separate setting `max_active_replication_origins`, which can't be
    /// set before the upgrade.
    func origins(after old: PostgresVersion) throws -> [DiagnosticFinding] {
        let (setting, count) = ("max_active_replication_origins", source.subscriptions)
        guard let limit = try value(of: setting).flatMap({ Int($0) }), count > limit else { return [] }
        let text =
            "\(name) will start with \(setting) = \(limit), which is too low for the \(count) "
            + "subscriptions"
        let raise = "after the upgrade, raise \(setting) with `matriarch config set`, and restart Postgres"
        guard old.has(.upgradeKeepsLogicalReplication) else {
            return [DiagnosticFinding(.warning, "subscriptions", text, remedy: raise)]
        }
        let remedy =
            "this setting can't be raised before the upgrade, so reduce the subscriptions to \(limit). "
            + "1) For each extra subscription, stop writes on its publisher, let the subscription catch up, "
            + "and drop it. 2) Then, \(raise). 3) Create the dropped subscriptions again with "
            + "copy_data = false. 4) Only then resume the writes"
        return [DiagnosticFinding(.alarm, "subscriptions", text, remedy: remedy)]
    }

    func locks(after old: PostgresVersion) -> [DiagnosticFinding] {
        let setting = "max_locks_per_transaction"
        guard session.version.has(.fixedLockTable), !old.has(.fixedLockTable),
            let place = source.settings.last(where: { $0.name == setting })?.place
        else { return [] }
        return [
            DiagnosticFinding(
                .warning, "settings",
                "\(place) sets \(setting), but in \(name) the same value allows only half as many locks",
                remedy: "before the upgrade, double \(setting) and restart Postgres")
        ]
    }

    /// Returns the value of a setting in the new version; nil if the new version has no such setting.
    private func value(of setting: String) throws -> String? {
        try session.query("select current_setting($1, true)", [setting], until: deadline).value
    }
}
