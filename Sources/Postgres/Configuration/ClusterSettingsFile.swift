internal import Platform
package import Supervision

/// What the cluster sets on all members (`matriarch config set`), in a file that is read before the agent's
/// own, and the newest such values that this Postgres has started with, to go back to.
package struct ClusterSettingsFile {
    package static let name = "matriarch_settings.conf"
    /// This file is valid for one machine only, because another may be smaller.
    package static let provenName = "matriarch_settings_proven.conf"
    private static let head = "# Written by matriarchd; change it with: matriarch config set KEY=VALUE\n"

    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    private var path: String { instance.data(Self.name) }
    private var provenPath: String { instance.data(Self.provenName) }

    /// - Returns: whether anything changed.
    package func write(_ settings: [PostgresSetting]) throws -> Bool {
        let lines = settings.map { "\($0.name) = '\(Self.escaped($0.value))'\n" }
        if !refusal.dropFirst().allSatisfy({ lines.contains($0 + "\n") }) { try forgetRefusal() }
        return try Files.replaceIfDifferent(path, Self.head + lines.joined())
    }

    /// Whether Postgres was never started with the values that are there now.
    func isUnproven() throws -> Bool { try text(path) != text(provenPath) }

    /// - Returns: the lines that are taken back.
    func goBack() throws -> [String] {
        let (wanted, proven) = (try text(path), try text(provenPath))
        _ = try Files.replaceIfDifferent(path, proven)
        let kept = proven.split(separator: "\n")
        return wanted.split(separator: "\n").filter { !kept.contains($0) }.map(String.init)
    }

    /// Records that Postgres runs with the current values.
    func prove() throws { _ = try Files.replaceIfDifferent(provenPath, try text(path)) }

    /// Records the same for a Postgres that accepts sessions, whenever it was started, if it has read the
    /// current values.
    func proveIfRead() throws {
        // Each postmaster writes this file after it has read its settings.
        guard let start = Files.stamp(instance.data("postmaster.opts")), let change = Files.stamp(path),
            (change.seconds, change.nanoseconds) < (start.seconds, start.nanoseconds)
        else { return }
        try prove()
    }

    private func text(_ path: String) throws -> String {
        Files.exists(path) ? try Files.readText(path) : Self.head
    }

    /// Escapes a quoted value scalar by scalar, because a combining accent does not hide a quote from
    /// Postgres.
    private static func escaped(_ value: String) -> String {
        let escapes: [Unicode.Scalar: String] = ["\\": "\\\\", "'": "''", "\n": "\\n", "\r": "\\r"]
        return value.unicodeScalars.map { escapes[$0] ?? String($0) }.joined()
    }

    // MARK: values that Postgres did not start with

    /// The file holds the reason, then the refused lines. It stays until one of them changes or the next
    /// start tries them again.
    private var refusalPath: String { instance.runtimeDirectory + "/refused-settings" }

    private var refusal: [String] {
        (try? Files.readText(refusalPath))?.split(separator: "\n").map(String.init) ?? []
    }

    package var refused: RefusedSettings? {
        let lines = refusal
        return lines.first.map { RefusedSettings(names: lines.dropFirst().map(Self.name), reason: $0) }
    }

    /// - Parameter names: all settings that only a start reads; nil when they are not known.
    func noteRefusal(of lines: [String], needingRestart names: [String]?, _ reason: String) throws {
        let suspects = lines.filter { names?.contains(Self.name(in: $0)) ?? true }
        let kept = suspects.isEmpty ? lines : suspects
        let line = reason.split(whereSeparator: \.isNewline).joined(separator: " ")
        Log.warning(
            "Postgres did not start with the changed cluster-wide settings, so the previous settings "
                + "were restored on this member", [("reason", line)])
        if !kept.isEmpty { try Files.replace(refusalPath, ([line] + kept).map { $0 + "\n" }.joined()) }
    }

    func forgetRefusal() throws { if Files.exists(refusalPath) { try Files.removeDurably(refusalPath) } }

    private static func name(in line: String) -> String { String(line.prefix { $0 != " " }) }
}
