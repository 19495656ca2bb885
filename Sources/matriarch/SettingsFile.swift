import Config
import Control
import Platform
import Postgres
import Supervision

/// The cluster-wide settings of Matriarch and Postgres, in the file format that `config apply` reads and
/// `config export` prints.
struct SettingsFile {
    /// A setting whose value in the file differs from its current value in the cluster.
    struct SettingDifference: Encodable, Equatable {
        let key: String
        /// The current value, or nil for a Postgres parameter that the cluster does not set.
        let from: String?
        let to: String?

        var text: String {
            "\(key): \(from?.asSettingValue ?? "not set") → \(to?.asSettingValue ?? "not set")"
        }
    }

    static let mostBytes = 1 << 20

    /// The values by setting name. The dictionary contains every cluster-wide Matriarch setting, in the form
    /// that the agents print, and those Postgres parameters that are set.
    private(set) var values: [String: String]

    init(values: [String: String]) { self.values = values }

    /// Parses a settings file. As in postgresql.conf, the last value is used if a key appears more than once.
    ///
    /// - Throws: An error that lists the first 20 mistakes in the file, each with its line number.
    init(_ bytes: [UInt8], path: String) throws(Failure) {
        values = [:]
        var (shared, mistakes) = (Configuration.standard, [String]())
        for entry in ConfigurationFileParser.parse(bytes) {
            do {
                let line = try entry.get()
                if let mistake = handleLine(line, &shared) { mistakes.append("\(line.number): \(mistake)") }
            } catch { mistakes.append("\(error.number): \(error.text)") }
        }
        guard mistakes.isEmpty else {
            throw Failure(mistakes.prefix(20).map { "\(path):\($0.withoutControls)" }.joined(separator: "\n"))
        }
        for setting in Setting.shared { values[setting.key] = setting.text(in: shared) }
    }

    /// Validates one line and stores its value: a Matriarch setting in `shared`, and a Postgres parameter in
    /// `values`.
    ///
    /// - Returns: An error message if the line is invalid, and nil otherwise.
    private mutating func handleLine(_ line: ConfigurationFileParser.Line, _ shared: inout Configuration)
        -> String?
    {
        if SettingInclude.Kind(rawValue: line.key) != nil {
            return "\(line.key) is not supported here: copy the included settings into this file"
        }
        do { _ = try SettingsChange(setting: ["\(line.key)=\(line.value)"]) } catch { return "\(error)" }
        if let setting = Setting.named(line.key) { return shared.take(line.value.trimmed, for: setting) }
        values[line.key] = line.value
        return nil
    }

    var lines: [String] {
        let own = Setting.shared.map(\.key)
        func lines(_ keys: [String]) -> [String] {
            keys.compactMap { key in values[key].map { "\(key) = \($0.asSettingValue)" } }
        }
        return ["# Matriarch"] + lines(own) + ["", "# PostgreSQL"]
            + lines(values.keys.filter { !own.contains($0) }.sorted())
    }

    func differences(from present: SettingsFile) -> [SettingDifference] {
        // The cluster automatically changes `synchronous_mode` from `auto` to `quorum`. A file that still
        // says `auto` therefore does not count as different from `quorum`.
        let grown = SettingDifference(key: SharedSetting.synchronousMode.key, from: "quorum", to: "auto")
        return Set(values.keys).union(present.values.keys).sorted()
            .map { SettingDifference(key: $0, from: present.values[$0], to: values[$0]) }
            .filter { $0.from != $0.to && $0 != grown }
    }
}
