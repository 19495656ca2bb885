/// The settings that an agent runs with, as a file for the next agent and for `--check-config`.
extension Configuration {
    public var recordPath: String { runtimeDirectory + "/settings" }

    /// A line for each setting: its key, `set` or `default`, and its value. No value has a line break.
    public var record: String {
        // Every user may read the file.
        Setting.all.filter { $0.key != "standby_source" }
            .map { "\($0.key) \(isSet($0.key) ? "set" : "default") \($0.text(in: self))\n" }.joined()
    }

    /// This configuration with the values of a record. One of another release may have lines that this one
    /// does not understand, which are skipped.
    public func withValues(ofRecord record: String) -> Configuration {
        var result = self
        for line in record.split(separator: "\n") {
            let words = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
            guard words.count == 3, let setting = Setting.named(String(words[0])) else { continue }
            if words[2].isEmpty {
                setting.copy(.standard, &result)
            } else if result.take(String(words[2]), for: setting) != nil {
                continue
            }
            result.note(words[1] == "set" ? .file(path: recordPath, line: nil) : nil, of: setting.key)
        }
        return result
    }
}
