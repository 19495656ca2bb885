internal import Config
package import Platform

/// The original values of agent-managed settings in a data directory that `matriarch adopt` took over. Only
/// values that are compatible with failover are kept, and the agent uses them instead of its own values.
///
/// The values are stored in a file in the data directory that Postgres itself does not read. A member that is
/// cloned for the first time gets the file from the clone's source.
package struct PreservedAdoptedSettings {
    package static let fileName = "matriarch_kept.conf"

    package var values: [String: String] = [:]

    package init() {}

    /// Reads the kept values from the data directory. There are no values if the data was not adopted,
    /// because the file then does not exist.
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
