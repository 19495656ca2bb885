/// What becomes of keys that turn into no setting of ours.
struct KeyMapping {
    let kind: Translation.Fate
    let keys: [String]
    let text: String

    /// - Parameter keys: separated by spaces.
    init(_ kind: Translation.Fate, _ keys: String, _ text: String) {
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

    /// The part of an unknown key that is safe to show. A missing space makes `password:secret` one key.
    static func shown(_ key: String) -> String {
        let name = key.prefix { $0.isLetter || $0.isNumber || "_-.".contains($0) }.prefix(80)
        return name.endIndex == key.endIndex ? key : name + "…"
    }
}
