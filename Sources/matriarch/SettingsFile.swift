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

        /// The difference without values that may be secret.
        var shown: SettingDifference {
            guard SecretSettings.contains(key) else { return self }
            let hide = { (_: String) in SecretSettings.placeholder }
            return SettingDifference(key: key, from: from.map(hide), to: to.map(hide))
        }

        var text: String {
            let words = [from, to].map { value in
                value.map { SecretSettings.contains(key) ? SecretSettings.placeholder : $0.asSettingValue }
            }
            return "\(key): \(words[0] ?? "not set") → \(words[1] ?? "not set")"
        }

        /// Whether a crash or a failover can lose more commits after the change than before.
        var weakensDurability: Bool {
            if key == SharedSetting.synchronousMode.key {
                let strength = ["off", "auto", "quorum", "quorum_strict"].map(Optional.some)
                return strength.firstIndex(of: to) ?? 0 < strength.firstIndex(of: from) ?? 0
            }
            if key == SharedSetting.maximumLagOnFailover.key, let setting = Setting.named(key) {
                let lags = [from, to].map { value in
                    var configuration = Configuration.standard
                    _ = configuration.take(value ?? "", for: setting)
                    return configuration.maximumLagOnFailover
                }
                return lags[1] > lags[0]
            }
            guard let to, key == "synchronous_commit" else {
                return false
            }
            return !OperatorTLSSettings.isTrue(to) && to.lowercased() != "remote_apply"
        }
    }

    static let mostBytes = 1 << 20
    private static let mostMistakes = 100

    /// The values by setting name. The dictionary contains every cluster-wide Matriarch setting, in the form
    /// that the agents print, and those Postgres parameters that are set.
    private(set) var values: [String: String]

    /// The number of the line that sets each key. It is empty unless the values were read from a file.
    private(set) var lineNumbers: [String: Int] = [:]
    /// The lines that are invalid by themselves, with an error message for each. `values` lacks these lines.
    private(set) var mistakes: [(line: Int, text: String)] = []

    init(values: [String: String]) { self.values = values }

    /// Parses a settings file. As in postgresql.conf, the last value is used if a key appears more than once.
    init(_ bytes: [UInt8]) {
        values = [:]
        var shared = Configuration.standard
        for entry in ConfigurationFileParser.parse(bytes) {
            do {
                let line = try entry.get()
                if let mistake = handleLine(line, &shared) { mistakes.append((line.number, mistake)) }
                lineNumbers[line.key] = line.number
            } catch { mistakes.append((error.number, error.text)) }
        }
        for setting in Setting.shared { values[setting.key] = setting.text(in: shared) }
    }

    /// Returns one message for the file's own mistakes and for the `refusals` of the members, with one line
    /// for each, in the order of the file. A refusal gets the number of the line whose key it names first, or
    /// else of the line whose value it quotes.
    func report(with refusals: [String], path: String) -> String {
        let placed = refusals.map { refusal -> (line: Int?, text: String) in
            let words = refusal.lowercased().split { !$0.isLetter && !$0.isNumber && $0 != "_" && $0 != "." }
            let quoted = values.filter { refusal.contains("\"\($0.value)\"") }.compactMap {
                lineNumbers[$0.key]
            }
            return (words.lazy.compactMap { lineNumbers[String($0)] }.first ?? quoted.min(), refusal)
        }
        let all = (mistakes.map { (line: Int?.some($0.line), text: $0.text) } + placed)
            .sorted { $0.line ?? .max < $1.line ?? .max }
        let lines = all.prefix(Self.mostMistakes).map { line, text in
            (line.map { "\(path):\($0): " } ?? "") + text.withoutControls
        }
        let rest = all.count - lines.count
        return (lines + (rest > 0 ? ["\(path) has \(rest) more mistakes"] : [])).joined(separator: "\n")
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

    /// Returns a warning for each way in which applying this file does more than the operator may expect: it
    /// resets the settings that it lacks, and it may weaken durability.
    func warnings(about differences: [SettingDifference]) -> [String] {
        let reset = differences.map(\.key).filter { lineNumbers[$0] == nil }
        let resets = "these settings are not in the file, so they are reset: "
        return (reset.isEmpty ? [] : [resets + reset.joined(separator: ", ")])
            + differences.filter(\.weakensDurability).map { "this change weakens durability: \($0.text)" }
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
