internal import Config

/// A YAML document with its aliases and merge keys resolved. Scalars mean what they mean to PyYAML, with
/// which Patroni reads them: YAML 1.1, where `on` is true and `010` is 8.
enum YAML: Equatable {
    case null
    /// Only a plain scalar, one without quotes, can be a number or a boolean.
    case scalar(String, isPlain: Bool)
    case sequence([YAML])
    case mapping([String: YAML])

    var text: String? { if case .scalar(let text, _) = self { text } else { nil } }
    var entries: [String: YAML]? { if case .mapping(let entries) = self { entries } else { nil } }

    /// The scalars of a list, or the parts of one scalar between its commas.
    var words: [String] {
        if case .sequence(let items) = self { return items.compactMap(\.text) }
        return text?.split(separator: ",").map(\.trimmed) ?? []
    }

    /// As Patroni's `parse_bool`, which also takes the words in quotes.
    var boolean: Bool? {
        guard let word = text?.lowercased() else { return nil }
        if ["on", "true", "yes", "1"].contains(word) { return true }
        return ["off", "false", "no", "0"].contains(word) ? false : nil
    }

    /// As Python's `bool`, to which every text but the empty one is true.
    var isTruthy: Bool {
        switch self {
        case .null: false
        case .scalar(let text, let isPlain): isPlain ? boolean ?? (integer != 0) : !text.isEmpty
        case .sequence(let items): !items.isEmpty
        case .mapping(let entries): !entries.isEmpty
        }
    }

    /// As Python's `int` of the value.
    var integer: Int? {
        guard case .scalar(let text, let isPlain) = self else { return nil }
        let digits = text.trimmed.filter { $0 != "_" }
        guard isPlain else { return Int(digits) }
        if digits.hasPrefix("0x") { return Int(digits.dropFirst(2), radix: 16) }
        if digits.hasPrefix("0b") { return Int(digits.dropFirst(2), radix: 2) }
        return (digits.hasPrefix("0") ? Int(digits, radix: 8) : nil) ?? Int(digits)
    }

    /// As Patroni lays one file over another: mappings are merged, and a null removes its key.
    func patched(with later: YAML) -> YAML {
        guard var entries, let changes = later.entries else { return later }
        for (key, value) in changes {
            entries[key] = value == .null ? nil : entries[key]?.patched(with: value) ?? value
        }
        return .mapping(entries)
    }
}
