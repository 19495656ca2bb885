internal import Config
internal import Platform
package import Supervision

/// Manages the file with the cluster-wide settings from `matriarch config set`, which Postgres reads before
/// the agent's own settings.
///
/// A second file, the *proven* copy, holds the newest values with which this member's Postgres has started
/// successfully. If a start fails with newer values, the agent reverts to the proven copy.
package struct ClusterSettingsFile {
    package static let name = "matriarch_settings.conf"
    /// The name of the file with the proven values. Those values are proven only for this machine, because
    /// another machine may have fewer resources.
    package static let provenName = "matriarch_settings_proven.conf"
    private static let head = "# Written by matriarchd; change it with: matriarch config set KEY=VALUE\n"

    let instance: PostgresInstance

    package init(instance: PostgresInstance) { self.instance = instance }

    private var path: String { instance.data(Self.name) }
    private var provenPath: String { instance.data(Self.provenName) }

    /// Writes `settings` to the file of cluster-wide settings.
    ///
    /// - Returns: Whether the file changed.
    package func write(_ settings: [PostgresSetting]) throws -> Bool {
        let lines = settings.map { "\($0.name) = \($0.value.asSettingValue)\n" }
        if !refusal.dropFirst().allSatisfy({ lines.contains($0 + "\n") }) { try forgetRefusal() }
        return try Files.replaceIfDifferent(path, Self.head + lines.joined())
    }

    /// Whether the current values differ from those with which Postgres last started successfully.
    func isUnproven() throws -> Bool { try text(path) != text(provenPath) }

    /// Reverts the file to the values with which Postgres last started successfully.
    ///
    /// - Returns: The lines that the revert removed from the file.
    func revertToProvenValues() throws -> [String] {
        let (wanted, proven) = (try text(path), try text(provenPath))
        _ = try Files.replaceIfDifferent(path, proven)
        let kept = proven.split(separator: "\n")
        return wanted.split(separator: "\n").filter { !kept.contains($0) }.map(String.init)
    }

    /// Records that Postgres has started successfully with the current values.
    func prove() throws { _ = try Files.replaceIfDifferent(provenPath, try text(path)) }

    /// Records the current values as proven if the file was last written before the running postmaster
    /// started. The caller must know that Postgres accepts sessions.
    func proveIfRead() throws {
        // Each postmaster writes postmaster.opts after it has read its settings, so the modification time of
        // that file marks the start.
        guard let start = Files.stamp(instance.data("postmaster.opts")), let change = Files.stamp(path),
            (change.seconds, change.nanoseconds) < (start.seconds, start.nanoseconds)
        else { return }
        try prove()
    }

    private func text(_ path: String) throws -> String {
        Files.exists(path) ? try Files.readText(path) : Self.head
    }

    // MARK: Values with which Postgres failed to start

    /// The path of the file that records a failed start. Its first line is the reason, and the other lines
    /// are the refused settings. The file is kept until one of those settings changes, or until the next
    /// start tries them again.
    private var refusalPath: String { instance.runtimeDirectory + "/refused-settings" }

    private var refusal: [String] {
        (try? Files.readText(refusalPath))?.split(separator: "\n").map(String.init) ?? []
    }

    package var refused: RefusedSettings? {
        let lines = refusal
        return lines.first.map { RefusedSettings(names: lines.dropFirst().map(Self.name), reason: $0) }
    }

    /// Logs and records that Postgres failed to start with the settings in `lines`. If some of those settings
    /// need a restart, only they are recorded as the likely cause.
    ///
    /// - Parameter names: The names of all settings that Postgres reads only at startup, or nil if they are
    ///   unknown.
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
