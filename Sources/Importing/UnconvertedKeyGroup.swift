/// A group of Patroni or repmgr configuration keys that are not converted to a Matriarch setting, with the
/// remark that `matriarch import` prints for them.
struct UnconvertedKeyGroup {
    let kind: ConfigurationImportResult.RemarkCategory
    let keys: [String]
    let text: String

    /// Creates a group of keys that share the remark `text`.
    ///
    /// - Parameter keys: The names of the keys, separated by whitespace.
    init(_ kind: ConfigurationImportResult.RemarkCategory, _ keys: String, _ text: String) {
        (self.kind, self.text) = (kind, text)
        self.keys = keys.split(whereSeparator: \.isWhitespace).map(String.init)
    }

    static let hook =
        "The closest equivalent is hook_command, but it gets different arguments (operate/hooks.md)."
    static let fromArchive =
        "Standbys get their WAL by streaming. The only WAL archive that they can read is Matriarch's "
        + "backup repository."
    static let failoverTime =
        "A failed primary is replaced after lease_duration, which is 5 s by default "
        + "(operate/timeouts.md)."

    /// Returns the part of an unknown key that is safe to print. The key is cut at the first unusual
    /// character, because it may contain a secret. For example, YAML reads `password:secret`, without a
    /// space, as a single key.
    static func shown(_ key: String) -> String {
        let name = key.prefix { $0.isLetter || $0.isNumber || "_-.".contains($0) }.prefix(80)
        return name.endIndex == key.endIndex ? key : name + "…"
    }
}
