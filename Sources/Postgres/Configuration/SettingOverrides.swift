internal import Platform

/// Temporarily overrides the user's value of a Postgres setting, and restores the user's value when the
/// override is no longer needed.
///
/// A value from a configuration file is overridden in a file that Postgres reads later. A value from ALTER
/// SYSTEM takes precedence over all files, so it must be replaced. The user's value is then saved in
/// postgresql.auto.conf as `matriarch.NAME`, so that clones and rewinds copy both values together.
package struct SettingOverrides {
    /// The name of the file that holds the overrides. Postgres reads it because the file of
    /// `SlotCopyRegistry` includes it.
    package static let fileName = "matriarch_overrides.conf"

    let instance: PostgresInstance
    let session: Connection
    let deadline: Deadline

    private var path: String { instance.data(Self.fileName) }

    /// Puts into effect the value that `fit` derives from the user's value of the setting `name`. Does
    /// nothing if this Postgres version lacks the setting, or if the user has not set it.
    ///
    /// - Parameters:
    ///   - off: The setting's default value. If it is nil, the call does nothing unless the setting is
    ///     currently overridden.
    ///   - fit: A function that takes the user's value and returns the value to use.
    /// - Returns: The user's value and the value now in use, or nil if no file was changed.
    @discardableResult
    func adapt(
        _ name: String, off: String?, _ fit: (String) throws -> String
    ) throws -> (requested: String, value: String)? {
        let memo = "matriarch.\(name)"
        let inForce = try session.query(
            "select current_setting($1, true), coalesce(current_setting($2, true), '')", [name, memo],
            until: deadline
        ).first
        guard let current = inForce?[0] else { return nil }
        let lines = Files.exists(path) ? try Files.readText(path).split(separator: "\n").map(String.init) : []
        let others = lines.filter { !$0.hasPrefix(name + " ") && !$0.hasPrefix("#") }
        let isOverridden = lines.contains { $0.hasPrefix(name + " ") }
        guard current != off ?? current || inForce?[1] != "" || isOverridden else { return nil }

        let (filed, altered, kept) = try sources(name, memo)
        // The saved entry has the form "user's value|override|previous override". The third part exists in
        // case the agent exits between the two ALTER SYSTEM statements below.
        let parts = kept?.split(separator: "|", omittingEmptySubsequences: false).map(String.init) ?? []
        let alteredRequest = altered.map { parts.dropFirst().contains($0) ? parts[0] : $0 }
        let requested = alteredRequest ?? filed ?? off ?? current
        let value = try fit(requested)
        var isChanged = false
        if let altered, altered != value {
            if value != requested { try alter(memo, to: "\(requested)|\(value)|\(altered)") }
            try alter(name, to: value)
            isChanged = true
        }
        if altered != nil, value != requested {
            if isChanged || parts.count != 2 { try alter(memo, to: "\(requested)|\(value)") }
        } else if kept != nil {
            try alter(memo, to: nil)
            isChanged = true
        }
        let line = altered == nil && value != requested ? ["\(name) = '\(value)'"] : []
        if isOverridden || !line.isEmpty { isChanged = try write((others + line).sorted()) || isChanged }
        if isChanged || (value != current && value != requested) {
            _ = try session.query("select pg_reload_conf()", until: deadline)
        }
        return isChanged ? (requested, value) : nil
    }

    /// Removes any override of the setting `name`, so that the user's value is in effect again.
    func restore(_ name: String) throws { try adapt(name, off: nil) { $0 } }

    /// Returns three values, each nil if absent: the value of `name` in the user's configuration files, the
    /// value of `name` in postgresql.auto.conf, and the saved entry `memo` in postgresql.auto.conf.
    private func sources(_ name: String, _ memo: String) throws -> (String?, String?, String?) {
        let rows = try session.query(
            """
            select lower(name) = $1, sourcefile like '%/postgresql.auto.conf', setting from pg_file_settings
            where lower(name) in ($1, $2) and sourcefile not like '%/' || $3 order by seqno
            """, [name, memo, Self.fileName], until: deadline
        ).cells
        func last(_ isSetting: String, _ isAltered: String) -> String? {
            rows.last { $0[0] == isSetting && $0[1] == isAltered }?[2]
        }
        return (last("t", "f"), last("t", "t"), last("f", "t"))
    }

    /// Runs ALTER SYSTEM SET for the setting `name`, or ALTER SYSTEM RESET if `value` is nil.
    func alter(_ name: String, to value: String?) throws {
        try session.resumeLogging(until: deadline)
        // Before Postgres 17, ALTER SYSTEM accepts a custom setting (a name with a dot) only if the session
        // has already defined that setting.
        if name.contains(".") { _ = try session.query("set \(name) = 'in use'", until: deadline) }
        let format = value == nil ? "alter system reset \(name)" : "alter system set \(name) = %L"
        let statement = try session.query(
            "select format($1::text, $2::text)", [format, value], until: deadline)
        _ = try session.query(statement.value ?? "", until: deadline)
    }

    private func write(_ lines: [String]) throws -> Bool {
        let head = "# Written by matriarchd. Do not edit: your changes would be overwritten."
        let isChanged = try Files.replaceIfDifferent(path, ([head] + lines).map { $0 + "\n" }.joined())
        try SlotCopyRegistry.read(instance).write()
        return isChanged
    }
}
