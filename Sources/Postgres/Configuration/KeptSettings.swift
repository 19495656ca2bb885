internal import Config
package import Platform

/// The values that adopted data had for managed settings, where failover works with them too. The agent uses
/// them in place of its own. Postgres does not read this file, and a first clone gets its source's.
package struct KeptSettings {
    package static let fileName = "matriarch_kept.conf"

    package var values: [String: String] = [:]

    package init() {}

    /// Data that was not adopted has no such file.
    package init(of instance: PostgresInstance) throws(SystemError) {
        let path = instance.data(Self.fileName)
        if Files.exists(path) { values = try SettingLine.all(in: path).values }
    }

    package func number(_ name: String) -> Int? { values[name].flatMap { Int($0) } }

    package func write(in instance: PostgresInstance) throws(SystemError) {
        let lines =
            [
                SettingLine(
                    comment: "Written by matriarch adopt. These settings override the agent's defaults.")
            ]
            + values.sorted { $0.key < $1.key }.map { SettingLine($0.key, $0.value) }
        try Files.replaceDurably(instance.data(Self.fileName), SettingLine.text(of: lines))
    }
}
