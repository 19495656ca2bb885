/// Saves the settings that the agent is running with to a file, and reads them back. The next agent process
/// and `--check-config` use that file to find out which settings have changed.
extension Configuration {
    public var recordPath: String { runtimeDirectory + "/settings" }

    /// The contents of the file. Each setting has one line with its key, the word `set` or `default`, and its
    /// value. A value never contains a line break.
    public var record: String {
        // `standby_source` is left out, because every user of the machine can read the file.
        Setting.all.filter { $0.key != "standby_source" }
            .map { "\($0.key) \(isSet($0.key) ? "set" : "default") \($0.text(in: self))\n" }.joined()
    }

    /// Returns a copy of this configuration with the values from `record`, the contents of a saved file.
    /// Lines that cannot be parsed are skipped, because another release of Matriarch may have written the
    /// file.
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
