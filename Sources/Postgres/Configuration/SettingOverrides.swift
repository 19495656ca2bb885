internal import Platform

/// Puts another value of a setting in force than the user's, and the user's again when that fits.
///
/// A value from a file is overridden in a file that is read later. A value from ALTER SYSTEM wins over all
/// files, so it is replaced, and kept in `matriarch.NAME` beside it: clones and rewinds take both along.
package struct SettingOverrides {
    /// The file of `SlotRecord` includes this file.
    package static let fileName = "matriarch_overrides.conf"

    let instance: PostgresInstance
    let session: Connection
    let deadline: Deadline

    private var path: String { instance.data(Self.fileName) }

    /// Does nothing where Postgres lacks the setting, or the user has not set it.
    ///
    /// - Parameters:
    ///   - off: the setting's default; nil to do nothing unless it is overridden.
    ///   - fit: gives the value for the user's.
    /// - Returns: the two values, when a file was changed.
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
        // The user's value, then those that were written in its place: the last, and the one before in case
        // the agent ended between the two statements.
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

    /// Puts the user's value in force again.
    func restore(_ name: String) throws { try adapt(name, off: nil) { $0 } }

    /// What the user's files say, what postgresql.auto.conf says, and what is kept there.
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

    /// ALTER SYSTEM; a nil value is a reset.
    func alter(_ name: String, to value: String?) throws {
        try session.resumeLogging(until: deadline)
        // Before Postgres 17, ALTER SYSTEM takes a name with a dot only if the session knows it.
        if name.contains(".") { _ = try session.query("set \(name) = 'in use'", until: deadline) }
        let format = value == nil ? "alter system reset \(name)" : "alter system set \(name) = %L"
        let statement = try session.query(
            "select format($1::text, $2::text)", [format, value], until: deadline)
        _ = try session.query(statement.value ?? "", until: deadline)
    }

    private func write(_ lines: [String]) throws -> Bool {
        let head = "# Written by matriarchd. Do not edit: your changes would be overwritten."
        let isChanged = try Files.replaceIfDifferent(path, ([head] + lines).map { $0 + "\n" }.joined())
        try SlotRecord.read(instance).write()
        return isChanged
    }
}
