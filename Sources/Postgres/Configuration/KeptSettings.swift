internal import Config
internal import Platform

/// The values that adopted data had for managed settings, where failover works with them too. The agent uses
/// them in place of its own. Postgres does not read this file, and a first clone gets its source's.
struct KeptSettings {
    static let fileName = "matriarch_kept.conf"

    var values: [String: String] = [:]

    init() {}

    /// Data that was not adopted has no such file.
    init(of instance: PostgresInstance) throws(SystemError) {
        let path = instance.data(Self.fileName)
        if Files.exists(path) { values = try SettingLine.all(in: path).values }
    }

    func number(_ name: String) -> Int? { values[name].flatMap { Int($0) } }

    func write(in instance: PostgresInstance) throws(SystemError) {
        let lines =
            [
                SettingLine(
                    comment: "Written by matriarch adopt. The agent uses these in place of its own values.")
            ]
            + values.sorted { $0.key < $1.key }.map { SettingLine($0.key, $0.value) }
        try Files.replaceDurably(instance.data(Self.fileName), SettingLine.text(of: lines))
    }
}
