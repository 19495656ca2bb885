internal import Consensus

/// Parses and validates the setting `tags`, which controls how the cluster uses a node.
enum NodeTagParser {
    /// The Boolean tags, which can be written without a value.
    static let words = ["nofailover", "nosync", "noloadbalance", "clonefrom"]
    /// The tags that need a value and have a meaning for Matriarch. Any other `key=value` is only a label for
    /// the operator.
    static let withValue = ["replicatefrom", "priority", "delay"]

    static let allowed =
        "nofailover, nosync, noloadbalance, clonefrom, replicatefrom=NODE, priority=N, delay=1h, key=value"

    /// Patroni's name for the tag `priority`.
    private static let patroniPriority = "failover_priority"

    /// Parses a comma-separated list of tags into the normalized form that all agents read. A Boolean tag
    /// that is true is listed without a value, and one that is false is left out.
    static func list(_ text: String) throws(InvalidSettingValue) -> [String] {
        var tags: [String] = []
        var seen: Set<String> = []
        for entry in text.split(separator: ",").map(withoutSpaces) where !entry.isEmpty {
            try check(entry)
            let tag = words.contains(name(of: entry)) ? name(of: entry) : entry
            guard seen.insert(tag).inserted else { throw .bad("names the tag '\(tag)' twice") }
            if tag == entry || BooleanParser.read(value(of: entry)) == true { tags.append(tag) }
        }
        // `failover_priority` is translated to `priority`. It also stays in the list as a label, for HTTP
        // health checks that filter on `tag_failover_priority`.
        if let label = tags.first(where: { name(of: $0) == patroniPriority }),
            let priority = Int(value(of: label)), !tags.contains(where: { name(of: $0) == "priority" })
        {
            tags.append("priority=\(min(max(priority, 0), 1000))")
        }
        guard tags.contains(where: { name(of: $0) == "delay" }) else { return tags }
        return tags + ["nofailover", "nosync", "noloadbalance"].filter { !tags.contains($0) }
    }

    static func delay(in tags: [String]) -> Duration? {
        tags.first { name(of: $0) == "delay" }.flatMap { UnitValueFormat.parsed(value(of: $0)) }
    }

    /// Returns `entry` without the spaces around its name and its value.
    private static func withoutSpaces(_ entry: Substring) -> String {
        entry.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(\.trimmed)
            .joined(separator: "=")
    }

    /// Refuses a label that was probably meant as a tag. As a label it would silently have no effect.
    private static func checkLabel(_ label: String) throws(InvalidSettingValue) {
        let (known, key) = (words + withValue + [patroniPriority], name(of: label))
        let meant =
            known.first { $0.sorted() == key.lowercased().sorted() }
            ?? SpellingSuggestion.match(for: key.lowercased(), among: known)
        if !known.contains(key), let meant {
            throw .bad("'\(key)' is too close to a tag's name to be a label; did you mean '\(meant)'?")
        }
        let parts = label.split { $0.isWhitespace || $0 == ";" }.map { name(of: String($0)) }
        if parts.count > 1, let tag = parts.filter({ $0 != key }).first(where: known.contains) {
            throw .bad("invalid tag '\(label)'; separate '\(tag)' from the other tags with a comma")
        }
    }

    private static func value(of tag: String) -> String { String(tag.dropFirst(name(of: tag).count + 1)) }

    static func name(of tag: String) -> String { String(tag.prefix { $0 != "=" }) }

    private static func check(_ tag: String) throws(InvalidSettingValue) {
        let name = name(of: tag)
        guard tag.contains("=") else {
            if words.contains(tag) { return }
            if withValue.contains(tag) { throw .bad("the tag '\(tag)' needs a value; write \(tag)=…") }
            let hint = SpellingSuggestion.suggestion(for: tag, among: words + withValue)
            throw .bad("unknown tag '\(tag)'\(hint.isEmpty ? "." : hint) Allowed: \(allowed)")
        }
        let value = value(of: tag)
        if words.contains(name), BooleanParser.read(value) == nil {
            throw .bad("invalid tag '\(tag)'; write \(name), \(name)=true or \(name)=false")
        }
        guard !name.isEmpty, !value.isEmpty else {
            throw .bad("invalid tag '\(tag)'; write key=value")
        }
        try checkLabel(tag)
        // The delay is limited to 24 days, because Postgres stores `recovery_min_apply_delay` as milliseconds
        // in a 32-bit integer.
        if name == "delay", !(1000...24 * 86_400_000).contains(delay(in: [tag])?.milliseconds ?? 0) {
            throw .bad(
                "invalid tag '\(tag)'; the delay must be a duration such as 1h, from 1s to 24d")
        }
        if name == "priority", Int(value).map({ (0...1000).contains($0) }) != true {
            throw .bad("invalid tag '\(tag)'; the priority must be a whole number from 0 to 1000")
        }
    }
}
